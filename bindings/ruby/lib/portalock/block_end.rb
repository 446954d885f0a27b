# frozen_string_literal: true

module Portalock
  # Chooses which error to raise when a block ends whose lock was not held until the end, as after a loss.
  # @api private
  module BlockEnd
    class << self
      # Raises +failure+, which says why the lock was not held until the end of the block. If the block has raised an
      # +error+ of its own, that error wins, and a loss becomes its cause where that is possible. +failure+ is not
      # raised in a thread that is being killed.
      def report(failure, error)
        raise failure unless error || being_killed?

        raise error, cause: failure if failure.is_a?(Lost) && notable?(error)
      end

      private

      # Returns whether a loss may become the cause of this error.
      def notable?(error)
        error && error.cause.nil? && !error.is_a?(Lost) && !error.frozen?
      end

      # Returns whether the thread is being killed. Raising an error now would stop the kill.
      def being_killed?
        Thread.current.status == "aborting"
      end
    end
  end
end
