# frozen_string_literal: true

require "io/wait"

module Portalock
  # Passes the log of the C library on to a logger. The log belongs to the process, and has an event queue and a thread
  # of its own. So a slow logger delays no lock. The thread ends with the last client. Thread-safe.
  # @api private
  module Log
    # The index of each level is its number in the C library.
    LEVELS = %i[off error warn info debug].freeze
    # Raised in the log thread to wake it when the last client has ended. A condition variable would not do: the
    # finalizer of a client cannot lock a mutex, but it can call Thread#raise.
    class Wake < StandardError; end
    private_constant :LEVELS, :Wake

    # Writes the log to standard error, for a program that has set no logger.
    class StandardErrorLog
      # @return [Symbol]
      attr_reader :level

      # @param setting [String] the value of PORTALOCK_LOG
      def initialize(setting)
        named = LEVELS.find { |level| level.name.casecmp?(setting.b) }
        @level = named || :warn
        @seen = {} unless named
      end

      def write(level, line, kind)
        return if @seen&.key?(kind)

        @seen&.store(kind, true)
        # Kernel#warn would write nothing under -W0, which many applications set to silence Ruby's own warnings.
        $stderr.write("portalock: #{level}: #{line}\n")
      end
    end

    # Writes the log to a Logger, or drops it if the logger is nil.
    LoggerLog = Struct.new(:logger) do
      def level = LEVELS.drop(1).reverse.find { |level| logger&.public_send(:"#{level}?") } || :off

      def write(level, line, _kind) = logger&.public_send(level, "portalock: #{line}")
    end

    @mutex = RelayingMutex.new
    @sink = StandardErrorLog.new(ENV.fetch("PORTALOCK_LOG", ""))
    @thread = nil
    @warned = {}
    # For each open client, the id of the process that made it. A forked child inherits this hash, and must not count
    # its parent's clients.
    @clients = {}.compare_by_identity

    class << self
      # @return [Boolean] whether the program has set the logger, even if it has set it to nil
      def chosen? = @sink.is_a?(LoggerLog)

      def logger = (@sink.logger if chosen?)

      def logger=(logger)
        @sink = LoggerLog.new(logger).tap(&:level)
        start if needed?
      end

      # A client gets this before it calls {join}, so that it can also undo a call that was interrupted.
      # @return [Proc] to be called when the client is closed or garbage collected
      def leaver
        own = proc { @thread&.raise(Wake) if @clients.delete(own) && !needed? }
      end

      # Keeps the log thread running for a new client, until its {leaver} is called.
      def join(leaver)
        @clients[leaver] = Process.pid
        start
      end

      # Writes one message to the log. The gem's own messages come this way too, beside those of the C library.
      # @param kind [Object] equal for messages that report the same thing. By default, standard error gets each kind
      #   only once
      def write(level, line, kind)
        sink = @sink
        sink.write(level, line, kind) if LEVELS.index(level) <= LEVELS.index(sink.level)
      rescue StandardError
        nil # There is no other place to report that the logger has failed.
      end

      # Warns of a mistake in the program only once, because the warning would otherwise repeat with each request or
      # job.
      # @param kind [Object] only the first warning of each kind is written
      def once(kind, line)
        own = Object.new
        write(:warn, line, kind) if (@warned[kind] ||= own).equal?(own)
      end

      private

      def needed? = @clients.value?(Process.pid)

      # Tells the library the log level, and starts the log thread unless it is running. The thread does not survive a
      # fork.
      def start
        fd = Native.fetch(:pl_log_event_fd, :int, LEVELS.index(@sink.level))
        Thread.handle_interrupt(Object => :never) do
          @mutex.synchronize { @thread = spawn(fd) unless @thread&.alive? }
        end
      rescue TooManyFiles, Unsupported, ThreadError
        nil # Locks work without a log. The next client tries again.
      end

      # Starts the log thread. The C library never closes the descriptor of the log's event queue, so the thread can use
      # it without a duplicate. The caller has deferred interrupts, and the new thread inherits that, so a Wake cannot
      # arrive before the thread is ready to rescue it.
      def spawn(descriptor)
        ready = IO.for_fd(descriptor, autoclose: false)
        Background.start("log") { Thread.handle_interrupt(Wake => :never, Object => :immediate) { run(ready) } }
      end

      def run(ready)
        until resign?
          wait(ready)
          drain
        end
      ensure
        drain # Ruby kills this thread when the program ends. Write the remaining messages first.
      end

      # Returns whether the log thread has to end, because no client is left. This clears @thread under the mutex, so
      # that a client that is created at this moment starts a new thread.
      def resign?
        @mutex.synchronize do
          @thread = nil unless needed?
          @thread.nil?
        end
      end

      def wait(ready)
        Thread.handle_interrupt(Wake => :immediate) { ready.wait_readable }
      rescue Wake
        nil
      end

      def drain
        until (event = Native.fetch(:pl_log_next_event, :pointer, 0)).null?
          line = read(event)
          Native.pl_event_free(event)
          write(*line)
        end
      end

      def read(event)
        if Native.pl_event_type_of(event) == Native::EVENT_OVERFLOW
          return [:warn, "the logger is too slow, and lines were dropped lines=#{Native.pl_event_count(event)}", :slow]
        end

        [LEVELS[Native.pl_event_log_level(event)], Native.text(Native.pl_event_log_line(event)),
         Native.pl_event_log_kind(event)]
      end
    end
  end
end
