# frozen_string_literal: true

require "timeout"

module Portalock
  # Raised in a job that exceeds its +hold_at_most+ with <tt>on_overrun: :interrupt</tt>. It is not a StandardError, so
  # that a <tt>rescue => e</tt> in the job cannot catch it and go on without the lock. The job then fails with {Lost}.
  class Overrun < Exception # rubocop:disable Lint/InheritException
    # The message by which versions 0.6.0 and 0.7.0 of the C library report that a hold has reached +hold_at_most+. With
    # them, only the message tells this loss from others: they lack pl_hold_reached_limit, and their reason +:evicted+
    # also stands for an operator's eviction.
    LOSS = /\Athe lock was lost: the hold has reached its limit of \d+ ms \(hold_at_most\)/
    private_constant :LOSS

    # @return [Boolean] whether this error of a release says that the hold has ended at its time limit
    # @api private
    def self.reported_by?(error)
      return false unless error.is_a?(Lost)
      return error.message.match?(LOSS) unless Native.respond_to?(:pl_hold_reached_limit)

      error.reached_limit || false
    end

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
