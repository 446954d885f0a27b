# frozen_string_literal: true

require "io/wait"

module Portalock
  # Passes the log of the C library on to a logger. The log belongs to the process, and has an event queue and a thread
  # of its own. So a slow logger delays no lock. Thread-safe.
  # @api private
  module Log
    # The index is the number in the C library.
    LEVELS = %i[off error warn info debug].freeze
    private_constant :LEVELS

    # Writes the lines of a program that has set no logger.
    class StandardErrorLog
      # @return [Symbol]
      attr_reader :level

      # @param setting [String] the value of PORTALOCK_LOG
      def initialize(setting)
        named = LEVELS.find { |level| level.name.casecmp?(setting) }
        @level = named || :warn
        @seen = {} unless named
      end

      def write(level, line, kind)
        return if @seen&.key?(kind)

        @seen&.store(kind, true)
        warn "portalock: #{level}: #{line}"
      end
    end

    # Writes the lines to a Logger, or drops them if that is nil.
    LoggerLog = Struct.new(:logger) do
      def level = LEVELS.drop(1).reverse.find { |level| logger&.public_send(:"#{level}?") } || :off

      def write(level, line, _kind) = logger&.public_send(level, "portalock: #{line}")
    end

    @mutex = Mutex.new
    @sink = StandardErrorLog.new(ENV.fetch("PORTALOCK_LOG", ""))
    @thread = nil

    class << self
      # @return [Boolean] whether the program has set a logger, or nil
      def chosen? = @sink.is_a?(LoggerLog)

      def logger = (@sink.logger if chosen?)

      def logger=(logger)
        @sink = LoggerLog.new(logger).tap(&:level)
        start if @thread
      end

      # Tells the library the level, and starts the thread unless it runs. A fork ends it.
      def start
        fd = Native.fetch(:pl_log_event_fd, :int, LEVELS.index(@sink.level))
        @mutex.synchronize { @thread = spawn(fd) unless @thread&.alive? }
      rescue TooManyFiles, Unsupported, ThreadError
        nil # Locks work without a log. The next client tries again.
      end

      # Writes a line of the gem itself.
      # @param kind [Object] the same for lines that report the same thing
      def write(level, line, kind)
        sink = @sink
        sink.write(level, line, kind) if LEVELS.index(level) <= LEVELS.index(sink.level)
      rescue StandardError
        nil # There is no other place to report that the logger has failed.
      end

      private

      # The library never closes the descriptor.
      def spawn(descriptor)
        ready = IO.for_fd(descriptor, autoclose: false)
        thread = Thread.new { Thread.handle_interrupt(Object => :immediate) { run(ready) } }
        thread.name = "portalock log"
        # Otherwise Puma warns of this thread before it forks.
        thread.thread_variable_set(:fork_safe, true)
        thread
      end

      def run(ready)
        drain while ready.wait_readable
      ensure
        drain # The end of the program kills this thread.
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
