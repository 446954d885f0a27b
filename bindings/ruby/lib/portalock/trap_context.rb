# frozen_string_literal: true

module Portalock
  # Helps the methods that need a mutex, which Ruby does not let a signal handler or a finalizer lock.
  # @api private
  module TrapContext
    # For how many seconds a signal handler waits for a thread that is blocked.
    PATIENCE = 0.25
    private_constant :PATIENCE

    class << self
      # Runs the block where it can lock a mutex. For a signal handler that is a new thread, which inherits the caller's
      # interrupt mask. The handler waits for that thread unless it stays blocked: it may need a mutex that the
      # interrupted code has, and can then finish only after the handler.
      #
      # @return [nil]
      # @raise [ThreadError] the thread cannot start, so the block has not run
      def outside(&)
        Mutex.new.synchronize { nil }
      rescue ThreadError
        await(Thread.new(&))
      else
        yield
        nil
      end

      private

      # Bypasses a fiber scheduler, which would run other fibers in the middle of the interrupted code.
      def await(thread)
        return Fiber.new(blocking: true) { await(thread) }.resume if Fiber.current_scheduler

        nil until thread.join(PATIENCE) || thread.stop?
      end
    end
  end
end
