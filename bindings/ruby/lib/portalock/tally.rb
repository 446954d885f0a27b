# frozen_string_literal: true

module Portalock
  # Counts one call that waits or ends at the {Gate}, where the library does not see it. Only its first end counts.
  # @api private
  class Tally
    # @param handle [Handle] that of the lock
    def initialize(handle)
      @handle = handle
      @since = nil
    end

    # Counts the call as waiting.
    def start
      Thread.handle_interrupt(Object => :never) do
        @since = now
        Native.pl_lock_count_caller(@handle.pointer_or_null)
      end
    end

    # Leaves the outcome to the acquire that follows.
    def pass = once { |lock, waited| Native.pl_lock_count_turn(lock, waited) }

    # @param status [Integer] the outcome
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
