# frozen_string_literal: true

module Portalock
  # Lets the threads and fibers that share a lock object use it one after the other, and keeps each from ending
  # the hold of another. Thread-safe.
  #
  # Whether the gate is open follows from the state of the lock. So no interrupt can leave it closed.
  # @api private
  class Gate
    # A signal handler cannot lock a mutex, so {#wake} uses none, and a waiter can miss it. The waiter then looks
    # again after this many seconds.
    RECHECK = 0.1
    private_constant :RECHECK

    # @param limit [TimeLimit, nil]
    def initialize(inbox, limit)
      @inbox = inbox
      @limit = limit
      # Held for a release and for a change of turn, so that a release cannot hit the next turn.
      @mutex = Mutex.new
      @turn = nil
      @queue = []
      # Owners that must not take the present hold for theirs: :lost until their release, else :passed.
      # Most lock objects serve only one thread, and never need this.
      @former = nil
      # Lost turns whose release is still to come, perhaps from a thread to which they were handed.
      @owed = []
      # The latest turn whose release may have been counted for a lost turn of the same owner.
      @doubted = nil
      # The number of the latest lost hold that another turn has followed before its release.
      @lost_hold = 0
    end

    # Waits until it is this turn. The caller calls {#leave} unless it keeps the lock.
    # @param timeout [Integer] milliseconds, 0, or Native::WAIT_FOREVER
    # @return [Integer] what is left of the timeout
    # @raise [Active, Locked, Timeout, Cancelled, ConnectionError]
    def enter(turn, timeout, impatient:)
      raise Active, "this thread already uses the lock; locks are not reentrant" if @turn && nested?(turn.owner)

      @queue << turn
      admit?(turn) ? timeout : wait(turn, timeout, impatient)
    end

    # Records that the caller has released the lock or has given up. May be called again.
    def leave(turn)
      turn.tally&.finish(Native::CANCELLED)
      return if @queue.empty?

      former[turn.owner] ||= :passed
      @queue.delete(turn)
      wake
    end

    # Yields to release the lock, if this owner may do that.
    # @param own [Boolean] refuse also a hold that another thread could have handed over
    # @yieldreturn [Release, Error, nil]
    # @return [Release, Error, nil]
    def release(owner, own: false, &block)
      exclusively { refusal(owner, own) || end_hold(owner, &block) }
    ensure
      @queue.first&.wake
    end

    # Yields to release the hold of exactly this turn.
    # @return [Error, nil]
    def release_turn(turn)
      return not_held_error if turn.in_block? && !turn.of?(Turn.owner)

      exclusively { yield.tap { turn.released! } }
    ensure
      wake
    end

    # @return [Turn] the turn of this owner, for a {Hold}
    # @raise [Lost, NotHeld]
    def turn_of(owner)
      turn = @turn
      raise loss_of(owner) || not_held_error unless turn&.of?(owner) && turn&.unreleased?

      turn.tap(&:exact!)
    end

    # @return [Thread, Fiber, nil] who uses the present hold; nil if it may have been handed to another thread
    def holder = @turn&.then { |turn| turn.owner if turn.block? || !turn.exact? }

    def waive_period(owner) = @turn.then { |turn| turn.waive_period if turn&.of?(owner) }

    # @return [Boolean] whether the caller has competed for the lock, and another thread has the turn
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

    # @return [Boolean] whether a block of another thread runs, which a time limit may have let in
    def overtaken_by_block? = !@limit.nil? && foreign_block?

    # Lets the grace of the present turn begin, if it has a time limit and its hold is over.
    def note_end
      turn = @turn
      turn.ended! if @limit && turn&.unreleased? && !@inbox.holding?
    end

    # Ends all waits with {Cancelled}.
    def cancel
      @queue.dup.each(&:cancel)
    end

    def waiting? = @queue.any?

    # Lets the first waiter look whether the gate is open.
    def wake
      @queue.first&.wake
    end

    private

    # No other thread can run between the second look and the assignment.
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

    # If the thread that comes first cannot use the server, the lock may well be free.
    def raise_outage(turn)
      outage = Native.attempt(:pl_lock_outage, @inbox.handle.pointer_or_null) do |status|
        turn.tally&.finish(status) unless status == Native::OK
      end
      raise outage, cause: nil if outage
    end

    def nested?(owner)
      using?(owner) || @queue.any? { |waiter| waiter.of?(owner) } || (@limit&.in_block?(owner) && loss_of(owner))
    end

    # The owner of a doubted turn may rightly believe that it is released. So it waits for the limit.
    def using?(owner)
      turn = @turn
      turn&.of?(owner) && busy? && turn.equal?(@turn) && !turn.equal?(@doubted)
    end

    # In the order in which an acquire goes through these states, because it may move on meanwhile.
    def busy?
      @inbox.expecting? || @turn&.running? || @inbox.holding?
    end

    def open_to?(following)
      return !busy? unless @limit

      note_end
      return @turn.used? && @limit.over?(@turn) if busy?

      !overtakes?(following) || following.of?(@turn.owner) || @limit.over?(@turn)
    end

    # Whether the owner of the present turn may still believe in its hold when this one begins.
    def overtakes?(following)
      return false unless @turn&.unreleased?
      return @turn.running? if @turn.block?

      # An acquire in on_lost restores the hold for its owner.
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

    # A release can have the mutex for longer than the caller wants to wait.
    def ready_for?(following) = open_to?(following) && !@mutex.locked? && !@inbox.releaser.pending?

    def end_turn(following)
      note_loss(@turn, following) if overtakes?(following)
      @limit&.readmit(following.owner)
    end

    def note_loss(lost, following)
      @limit&.overtake(lost)
      @lost_hold = Native.pl_lock_latest_hold(@inbox.handle.pointer_or_null)
      former[lost.owner] = :lost
      # The question also makes a permit or a set notice the loss of a part. Until then it would refuse an acquire.
      return unless @inbox.loss_unreleased?

      # A thread that acquires again at once replaces its hold, and one release ends both.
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
      # An interrupt has ended only the wait.
      ended || (@turn&.released! if @inbox.releaser.pending?)
    end

    # The owner has to learn of a loss, too.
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
      yield # This is a signal handler.
    end
  end
end
