# frozen_string_literal: true

module Portalock
  # The time for which a candidate leads. {Recipes#campaign} yields it. Thread-safe.
  class Term
    # @return [Lock] the lock of the election, for example for its {Lock#fencing_token}
    attr_reader :lock

    # @api private
    def initialize(lock)
      @lock = lock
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
      @mutex.synchronize do
        @ended.wait(@mutex, timeout) if timeout && !over?
        @ended.wait(@mutex) until timeout || over?
        over?
      end
    end

    # Yields the term. Returns whether it was lost, and the result of the block.
    # @api private
    def lead
      @lock.on_lost { @mutex.synchronize { @ended.broadcast } }
      result = yield self
      [over?, result]
    end
  end
end
