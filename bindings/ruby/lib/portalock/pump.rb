# frozen_string_literal: true

require "io/wait"

module Portalock
  # Fetches the events of a client in a thread of its own, and passes them to the locks. The thread sleeps
  # until the descriptor of the event queue is readable. It has no reference to the client or to the locks. It
  # ends when the client is closed or garbage collected.
  # @api private
  class Pump
    # While callbacks are queued, the pump checks at this interval, in seconds, that they have a thread.
    RECHECK = 0.05
    private_constant :RECHECK

    # @return [Boolean]
    attr_reader :running
    alias running? running

    # @param client [FFI::Pointer] only the pointer, because a reference to the handle would keep the client
    #   alive
    def initialize(client)
      @client = client
      # The library uses the address of a freed lock again. So that cannot be the key here: before Ruby 3.3, the
      # collection of the old inbox would remove the entry of the new one.
      @inboxes = ObjectSpace::WeakMap.new
      @keys = {}
      @latest_key = 0
      @mutex = RelayingMutex.new
      @running = false
      @io = @closed_client = nil
      @callbacks = Callbacks.new
    end

    # @param lock [FFI::Pointer]
    # @return [Inbox]
    def register(inbox, lock)
      @inboxes[@keys[lock.address] = (@latest_key += 1)] = inbox
    end

    # Starts the thread if it is not running. It may have been killed.
    #
    # @param handle [Handle] the handle of the client; not kept
    # @raise [Forked, Invalid, TooManyFiles]
    def start(handle)
      return if @running

      @mutex.synchronize do
        next if @running

        @io ||= handle.kept_open { open }
        Thread.handle_interrupt(Object => :never) do
          # Handle the events that came while the thread did not run, so that the locks can be used again.
          drain
          @running = true
          spawn
        end
      end
    end

    # Closes the handle of the client. It is freed after the pending releases, whose events would be dropped with it.
    def close(handle)
      # If the GC took an inbox with a pending release, nothing would free the client.
      @closing = inboxes
      handle.retire
      @closed_client = handle
      finish_close
    end

    def finish_close
      @closed_client.close if @closed_client && inboxes.none? { |inbox| inbox.releaser.expecting? }
    end

    # Fetches the events in the calling thread if the pump was killed. At exit, Ruby kills it and starts no new thread.
    # @return [Boolean] false if the client is freed, so that there are no more events
    def stand_in
      @running || @mutex.synchronize { @running || Thread.handle_interrupt(Object => :never) { drain } }
    rescue ThreadError
      true # The caller is a signal handler, which cannot lock a mutex.
    end

    # @return [Array<Inbox>]
    def inboxes
      @inboxes.values
    end

    private

    # Returns a duplicate of the descriptor, which stays valid when the library closes its own. Nothing is
    # read from it.
    def open
      fd = Native.fetch(:pl_client_event_fd, :int, @client)
      IO.for_fd(fd, autoclose: false).dup
    rescue Errno::EMFILE
      # The same text as in the library.
      limit = Process.getrlimit(:NOFILE).first
      raise TooManyFiles, "this process may open no more files (limit #{limit})"
    rescue Errno::ENFILE
      raise TooManyFiles, "this system may open no more files"
    end

    def spawn
      Background.start("events") { run }
    rescue ThreadError
      @running = false
      raise
    end

    # A new thread inherits the interrupt mask of the thread that starts it. So it cannot be killed before it
    # reaches the ensure below, which wakes the waiting threads.
    def run
      Thread.handle_interrupt(Object => :never) do
        fetch_until_freed
        # A loss from before the client's end still has to be reported.
        Thread.handle_interrupt(Object => :immediate) { sleep(RECHECK) } while @callbacks.resume
      ensure
        @callbacks.close
      end
    end

    def fetch_until_freed
      loop do
        timeout = (RECHECK if @callbacks.resume)
        Thread.handle_interrupt(Object => :immediate) { @io.wait_readable(timeout) }
        break unless drain
      end
    ensure
      finish
    end

    # First record that the thread has ended, and then wake the waiting threads. A thread that starts to wait
    # after that starts the pump again.
    def finish
      @mutex.synchronize do
        @running = false
        @io.close
        @io = nil
      end
      inboxes.each { |inbox| inbox.give_up("the thread that fetches events has ended") }
    end

    # @return [Boolean] false if the client is freed, so that there are no more events
    def drain
      fetch_all
      true
    rescue Error
      false
    end

    def fetch_all
      loop do
        event = Native.fetch(:pl_client_next_event, :pointer, @client, 0)
        return if event.null?

        begin
          dispatch(event)
        ensure
          Native.pl_event_free(event)
        end
      end
    end

    def dispatch(event)
      inbox = @inboxes[@keys[Native.pl_event_lock(event).address]]
      return unless inbox

      message = Native.text(Native.pl_event_message(event))
      case Native.pl_event_type_of(event)
      when Native::EVENT_ACQUIRED
        acquired(inbox, Native.pl_event_status(event), message)
      when Native::EVENT_RELEASED
        inbox.releaser.released(Native.pl_event_hold(event), Native.pl_event_status(event), message)
      when Native::EVENT_LOST
        tell(inbox, Loss.for(Native.pl_event_loss_reason(event), message))
      end
    end

    # This thread must not wait for the server, because the next event may be a loss.
    def acquired(inbox, status, message)
      return inbox.acquired(status, message) unless inbox.gives_period_back?(status)

      Thread.new { inbox.acquired(status, message) }
    rescue ThreadError
      inbox.acquired(status, message)
    end

    def tell(inbox, loss)
      handler = inbox.lost(loss)
      @callbacks.call(handler, loss) if handler
    end
  end

  # Runs the callbacks of on_lost, one after the other. They have a thread of their own, which starts when it
  # is needed. The thread of the pump cannot run them, because a callback may acquire a lock.
  #
  # A callback may end its thread, and the pump then starts another for the remaining callbacks. Rescuing every
  # exception would not do: Thread#kill raises none, and the SystemExit of +exit+ has to reach the main thread.
  # @api private
  class Callbacks
    # @return [Boolean] whether the caller is the callback for this loss
    def self.reporting?(loss)
      !loss.nil? && Thread.current[:portalock_loss].equal?(loss)
    end

    def initialize
      @queue = Thread::Queue.new
      @thread = nil
      # The callback thread whose exception Ruby has raised in the main thread too, if there is one since the last loss.
      @interrupter = nil
    end

    # Only one thread at a time may call this.
    def call(handler, loss)
      # Ruby raises the exception in the main thread only when the callback's thread ends.
      @interrupter = nil if @interrupter && !@interrupter.alive?
      @queue << [handler, loss]
      resume
    end

    # Starts a thread if callbacks are queued and have none. Only one thread at a time may call this.
    # @return [Boolean] whether callbacks were queued. The caller then has to call this again later
    def resume
      return false if @queue.empty?

      @thread = spawn unless @thread&.alive?
      true
    rescue ThreadError
      true # The process has reached its limit of threads.
    end

    # Ends the thread after the callbacks that are already in the queue.
    def close
      @queue << nil if @thread&.alive?
    end

    private

    def spawn
      Background.start("callbacks") { Thread.handle_interrupt(Object => :immediate) { run } }
    end

    def run
      while (handler, loss = @queue.pop)
        interrupting_once { report(handler, loss) }
        # Drop the reference. The callback probably refers to its lock, and would keep it alive until the next
        # loss.
        handler = nil
      end
    end

    def report(handler, loss)
      Thread.current[:portalock_loss] = loss
      handler.call(loss)
    rescue StandardError, ScriptError => e
      warn "portalock: on_lost failed: #{e.full_message}"
    end

    # A callback can interrupt the main thread with an exception, as +exit+ does. The callbacks that were queued behind
    # it still run. But until the next loss they must not do the same, which would cut the program's clean-up short.
    def interrupting_once
      yield
    rescue Exception => e # rubocop:disable Lint/RescueException
      raise unless reaches_main_thread?(e)
      return if @interrupter

      @interrupter = Thread.current
      raise
    end

    def reaches_main_thread?(exception)
      exception.is_a?(SystemExit) || Thread.abort_on_exception || Thread.current.abort_on_exception || $DEBUG
    end
  end
end
