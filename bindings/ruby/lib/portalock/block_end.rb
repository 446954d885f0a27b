# frozen_string_literal: true

module Portalock
  # Chooses the error at the end of a block whose lock has failed.
  # @api private
  module BlockEnd
    class << self
      # Reports why the lock was not held until the end of a block. +error+ is the error of the block, or nil.
      def report(failure, error)
        raise failure unless error || being_killed?

        raise error, cause: failure if failure.is_a?(Lost) && notable?(error)
      end

      private

      # Returns whether a loss may become the cause of this error.
      def notable?(error)
        error && error.cause.nil? && !error.is_a?(Lost) && !error.frozen?
      end

      # Returns whether the thread is being killed. An error would prevent that.
      def being_killed?
        Thread.current.status == "aborting"
      end
    end
  end
end
