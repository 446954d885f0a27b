# frozen_string_literal: true

module Portalock
  # The time for which a candidate leads an election, by holding the election's lock. {Recipes#campaign} yields it.
  # Thread-safe.
  class Term
    include Described

    # @return [Lock] the lock of the election, which all terms of a campaign share
    attr_reader :lock
    # @return [Hold] the grant of this term, for example for its {Hold#fencing_token}
    attr_reader :hold

    # @api private
    def initialize(lock)
      @lock = lock
      @hold = lock.hold
      @mutex = RelayingMutex.new
      @ended = ConditionVariable.new
      @over = @has_fibers = false
    end

    # @return [Boolean] whether the term has ended, because the election's lock was lost or released. A term also ends
    #   if the process has stalled for so long that the lock was found not to be held, even if the hold then goes on.
    #   After a loss, the leader has the lock's +grace+ to stop its work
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
      @has_fibers = true if Fiber.current_scheduler
      @mutex.synchronize do
        until over?
          left = deadline && (deadline - now)
          return false if left && left <= 0

          pause(left)
        end
      end
      true
    end

    # @return [String]
    def inspect = "#<#{self.class} #{@lock.name.inspect}>"

    # Wakes the threads in {#wait}, so that they check again whether the lock is held. A signal handler may call this.
    # @api private
    def wake
      Thread.handle_interrupt(UNINTERRUPTED) do
        needs_mutex? ? TrapContext.outside { @mutex.synchronize { @ended.broadcast } } : @ended.broadcast
      rescue ThreadError
        @ended.broadcast # A signal handler's release has to work even if no thread can start.
      end
    rescue ThreadError
      nil # Without a thread, a signal handler cannot wake a fiber whose scheduler needs a mutex.
    end

    # Ends the term, because the program was told that the lock is not held. If the process has only stalled, the server
    # may confirm the hold again. But the program may have stopped leading by then, so the term stays over. A signal
    # handler may call this, so it locks no mutex.
    # @api private
    def over!
      @over = true
      @ended.broadcast
    end

    private

    # Returns whether {#wake} needs a mutex, for which a signal handler has to start a thread. Only a waiter that is
    # between its check and its sleep can miss a broadcast, and that waiter has @mutex. Besides, a fiber scheduler may
    # lock a mutex of its own to wake a fiber.
    def needs_mutex? = @mutex.locked? || @has_fibers

    # If a fiber's wait is interrupted, Ruby 3.1 does not lock the mutex again. The end of Mutex#synchronize would then
    # replace the fiber's exception with a ThreadError.
    def pause(seconds)
      @ended.wait(@mutex, seconds)
    ensure
      @mutex.lock unless @mutex.owned?
    end

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end
end
