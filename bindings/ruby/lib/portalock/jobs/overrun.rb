# frozen_string_literal: true

require "timeout"

module Portalock
  # Raised in a job that exceeds its +hold_at_most+ with <tt>on_overrun: :interrupt</tt>. It is not a StandardError, so
  # that a <tt>rescue => e</tt> in the job cannot catch it and go on without the lock. The job then fails with {Lost}.
  class Overrun < Exception # rubocop:disable Lint/InheritException
    # @return [Boolean] whether this error of a release says that the hold has ended at its time limit
    # @api private
    def self.reported_by?(error) = (error.is_a?(Lost) && error.reached_limit) || false

    # Yields, and interrupts the block after so many seconds.
    # @raise [Lost]
    # @api private
    def self.after(seconds, job_id, &)
      message = "the job #{job_id} has exceeded its hold_at_most, and was interrupted"
      # The deadline may have passed already, and for Timeout.timeout, 0 means no limit.
      ::Timeout.timeout([seconds, 0.001].max, self, message, &)
    rescue self => e
      # An Overrun with another message is meant for an outer job that runs this job inline, and has to reach it.
      e.message == message ? raise(Lost, message) : raise
    end
  end
end
