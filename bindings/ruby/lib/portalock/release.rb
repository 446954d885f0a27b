# frozen_string_literal: true

module Portalock
  # One release whose result may come as an event. Thread-safe.
  # @api private
  class Release
    # The library writes here whether an event follows. A Ruby variable that is set after the call would not do,
    # because an interrupt could come in between.
    # @return [FFI::Pointer]
    attr_reader :place
    # @return [Error, nil] the result, after the end
    attr_reader :failure

    # The pause between two looks for the event if no pump reports it, in seconds.
    RECHECK = 0.01
    private_constant :RECHECK

    def initialize
      @place = FFI::MemoryPointer.new(1)
      @failure = @sleeper = nil
      @over = @woken = false
    end

    # @return [Boolean] whether the library has announced an event
    def deferred? = @place.read_uint8 == 1

    def pending? = deferred? && !@over

    def reusable? = !deferred? && !@woken

    # Reports the end. Only the first report counts.
    def finish(failure)
      @failure = failure unless @over
      @over = true
      wake
    end

    # Waits for the first {#wake}, and after that only for a moment.
    def pause
      return sleep(RECHECK) if @woken

      # In this order, either this method sees the wake, or the wake sees the queue.
      @sleeper ||= Thread::Queue.new
      @sleeper.pop unless @woken
    end

    def wake
      @woken = true
      @sleeper&.close
    end
  end
end
