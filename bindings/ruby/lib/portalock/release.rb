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
      @woken = Thread::Queue.new
      @failure = nil
      @over = false
    end

    # @return [Boolean] whether the library has announced an event
    def deferred? = @place.read_uint8 == 1

    def pending? = deferred? && !@over

    # Most releases end at once. The next one then uses the same object, because new memory takes longer than the call.
    def reusable? = !deferred? && !@woken.closed?

    # Reports the end. Only the first report counts.
    def finish(failure)
      @failure = failure unless @over
      @over = true
      wake
    end

    # Waits for the first {#wake}, and after that only for a moment.
    def pause = @woken.closed? ? sleep(RECHECK) : @woken.pop

    def wake = @woken.close
  end
end
