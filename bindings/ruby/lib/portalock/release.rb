# frozen_string_literal: true

module Portalock
  # One release of a lock. If the C library has to wait for the server, the result comes later as an event, and the
  # caller waits for it here. Thread-safe.
  # @api private
  class Release
    # The byte in which the library writes whether an event will follow. A Ruby variable that is set after the C call
    # would not do, because an interrupt could come between the call and the assignment.
    # @return [FFI::Pointer]
    attr_reader :place
    # @return [Error, nil] once the release has ended: its error, or nil if it has succeeded
    attr_reader :failure

    # The seconds between two polls for the event, if the client's event thread ({Pump}) no longer delivers it.
    RECHECK = 0.01
    private_constant :RECHECK

    def initialize
      @place = FFI::MemoryPointer.new(1)
      @failure = @sleeper = nil
      @over = @woken = false
    end

    # @return [Boolean] whether the library has said that the result will come as an event
    def deferred? = @place.read_uint8 == 1

    def pending? = deferred? && !@over

    def reusable? = !deferred? && !@woken

    # Records the result of the release, and wakes the waiting caller. Only the first result counts.
    def finish(failure)
      @failure = failure unless @over
      @over = true
      wake
    end

    # Sleeps until {#wake} is called. If {#wake} was called before the result has come, the client's event thread may no
    # longer deliver the result. So each further call sleeps only for RECHECK, and the caller polls for the event
    # itself.
    def pause
      return sleep(RECHECK) if @woken

      # Create the queue before reading @woken. Then either this method sees that {#wake} has run, or {#wake} sees the
      # queue and closes it. In the other order, the caller could sleep forever.
      @sleeper ||= Thread::Queue.new
      @sleeper.pop unless @woken
    end

    def wake
      @woken = true
      @sleeper&.close
    end
  end
end
