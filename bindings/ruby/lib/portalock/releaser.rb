# frozen_string_literal: true

module Portalock
  # Starts the releases of one lock object, and waits for their events. The library decides which release needs the
  # server. The {Gate} lets one caller at a time start a release, but a signal handler can interrupt that caller.
  # @api private
  class Releaser
    # For each function that starts a release, the one that waits by itself.
    BLOCKING = { pl_hold_release_begin: :pl_hold_release, pl_hold_release_wait_begin: :pl_hold_release_wait,
                 pl_hold_release_unused_begin: :pl_hold_release_unused }.freeze
    private_constant :BLOCKING

    # @param mutex [Mutex] that of the inbox
    def initialize(inbox, handle, pump, mutex)
      @inbox = inbox
      @handle = handle
      @pump = pump
      @mutex = mutex
      @latest = @spare = nil
    end

    # Releases a hold. Other threads and fibers run while this waits.
    # @return [Error, nil] why the lock was not held until the end
    def release(pointer, hold, unused: false) = await(start(pointer, hold, unused:))

    # The same, but always waits for the server. An interrupt ends the wait, and the release goes on.
    def confirm(pointer, hold, timeout) = await(call(:pl_hold_release_wait_begin, [pointer, hold, timeout]))

    # Like {#release}, for a caller that defers interrupts. A scheduled fiber must not wait there, because that would
    # defer them for all fibers of its thread. It gets the pending release, for {#await}.
    # @return [Release, Error, nil]
    def start(pointer, hold, unused:)
      outcome = call(unused ? :pl_hold_release_unused_begin : :pl_hold_release_begin, [pointer, hold])
      return unless outcome
      return outcome if !outcome.is_a?(Release) || Fiber.current_scheduler

      # So an interrupted thread can acquire the object again at once.
      Thread.handle_interrupt(Object => :never) { await(outcome) }
    end

    # @return [Error, nil]
    def await(outcome)
      return outcome unless outcome.is_a?(Release)

      outcome.pause while awaits_event?(outcome)
      outcome.failure
    end

    # @return [Boolean] whether a release has not ended yet. The library would refuse an acquire meanwhile
    def pending? = @latest ? awaits_event?(@latest) : false

    # Like {#pending?}, but does not look for the event.
    def expecting? = !@handle.gone? && @latest&.pending?

    # Takes the event of the pending release.
    def released(hold, status, message)
      failure = note_limit(Error.for(status, message), hold) unless status == Native::OK
      finish(@latest, failure)
    end

    # Records in a {Lost} whether this hold has reached its time limit. Whoever rescues the error cannot ask the library
    # any more, because the lock may be closed by then.
    # @return [Error, nil] the same failure
    def note_limit(failure, hold)
      if failure.is_a?(Lost) && Native.respond_to?(:pl_hold_reached_limit)
        failure.reached_limit = Native.pl_hold_reached_limit(@handle.pointer_until_freed, hold)
      end
      failure
    end

    # Tells the waiting caller that the pump may not report the event.
    def wake = @latest&.wake

    private

    def call(function, arguments)
      hold = arguments[1]
      release = prepare
      return note_limit(Native.attempt(BLOCKING.fetch(function), *arguments), hold) unless release

      failure = Native.begin_release(function, arguments, release.place)
      return release if release.deferred?

      # The next release uses the same object, because new memory takes longer than most releases.
      @latest = nil
      @spare = release
      failure && note_limit(failure, hold)
    end

    # Asks the pump last. In this order, either this method sees its end, or its end wakes the release.
    # @return [Release, nil] nil if the caller cannot wait for an event
    def prepare
      @mutex.synchronize do
        next if @latest&.pending?

        @latest = @spare&.reusable? ? @spare : Release.new
        @latest if @pump.running?
      end
    rescue ThreadError
      nil # This is a signal handler or a finalizer. It may have interrupted the pump, or code that the pump waits for.
    end

    def awaits_event?(release)
      return false unless release&.pending?

      finish(release, Invalid.new("the object was closed during its release")) if @handle.gone? || !@pump.stand_in
      release.pending?
    end

    def finish(release, failure)
      release&.finish(failure)
      @inbox.after_release
      @pump.finish_close
    end
  end
end
