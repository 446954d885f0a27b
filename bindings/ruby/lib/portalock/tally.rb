# frozen_string_literal: true

module Portalock
  # Adds to the lock's statistics one acquire that waits behind other threads of this process, or fails there. That
  # happens in {Gate}, so the C library, which keeps the statistics, does not see it. After {#start}, only the first
  # call of {#pass} or {#finish} has an effect, so the acquire is counted once.
  # @api private
  class Tally
    # @param handle [Handle] the handle of the lock
    def initialize(handle)
      @handle = handle
      @since = nil
    end

    # Counts the acquire as waiting.
    def start
      Thread.handle_interrupt(Object => :never) do
        @since = now
        Native.pl_lock_count_caller(@handle.pointer_or_null)
      end
    end

    # Records that the wait for other threads is over. The library counts the outcome, in the acquire that follows.
    def pass = once { |lock, waited| Native.pl_lock_count_turn(lock, waited) }

    # @param status [Integer] the outcome of an acquire that ends without reaching the library
    def finish(status) = once { |lock, waited| Native.pl_lock_count_outcome(lock, status, waited) }

    private

    def once
      Thread.handle_interrupt(Object => :never) do
        since = @since
        @since = nil
        yield @handle.pointer_or_null, now - since if since
      end
    end

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC, :microsecond)
  end
end
