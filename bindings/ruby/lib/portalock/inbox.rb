# frozen_string_literal: true

module Portalock
  # Receives the events of one lock. It has no reference to the lock, so the pump does not keep the lock from
  # being garbage collected. Thread-safe.
  # @api private
  class Inbox
    # @return [Handle] the handle of the lock
    attr_reader :handle
    # @return [Mutex] for the state of this object and of its attempts
    attr_reader :mutex
    # @return [Gate] where threads wait for this lock object
    attr_reader :gate
    # @return [Releaser]
    attr_reader :releaser
    # @return [Pump] that of the client
    attr_reader :pump
    # @return [Loss, nil] the latest loss
    attr_reader :loss
    # @return [Proc, nil] the callback for a {Loss}
    attr_accessor :on_lost
    # The present {Term}, if this is the lock of an election. It does not use on_lost, which belongs to the program
    # and may be slow.
    attr_accessor :term

    # @param handle [Handle]
    # @param settings [Hash, nil] the options of the lock
    # @param names [Array<String>, nil] those of a set
    def initialize(handle, pump, settings, names)
      @handle = handle
      @pump = pump
      @names = names
      @mutex = RelayingMutex.new
      @releaser = Releaser.new(self, handle, pump, @mutex)
      @has_periods = settings && settings[:hold_at_least]
      @attempt = @term = nil
      @gate = Gate.new(self, settings && TimeLimit.of(settings))
    end

    # @return [Array<String>] the names that a hold takes
    def names = @names || [@handle.name]

    # Records the start of an attempt.
    def expect(attempt)
      @mutex.synchronize { @attempt = attempt }
    end

    # @return [Boolean] whether the end of an attempt is still to come
    def expecting?
      !@attempt.nil?
    end

    # @return [Boolean] whether the library holds the lock, however long ago that was verified
    def holding?
      !Native.pl_lock_verified_age(@handle.pointer_or_null).negative?
    end

    # Notes an answer to the program about whether the lock is held, and returns it.
    def tell(answer)
      @term&.over! unless answer
      answer
    end

    # Only the library knows this for certain, because an interrupt can come right after a release.
    # @return [Boolean] whether the latest hold was lost, and has had no release
    def loss_unreleased?
      pointer = @handle.pointer_or_null
      Native.attempt(:pl_hold_verify, pointer, Native.pl_lock_latest_hold(pointer), 0).is_a?(Lost)
    end

    # Waits for the end of a cancelled attempt, if there is one. The thread that cancelled it may have been
    # interrupted again before it could wait.
    def settle
      return unless @attempt

      attempt = @mutex.synchronize { @attempt }
      return unless attempt&.orphaned?

      attempt.await_end
      # If the pump was killed, it has reported the end too early, and the event is still to come.
      100.times { @attempt.equal?(attempt) ? sleep(0.01) : break }
    end

    # Cancels the acquire of an attempt. Does nothing after its end, because this could hit the next acquire.
    def cancel(attempt)
      @mutex.synchronize { Native.pl_lock_cancel(@handle.pointer_or_null) if @attempt.equal?(attempt) }
    end

    # Records that an attempt could not start.
    def forget(attempt)
      @mutex.synchronize { @attempt = nil if @attempt.equal?(attempt) }
    end

    # Records that a started attempt is running, or got the lock at its start. There is no event in the second case. May
    # be called again, also after a signal has interrupted it. So it forgets the attempt last.
    # @return [Boolean] whether this call has given the lock to the attempt
    def take_up(attempt)
      unless attempt.held_at_once?
        attempt.under_way!
        return false
      end
      return false unless @attempt.equal?(attempt)

      taken = @mutex.synchronize do
        next unless attempt.take

        @attempt = nil
        true
      end
      return true if taken

      attempt.finish(Native::OK, "") { release_unused } unless attempt.granted?
      forget(attempt)
      false
    end

    # Records the end of an attempt. Releases the lock if it was granted and no thread waits for it.
    def acquired(status, message)
      attempt = unwanted = nil
      @mutex.synchronize do
        attempt = @attempt
        unwanted = status == Native::OK && !attempt&.take
        @attempt = nil unless unwanted
      end
      return attempt.finish(status, message) { give_back(attempt) if unwanted } if attempt

      release_unused if unwanted
    ensure
      @gate.wake
    end

    # @return [Boolean] whether {#acquired} would give a period back, which can wait for the server
    def gives_period_back?(status) = status == Native::OK && @has_periods && @attempt&.orphaned?

    # Records a loss.
    # @return [Proc, nil] the callback to call now
    def lost(loss)
      @loss = loss
      @gate.note_end
      @gate.wake
      @term&.wake
      @on_lost
    end

    # Releases a grant that no caller has got, and gives its period back. Waits only after a loss, and not for an event:
    # the pump itself calls this.
    # @return [Error, nil] why the lock was not held until the end
    def release_unused(pointer = @handle.pointer_or_null, hold = Native.pl_lock_latest_hold(pointer))
      Native.attempt(:pl_hold_release_unused, pointer, hold)
    end

    # Cancels the attempt, and wakes the thread that waits for it. The acquire itself ends a little later. No
    # other acquire can start before that, because the end of this one would be taken for its end.
    def give_up(message)
      @releaser.wake
      Native.pl_lock_cancel(@handle.pointer_or_null)
      @mutex.synchronize { @attempt }&.finish(Native::CANCELLED, message) { nil }
    end

    # Ends a turn, and a close that has left the lock to its block. May be called again.
    def leave(turn)
      @gate.leave(turn)
      @handle.close if @handle.closed? && turn.used? && !@gate.overtaken_by_block?
    end

    # Releases the lock, and cancels an acquire that is running. A block of another thread keeps the lock until its
    # end, so that the next holder does not start while it cleans up.
    def close
      begin
        give_unseen_period_back if @has_periods && !@handle.forked?
      ensure
        @handle.retire
        free_unless_needed
      end
      @releaser.wake
      return unless waited_for?
      return if @handle.forked?

      @gate.cancel
      @term&.wake
      give_up("the lock was closed")
    end

    # @return [Boolean] whether {#close} has no handle to free and no acquire or term to end, and so locks no mutex
    def closes_without_mutex? = @handle.forked? || (@gate.foreign_block? && !waited_for?)

    # Called after each release that was pending.
    def after_release
      free_unless_needed if @handle.closed?
      @gate.wake
    end

    private

    # A thread leaves the queue of the gate only after its attempt is known here.
    def waited_for? = @gate.waiting? || @attempt || @term

    # A freed handle would drop the event of a pending release.
    def free_unless_needed
      @handle.close unless @gate.foreign_block? || @releaser.pending?
    end

    # The attempt is forgotten last, because the library would refuse the next acquire during the release.
    def give_back(attempt)
      release_unused
    ensure
      forget(attempt)
    end

    # The event of a grant may be on its way, and a closed handle could not give its period back.
    def give_unseen_period_back
      attempt = @attempt
      return unless attempt&.started?

      hold = Native.pl_lock_latest_hold(@handle.pointer_or_null)
      return unless @attempt.equal?(attempt)

      cancel(attempt)
      # After this the waiting thread cannot take the grant any more.
      attempt.finish(Native::CANCELLED, "the lock was closed") { nil }
      release_unused(@handle.pointer_or_null, hold) unless attempt.granted?
    end
  end
end
