# frozen_string_literal: true

module Portalock
  # The settings for one Redis server, and the connections to it. All threads and fibers can use the same
  # client.
  #
  # After a fork, a client also works in the child, with new connections and new statistics. The child reads the
  # password file and the TLS files again, so it has to be able to read them.
  class Client
    include Described
    include Recipes

    # Makes a client. Does not connect yet.
    #
    # @param url [String] +redis://[user[:password]@]host[:port][/db]+, with special characters
    #   percent-encoded, or +unix:///path[?db=N&user=…&pass=…]+. docs/connecting.md lists the other schemes:
    #   rediss, redis-sentinel, redis-cluster (with TLS: rediss-sentinel, rediss-cluster), and memory for
    #   tests
    # @param connect_timeout [Numeric, nil] the limit for one attempt to connect with the login, and for each
    #   answer of the server, in seconds. The default is 5
    # @param pool_size [Integer, nil] how many unused connections to keep open for later acquires: 0 to 1024.
    #   The default is 8. A greater value also lets that many locks at a time have their own connections
    # @param shared_connection [Boolean, nil] put all locks of the client on one connection, in a cluster on
    #   one to each master. If that connection is lost, all its locks are lost. The default is false, and only
    #   the locks beyond 8, or beyond pool_size, then share a connection
    # @param keepalive [Numeric, nil] how long the other end of a TCP connection may be silent before the
    #   operating system ends the connection, in seconds: 4 to 43200, or 0 for the default of the system. By
    #   default it is twice the sum of the session timeout and the grace
    # @param idle_timeout [Numeric, nil] after how many seconds to close a connection that no lock uses, or 0
    #   for never. The default is 30
    # @param prefix [String, nil] a text before all lock names of the client on the server, such as "staging:"
    # @param password_file [String, nil] a file whose first line is the password. Like the files for TLS, it is
    #   read again when it changes
    # @param tls_ca_file [String, nil] the PEM file of the CAs that the client trusts. The
    #   default is the system's CAs
    # @param tls_client_certificate [Array<String>, String, nil] the PEM files of the certificate and of the private
    #   key that the client sends to a server that asks for them, or one file with both
    # @param tls_ca_pem [String, nil] in place of tls_ca_file, the PEM text itself. With nil the system's CAs count,
    #   so read a variable with +ENV.fetch+
    # @param tls_client_certificate_pem [Array<String>, String, nil] in place of tls_client_certificate, the PEM texts
    #   themselves. No error shows them
    # @param tls_server_name [String, nil] the host name or IP address that the server's certificate must
    #   contain. The default is the host of the URL, or the host that the sentinels or the cluster nodes name
    # @param tls_insecure_no_verification [Boolean, nil] accept any certificate. This is for tests only
    # @raise [Invalid] an argument is not valid
    # @raise [Unsupported] the scheme is unknown
    def initialize(url, connect_timeout: nil, pool_size: nil, shared_connection: nil, keepalive: nil,
                   idle_timeout: nil, prefix: nil, password_file: nil, **tls)
      @url = Arguments.text(url, "the URL")
      settings = { connect_timeout: connect_timeout, pool_size: pool_size, shared_connection: shared_connection,
                   keepalive: keepalive, idle_timeout: idle_timeout, prefix: prefix, password_file: password_file }
      @settings = settings.update(Arguments.tls(**tls))
      @credentials = nil
      @renewal = RelayingMutex.new
      @directory = FilePaths.working_directory
      make_handle(@url, @settings)
    end

    # Makes a lock object. Sends nothing to the server. All times are in seconds. A setting that is nil keeps
    # its default.
    #
    # @param name [String, Symbol] the name of the lock, which is also the name of its channel: 1 to 1024
    #   bytes of UTF-8. A binary or US-ASCII string counts as UTF-8, and other encodings are converted.
    #   docs/options.md lists the reserved names, such as "portalock"
    # @param shared [Boolean] the mode of acquires that do not name one: true to share the lock with other
    #   readers. The default is false
    # @param timeout [Numeric, nil, :default] how long acquires without a timeout wait: 0 for one attempt, nil
    #   for no limit. The default is 5
    # @param fail_when_locked [Boolean] give up as soon as another holder or waiter is seen. After trouble
    #   with the server the acquire still tries again until the time is up
    # @param leave_early [Boolean] give up the place shortly before the timeout, if the queue is too long for it. An
    #   overloaded lock then serves many more requests, but an acquire can miss a grant at the very end of its time
    # @param fencing [Boolean] give every exclusive grant a fencing token: {Hold#fencing_token}. It is at least the
    #   server's time in microseconds, so it needs 64 bits
    # @param hold_at_least [Numeric] how long after its grant the lock stays taken, even if it is released or
    #   closed earlier. The release does not wait for this time. The server keeps it, also beyond the end of the
    #   process. The default is 0
    # @param linger [Boolean] whether a lock that is released within that time stays subscribed until its end. That
    #   keeps out portalocker and portalock 0.1, which know no periods. The default is true
    # @param hold_at_most [Numeric] how long after its grant a hold ends: up to a year, or 0 for no limit, which is the
    #   default. It is then lost as +:evicted+, and keeps others out for its grace, also threads that wait for the same
    #   object. A longer hold_at_least goes on. The library cannot stop a thread that is still at work
    # @param resizable [Boolean] let a {Semaphore} accept holders with another number of permits. Each client takes
    #   only slots below its own number, so the holders never exceed the greatest one in use
    # @param take [Integer] how many permits of a {Semaphore} each acquire takes, all or none. The default is 1
    # @param fencing_clock [Boolean] another name for fencing
    # @param fencing_expiry [Numeric] how long the server keeps the counter after the latest token, or 0 for ever.
    #   It needs fencing
    # @param reconnect [Boolean] let a hold outlive its connection: a reset, a restart or a failover. In return, the
    #   next holder has to wait for its reservation after a crash, and after the start of a server
    # @param label [String] a text for people who ask who holds the lock: at most 256 bytes
    # @param disclose [Boolean] show these people the host, the process, the label and the time. The default
    #   is true
    # @param check_interval [Numeric] the longest time between two looks for a crashed holder, and
    #   how long to back off for portalocker: one to three times this. The
    #   default is 0.25
    # @param session_timeout [Numeric] how long a holder believes in its lock without a confirmation of the
    #   server: 0.1 or more. The lock survives a stall of less than three quarters of this. The default is 4
    # @param grace [Numeric] how long the program then has to stop its work, before another client can get the
    #   lock. The default is 0.5
    # @param unavailable_timeout [Numeric] the least silence after which a waiter ends the connection of a
    #   member. A member that announces a longer time gets that. The default is 1. If the lock sets none of
    #   session_timeout, grace and reconnect, its session timeout is at least 4/3 of this
    # @param health_check_interval [Numeric] the longest time between two checks of a held lock: 0.1 or more, or
    #   0 for no limit. The default is 10. A lock is checked at least four times in its session timeout
    # @param hold [Boolean] give the block the {Hold} in place of the lock
    # @yieldparam lock [Lock, Hold] the held lock. The block runs as in {Lock#synchronize}; then the lock is closed
    # @return [Lock, Object] the lock, or the result of the block
    # @raise [Invalid] an argument is out of range, or the client is closed
    # @raise [TypeError] an argument has a wrong type
    # @raise [ArgumentError] an option is unknown. That includes +ttl+, which is declared only to explain this
    def lock(name, shared: nil, timeout: :default, fail_when_locked: nil, fencing: nil, label: nil,
             disclose: nil, check_interval: nil, unavailable_timeout: nil, health_check_interval: nil,
             session_timeout: nil, grace: nil, hold_at_least: nil, reconnect: nil, fencing_clock: nil,
             fencing_expiry: nil, linger: nil, resizable: nil, take: nil, hold_at_most: nil, leave_early: nil,
             hold: false, ttl: Arguments::ABSENT, &block)
      Arguments.refuse_unknown([:ttl], "unknown keyword: :ttl") unless Arguments::ABSENT.equal?(ttl)
      raise ArgumentError, "hold: true needs a block" if hold && !block

      settings = {
        mode: (Arguments.mode(shared) unless shared.nil?),
        hold_at_least: hold_at_least, hold_at_most: hold_at_most, linger: linger, resizable: resizable, take: take,
        fail_when_locked: fail_when_locked, fencing: fencing, label: label, disclose: disclose,
        check_interval: check_interval, unavailable_timeout: unavailable_timeout,
        health_check_interval: health_check_interval, session_timeout: session_timeout, grace: grace,
        reconnect: reconnect, fencing_clock: fencing_clock, fencing_expiry: fencing_expiry, leave_early: leave_early
      }
      settings.compact!
      made = Lock.new(self, name, (settings unless settings.empty?), timeout)
      block ? made.synchronize(hold:, &block) : made
    ensure
      made&.close if block
    end

    # Sets new credentials. New connections use them, also in a child that is forked later. Open connections log
    # in again and keep their locks; with RESP2 a lock keeps the old login until it ends. Does not wait for the
    # server: {#ping} shows whether it accepts the credentials.
    #
    # @param password [String] the password or token
    # @param user [String, nil] nil keeps the user
    # @return [nil]
    # @raise [Invalid]
    def set_credentials(password:, user: nil)
      user = Arguments.text(user || "", "the user")
      user = @credentials&.first if user.empty?
      password = Arguments.text(password, "the password")
      Native.call(:pl_client_set_credentials, pointer, user, password)
      @credentials = [user, password]
      nil
    end

    # Connects, logs in and waits for an answer. Use it to find a wrong address or a wrong login early.
    #
    # @param timeout [Numeric] how long to wait, in seconds
    # @return [Float] the round-trip time in seconds
    # @raise [ConnectionError] the server cannot be used
    # @raise [Invalid]
    def ping(timeout: 5)
      client = pointer
      timeout = Arguments.milliseconds(timeout)
      Native.aside { Native.fetch(:pl_client_ping, :int64, client, timeout) } / 1_000_000.0
    end

    # Returns the holders and waiters of a lock: holders first, then waiters in their order. Waits for their
    # answers. If several acquires on one shared connection want the lock, those that wait behind the first are left
    # out.
    #
    # @param name [String, Symbol] the name of the lock
    # @param timeout [Numeric] how long to wait for answers, in seconds
    # @return [Array<Holder>]
    # @raise [Unclear] some members do not answer, so the lock may be held
    # @raise [ConnectionError, Invalid]
    def holders(name, timeout: 1)
      Holder.probe(pointer, name, timeout)
    end

    # Returns whether somebody holds a lock in any mode, or a permit of a semaphore with this name. It asks as
    # {#holders} does, and raises the same errors. The answer may be outdated at once: to act on it, use
    # {Lock#try_acquire}.
    #
    # @return [Boolean]
    def locked?(name, timeout: 1)
      permits(name, timeout: timeout).then { |use| use.holders.any? || use.waiters.any?(&:held?) }
    end

    # Returns the statistics of the client and its locks. Sends nothing, and does not wait.
    #
    # @return [Stats]
    # @raise [Invalid]
    def stats
      Stats.read(pointer)
    end

    # Closes all locks of this client, and the client. Further calls do nothing. A block of another thread
    # keeps its lock until its end. In a forked child this does not affect the parent.
    #
    # A signal handler may call this. A block that the handler has interrupted also keeps its lock until its end.
    #
    # @return [nil]
    def close
      Thread.handle_interrupt(Object => :never) do
        TrapContext.outside { close_all }
      rescue ThreadError
        @handle.forked? ? close_all : raise # A forked child needs no mutex to close, and so no thread.
      end
      nil
    end

    # @return [Boolean]
    def closed?
      @handle.closed?
    end

    # Does not contain the URL, which may have a password.
    # @return [String]
    def inspect
      "#<#{self.class}#{' closed' if closed?}>"
    end

    # @api private
    def start_pump
      @pump.start(@handle)
    end

    # @api private
    # @return [Inbox] the inbox for a new lock of this client
    def register(handle, settings, names)
      @pump.register(Inbox.new(handle, @pump, settings, names), handle.pointer)
    end

    # @api private
    def pointer
      @handle.usable || renewed_pointer
    end

    private

    def close_all
      @pump.inboxes.each(&:close)
      @pump.close(@handle)
    end

    def renewed_pointer
      @renewal.synchronize { renew_handle if @handle.inherited? } if @handle.inherited?
      @handle.pointer
    end

    def renew_handle = make_handle(*FilePaths.new(@directory).resolve(@url, @settings))

    # Sets the handle last, because other threads go on as soon as they see it.
    def make_handle(url, settings)
      leave_log = Log.leaver
      Log.join(leave_log)
      handle = Arguments.options(:client, settings) do |options|
        Handle.new(:pl_client_free, nil, leave_log) { |place| Native.make(:pl_client_new, url, options, place) }
      end
      Native.call(:pl_client_set_credentials, handle.pointer, *@credentials) if @credentials
      @pump = Pump.new(handle.pointer)
      @handle = made = handle
    ensure
      leave_log&.call unless made
    end
  end
end
