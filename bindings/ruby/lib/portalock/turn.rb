# frozen_string_literal: true

module Portalock
  # A *turn* is one use of a lock object by a thread or fiber, its *owner*. It begins as an attempt to acquire, with a
  # wait behind other threads in {Gate}. It ends with the release, or when the attempt fails.
  # @api private
  class Turn < Attempt
    # The message mentions reentrancy, because the caller may hold the same name through another lock object. The thread
    # that comes first then waits for the caller's release, while the caller waits behind that thread.
    TIME_IS_UP = "the time is up, and another thread of this process comes first; if that one waits for this thread, " \
                 "note that locks are not reentrant"
    private_constant :TIME_IS_UP

    # Without a scheduler, the fibers of a thread cannot wait for each other. So they count as one owner.
    # @return [Thread, Fiber] the caller
    def self.owner
      Fiber.current_scheduler ? Fiber.current : Thread.current
    end

    attr_reader :owner
    # @return [Tally, nil] counts the wait for other threads in the statistics; nil if there was no such wait
    attr_accessor :tally
    # @return [Release, nil] the release at the end of the block, if the owner's fiber still has to wait for its result
    attr_accessor :release
    # @return [Float, nil] the monotonic times when the block began, and when the hold was first seen to be over
    attr_reader :used_at, :ended_at

    # @param block [Boolean] whether the end of a block releases the lock
    # @raise [ThreadError] the caller is a signal handler
    def initialize(inbox, block)
      # A signal handler cannot lock the mutexes of an acquire. Let it fail now, before it waits or changes anything.
      Mutex.new.synchronize { nil }
      super(inbox.mutex)
      @inbox = inbox
      @cancels = inbox.gate.cancels
      @block = block
      @owner = Turn.owner
      @used = @released = @exact = @period_waived = false
      @woken = @tally = @release = @used_at = @ended_at = nil
    end

    def of?(owner) = @owner.equal?(owner)

    def block? = @block

    # @return [Boolean] whether this turn's acquire or block still needs the lock object, even after a loss
    def running? = @block && @released ? false : to_be_undone?

    def in_block? = @block && !@released

    def unreleased? = granted? && !orphaned? && !@released

    # @return [Boolean] whether a {Hold} was made for this turn. Other threads then release through that {Hold}, which
    #   ends exactly this turn
    def exact? = @exact

    def exact!
      @exact = true
    end

    # @return [Boolean] whether the block of this turn has begun
    attr_reader :used
    alias used? used

    def used!
      @used_at = Process.clock_gettime(Process::CLOCK_MONOTONIC)
      @used = true
    end

    def waive_period
      @period_waived = true
    end

    # @return [Boolean] whether this turn's release also cancels the rest of +hold_at_least+ (the *period*), which would
    #   otherwise keep others out. It does if the block has not begun, or after {#waive_period}
    def returns_period? = @used ? @period_waived : true

    def ended!
      @ended_at = now if @ended_at.nil?
    end

    def released!
      @released = true
    end

    # Waits until the block returns true. Calls it after each {#wake}, and every +interval+ seconds.
    # @param timeout [Integer] milliseconds, or Native::WAIT_FOREVER
    # @return [Integer] Native::WAIT_FOREVER if that was the timeout. Otherwise what is left of the timeout, but never
    #   0: to the C library, 0 would mean a single attempt
    # @raise [Timeout, Cancelled]
    def await(timeout, interval)
      deadline = timeout.negative? ? Float::INFINITY : now + (timeout / 1000.0)
      @woken = ConditionVariable.new
      pause([deadline - now, interval].min) until cancelled? || yield
      raise Cancelled, "the acquire was cancelled" if cancelled?

      timeout.negative? ? timeout : ((deadline - now) * 1000).ceil.clamp(1, timeout)
    end

    def wake
      @woken&.signal
    end

    # @return [Boolean] whether the lock object is closed, or was cancelled since this turn began
    def cancelled? = @inbox.gate.cancels != @cancels || @inbox.handle.closed?

    private

    # Locks the mutex by hand. If a fiber's wait is interrupted, Ruby 3.1 does not lock the mutex again, so the unlock
    # at the end of Mutex#synchronize would fail.
    def pause(seconds)
      raise Timeout, TIME_IS_UP unless seconds.positive?

      mutex = Mutex.new
      @woken.wait(mutex.lock, seconds)
    ensure
      mutex.unlock if mutex&.owned?
    end

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end
end
