# frozen_string_literal: true

module Portalock
  # Starts the releases of one lock object, and waits for their results. The C library decides whether a release has to
  # wait for the server. If so, the result is an event, which the client's event thread (the {Pump}) delivers.
  #
  # This class waits for only one such event at a time. {Gate} lets one caller at a time start a release, but a signal
  # handler can interrupt that caller and start another. Such a release uses a blocking C function, which needs no
  # event.
  # @api private
  class Releaser
    # For each C function that only starts a release, its variant that blocks until the result is known.
    BLOCKING = { pl_hold_release_begin: :pl_hold_release, pl_hold_release_wait_begin: :pl_hold_release_wait,
                 pl_hold_release_unused_begin: :pl_hold_release_unused }.freeze
    private_constant :BLOCKING

    # @param mutex [Mutex] the mutex of the {Inbox}
    def initialize(inbox, handle, pump, mutex)
      @inbox = inbox
      @handle = handle
      @pump = pump
      @mutex = mutex
      @latest = @spare = nil
    end

    # Releases a hold. Other threads and fibers run while this waits.
    # @return [Error, nil] nil on success. Otherwise the error, such as {Lost} if the lock was not held until the end
    def release(pointer, hold, unused: false) = await(start(pointer, hold, unused:))

    # Like {#release}, but always waits for the server's confirmation. An interrupt ends only the wait, and the release
    # goes on.
    def confirm(pointer, hold, timeout) = await(call(:pl_hold_release_wait_begin, [pointer, hold, timeout]))

    # Like {#release}, for a caller that has deferred interrupts. Under a fiber scheduler this does not wait, because
    # that would defer interrupts for all fibers of the thread. It returns the pending {Release} instead, which the
    # caller passes to {#await} later.
    # @return [Release, Error, nil]
    def start(pointer, hold, unused:)
      outcome = call(unused ? :pl_hold_release_unused_begin : :pl_hold_release_begin, [pointer, hold])
      return unless outcome
      return outcome if !outcome.is_a?(Release) || Fiber.current_scheduler

      # Wait with interrupts deferred. The C library refuses an acquire while a release is pending, and an interrupted
      # thread has to be able to acquire the object again at once.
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

    # Returns whether a release still awaits its event. Unlike {#pending?}, this only reads the state, and does not
    # fetch the client's events when the event thread has ended.
    def expecting? = !@handle.gone? && @latest&.pending?

    # Receives the event with the result of the pending release.
    def released(hold, status, message)
      failure = note_limit(Error.for(status, message), hold) unless status == Native::OK
      finish(@latest, failure)
    end

    # If the failure is a {Lost}, records in it whether this hold has reached its +hold_at_most+. Code that rescues the
    # error cannot ask the library itself, because the lock may be closed by then.
    # @return [Error, nil] the same failure
    def note_limit(failure, hold)
      failure.reached_limit = Native.pl_hold_reached_limit(@handle.pointer_until_freed, hold) if failure.is_a?(Lost)
      failure
    end

    # Wakes the caller that waits for a release, because the event thread may no longer deliver the result. The caller
    # then polls for it.
    def wake = @latest&.wake

    private

    def call(function, arguments)
      hold = arguments[1]
      release = prepare
      return note_limit(Native.attempt(BLOCKING.fetch(function), *arguments), hold) unless release

      failure = Native.begin_release(function, arguments, release.place)
      return release if release.deferred?

      # No event follows, so keep the {Release} object for the next release. Allocating its memory takes longer than
      # most releases.
      @latest = nil
      @spare = release
      failure && note_limit(failure, hold)
    ensure
      @inbox.term&.wake
    end

    # Sets @latest before it checks that the event thread runs. If that thread ends just now, either this method
    # notices, or the ending thread wakes the new {Release}. In the other order, the caller could wait forever.
    # @return [Release, nil] nil if the caller cannot wait for an event: another release is pending, the event thread is
    #   not running, or the caller cannot lock the mutex
    def prepare
      @mutex.synchronize do
        next if @latest&.pending?

        @latest = @spare&.reusable? ? @spare : Release.new
        @latest if @pump.running?
      end
    rescue ThreadError
      # The caller is a signal handler or a finalizer. It cannot wait for an event, because it may have interrupted the
      # event thread, or code that the event thread waits for.
      nil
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
