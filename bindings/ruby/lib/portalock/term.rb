# frozen_string_literal: true

module Portalock
  # The time for which a candidate leads. {Recipes#campaign} yields it. Thread-safe.
  class Term
    # @return [Lock] the lock of the election, which all terms of a campaign share
    attr_reader :lock
    # @return [Hold] the grant of this term, for example for its {Hold#fencing_token}
    attr_reader :hold

    # @api private
    def initialize(lock)
      @lock = lock
      @hold = lock.hold
      @mutex = Mutex.new
      @ended = ConditionVariable.new
      @over = false
    end

    # @return [Boolean] whether the lead is lost. The program then has its grace to stop
    def over?
      @over = true unless @lock.held?
      @over
    end

    # Waits for the end of the term.
    #
    # @param timeout [Numeric, nil] the longest wait in seconds, or nil for no limit
    # @return [Boolean] whether the term is over
    def wait(timeout = nil)
      deadline = now + timeout if timeout
      @mutex.synchronize do
        until over?
          left = deadline && (deadline - now)
          return false if left && left <= 0

          @ended.wait(@mutex, left)
        end
      end
      true
    end

    # Lets {#wait} look at the lock again.
    # @api private
    def wake = @mutex.synchronize { @ended.broadcast }

    # Records that the program was told that the lock is not held. After a pause of the process the hold may still go
    # on, but the term does not. A signal handler may call this, so it locks no mutex.
    # @api private
    def over!
      @over = true
      @ended.broadcast
    end

    private

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end
end
