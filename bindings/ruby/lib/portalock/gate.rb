# frozen_string_literal: true

module Portalock
  # The *gate* is where the threads and fibers that share a lock object queue up. It lets them use the object one after
  # the other, and keeps each from ending the hold of another. Each such use is a *turn* (see {Turn}), and the thread or
  # fiber is the turn's *owner*. Thread-safe.
  #
  # The gate has no flag that says whether the lock object is in use, but derives that from the state of the lock. An
  # interrupt could keep a thread from clearing such a flag, and all other threads would then wait forever.
  # @api private
  class Gate
    # A waiting thread checks again after this many seconds, because it misses a {#wake} that comes between its check
    # and its sleep. No mutex closes that gap, since a signal handler may call {#wake} and cannot lock one.
    RECHECK = 0.1
    private_constant :RECHECK

    # @return [Integer] how often {#cancel} was called. A turn compares this with the number at its start, so it
    #   notices a cancel even while it is neither in the queue nor known to the C library
    attr_reader :cancels

    # @param limit [TimeLimit, nil]
    def initialize(inbox, limit)
      @inbox = inbox
      @limit = limit
      # Locked during a release and while the next turn begins, so that a release cannot end the hold of the next turn.
      @mutex = RelayingMutex.new
      @turn = nil
      @queue = []
      @cancels = 0
      # The threads and fibers that must not mistake the present hold for their own, each with the reason. :lost means
      # that it has lost its hold, and another turn has taken the lock object since. That value stays until the thread
      # or fiber calls +release+, or has the object again. :passed means any other that has competed for the object. The
      # table is created on demand, because most lock objects serve only one thread.
      @former = nil
      # The turns whose hold was lost, and whose +release+ is still to come. It may come from another thread, to which
      # the owner has handed the lock, and it must not end a newer hold.
      @owed = []
      # With +hold_at_most+, the latest turn whose +release+ may have been counted for an older turn. That happens if a
      # thread has lost one hold (see @owed) and acquired again, and another thread then calls +release+. The call
      # counts for the lost hold, although it may have been meant for the new one, which then gets no release.
      @doubted = nil
      # The C library's number for the latest hold that was lost, and was still unreleased when the next turn began.
      @lost_hold = 0
    end

    # Waits until this turn may use the lock object. The caller has to call {#leave} unless it goes on to hold the lock.
    # @param timeout [Integer] milliseconds, 0, or Native::WAIT_FOREVER
    # @return [Integer] what is left of the timeout
    # @raise [Active, Locked, Timeout, Cancelled]
    # @raise [Error] why the thread that comes first cannot use the server, usually a {ConnectionError}
    def enter(turn, timeout, impatient:)
      raise Active, "this thread already uses the lock; locks are not reentrant" if @turn && nested?(turn.owner)

      @queue << turn
      admit?(turn) ? timeout : wait(turn, timeout, impatient)
    end

    # Records that the owner of this turn has released the lock, or has given up. May be called more than once.
    def leave(turn)
      turn.tally&.finish(Native::CANCELLED)
      return if @queue.empty?

      former[turn.owner] ||= :passed
      @queue.delete(turn)
      wake
    end

    # Yields to release the lock, unless this owner may not release the present hold. In that case it returns the error.
    # @param own [Boolean] true to refuse unless the present turn belongs to +owner+. Otherwise a thread may also
    #   release a hold that another thread could have handed to it
    # @yieldreturn [Release, Error, nil]
    # @return [Release, Error, nil]
    def release(owner, own: false, &block)
      exclusively { refusal(owner, own) || end_hold(owner, &block) }
    ensure
      @queue.first&.wake
    end

    # Yields to release the hold of exactly this turn. Returns {NotHeld} instead if the turn is an unreleased block of
    # another thread.
    # @return [Error, nil]
    def release_turn(turn)
      return not_held_error if turn.in_block? && !turn.of?(Turn.owner)

      exclusively { yield.tap { turn.released! } }
    ensure
      wake
    end

    # @return [Turn] the unreleased turn of this owner. The caller is about to make a {Hold} for it, so the turn is
    #   marked as having one (see {Turn#exact?})
    # @raise [Lost, NotHeld]
    def turn_of(owner)
      turn = @turn
      raise loss_of(owner) || not_held_error unless turn&.of?(owner) && turn&.unreleased?

      turn.tap(&:exact!)
    end

    # @return [Thread, Fiber, nil] the owner of the latest turn, which holds the lock if anyone does. nil before the
    #   first turn, and if the owner has acquired without a block and has a {Hold}, which it may have handed to another
    #   thread
    def holder = @turn&.then { |turn| turn.owner if turn.block? || !turn.exact? }

    def waive_period(owner) = @turn.then { |turn| turn.waive_period if turn&.of?(owner) }

    # @return [Boolean] whether the calling thread has competed for this lock object, which now belongs to another
    #   thread
    def passed?
      owner = Turn.owner
      !@former&.[](owner).nil? && !@turn&.of?(owner)
    end

    # @return [Boolean] whether a block of another thread runs under the lock
    def foreign_block?
      turn = @turn
      turn ? turn.running? && turn.used? && !turn.of?(Turn.owner) : false
    end

    # @return [Lost, nil] the error for an owner that lost the lock before another thread acquired it
    def loss_of(owner)
      lost_error if @former && @former[owner] == :lost
    end

    # @return [Boolean] whether the lock has +hold_at_most+, and a block of another thread runs under it. That block may
    #   have begun because the caller's block exceeded its time limit
    def overtaken_by_block? = !@limit.nil? && foreign_block?

    # With +hold_at_most+, records the time if the present hold has ended without a release. The owner then has the
    # lock's +grace+ to stop its work before the next thread may take over, counted from that time at the earliest.
    def note_end
      turn = @turn
      turn.ended! if @limit && turn&.unreleased? && !@inbox.holding?
    end

    # Ends all waits with {Cancelled}.
    def cancel
      @cancels += 1
      @queue.dup.each(&:wake)
    end

    def waiting? = @queue.any?

    # Wakes the first waiting thread, so that it checks whether it may use the lock object now.
    def wake
      @queue.first&.wake
    end

    private

    # Creates @former on demand, without a mutex. Another thread may run during Marks.new, so <tt>||=</tt> checks again.
    # No thread can run between that check and the assignment.
    def former = @former || Marks.new.then { |made| @former ||= made }

    def wait(turn, timeout, impatient)
      turn.tally = Tally.new(@inbox.handle)
      turn.tally.start
      raise Locked, "another thread of this process comes first" if timeout.zero? || impatient

      turn.await(timeout, RECHECK) { admit?(turn) }.tap { turn.tally.pass }
    rescue Busy => e
      raise_outage(turn)
      turn.tally&.finish(e.is_a?(Locked) ? Native::LOCKED : Native::TIMEOUT)
      raise
    end

    # Raises the connection error of the thread that comes first, if that thread cannot use the server. Reporting a busy
    # lock would mislead then, because the lock may well be free.
    def raise_outage(turn)
      outage = Native.attempt(:pl_lock_outage, @inbox.handle.pointer_or_null) do |status|
        turn.tally&.finish(status) unless status == Native::OK
      end
      raise outage, cause: nil if outage
    end

    def nested?(owner)
      using?(owner) || @queue.any? { |waiter| waiter.of?(owner) } || (@limit&.in_block?(owner) && loss_of(owner))
    end

    # Returns whether this owner still uses the lock object, so that another acquire would be nested. The turn in
    # @doubted does not count: a release that was meant for it may have been counted for an earlier, lost turn, so its
    # owner may rightly believe that it has released. That owner's next acquire does not raise Active, but waits for
    # +hold_at_most+ to end the hold.
    def using?(owner)
      turn = @turn
      turn&.of?(owner) && busy? && turn.equal?(@turn) && !turn.equal?(@doubted)
    end

    # Returns whether the lock object is in use. Checks in the order in which an acquire advances: it waits for the C
    # library's answer, its caller takes the grant, and the lock is held. In another order, an acquire that advances
    # between two checks could be missed.
    def busy?
      @inbox.expecting? || @turn&.running? || @inbox.holding?
    end

    def open_to?(following)
      return !busy? unless @limit

      note_end
      return @turn.used? && @limit.over?(@turn) if busy?

      !overtakes?(following) || following.of?(@turn.owner) || @limit.over?(@turn)
    end

    # Returns whether the turn +following+ would *overtake* the present turn, that is, begin while the owner of the
    # present turn may still believe that it holds the lock.
    def overtakes?(following)
      return false unless @turn&.unreleased?
      return @turn.running? if @turn.block?

      # An acquire without a block inside +on_lost+ displaces nobody: it restores the hold for the owner that lost it.
      following.block? || !reporting_loss?
    end

    def admit?(turn)
      return false unless @queue.first.equal?(turn)
      return false if @turn && !ready_for?(turn)

      @mutex.synchronize do
        end_turn(turn) if @turn
        @former&.delete(turn.owner)
        @turn = turn
        @inbox.expect(turn)
      end
      @queue.delete(turn)
      true
    end

    # Returns whether +following+ can begin now. It does not begin while a release has the mutex, because that can take
    # longer than the caller's timeout.
    def ready_for?(following) = open_to?(following) && !@mutex.locked? && !@inbox.releaser.pending?

    def end_turn(following)
      note_loss(@turn, following) if overtakes?(following)
      @limit&.readmit(following.owner)
    end

    def note_loss(lost, following)
      @limit&.overtake(lost)
      @lost_hold = Native.pl_lock_latest_hold(@inbox.handle.pointer_or_null)
      former[lost.owner] = :lost
      # +loss_unreleased?+ has to run in every case, because its call of pl_hold_verify has a side effect. A semaphore's
      # permit or a lock set consists of several ordinary locks. The call makes the C library notice that one of those
      # is lost, and until then it would refuse the next acquire of this object.
      return unless @inbox.loss_unreleased?

      # Expect a late +release+ for the lost turn, and keep it from ending a newer hold. That is not needed if a block
      # or a {Hold} will release exactly that turn. Nor is it needed if the next turn has the same owner: the new hold
      # replaces the lost one, and one release ends both.
      @owed << lost unless lost.block? || lost.exact? || following.of?(lost.owner)
    end

    def refusal(owner, own)
      return late_refusal(owner) if @former && @former[owner] == :lost

      foreign_refusal(own || @limit&.overtaken?(owner)) unless owner.equal?(@turn&.owner)
    end

    def late_refusal(owner)
      @owed.reject! { |turn| turn.of?(owner) }
      @former[owner] = :passed
      lost_error
    end

    def foreign_refusal(own)
      return not_held_error if own

      note_doubt
      return lost_error if @owed.shift || (reporting_loss? && busy?)

      not_held_error if @turn&.in_block?
    end

    def note_doubt
      @doubted = @turn if @limit && @owed.any? { |lost| lost.of?(@turn.owner) } && !@turn.block?
    end

    def end_hold(owner)
      failure = yield
      ended = @turn&.released! if failure.nil? || ends_turn?(owner, failure)
      failure
    ensure
      # If an interrupt has ended the wait for a pending release, the release itself goes on. So the turn is over.
      ended || (@turn&.released! if @inbox.releaser.pending?)
    end

    # Returns whether a release that has failed still ends the turn. After a loss, only the owner's own release does. If
    # another thread's release ended the turn, the owner would never get the {Lost} error.
    def ends_turn?(owner, failure) = failure.is_a?(Lost) ? @turn&.of?(owner) : !failure.is_a?(NotHeld)

    def reporting_loss?
      Callbacks.reporting?(@inbox.loss)
    end

    def not_held_error = NotHeld.new("this thread does not hold the lock")

    def lost_error
      error = Lost.new(["the lock was lost", @inbox.loss].compact.join(": "))
      @inbox.releaser.note_limit(error, @lost_hold)
    end

    def exclusively(&)
      @mutex.synchronize(&)
    rescue ThreadError
      yield # The caller is a signal handler, which cannot lock a mutex.
    end
  end
end
