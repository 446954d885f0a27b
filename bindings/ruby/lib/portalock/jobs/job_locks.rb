# frozen_string_literal: true

require "delegate"

module Portalock
  # The locks of a job with several limits, as one object. It counts as held while all of them are held. The methods
  # that it does not define go to the last lock.
  class JobLocks < SimpleDelegator
    # @api private
    def initialize(locks)
      super(locks.last)
      @locks = locks
    end

    # @return [JobLocks] the {Lock#hold} of each lock, as one object that counts as held while all of them are
    def hold = JobLocks.new(@locks.map(&:hold))

    # @return [Loss, nil] the loss of any of the locks
    def loss = @locks.filter_map(&:loss).last

    # @return [Boolean] whether all locks are held
    def held? = @locks.all?(&:held?)

    # {Lock#verify} for all locks.
    def verify(...) = @locks.map { |lock| lock.verify(...) }.last

    # {Lock#certain_for} of the lock that is certain for the shortest time, or nil unless all locks are held.
    def certain_for = @locks.map(&:certain_for).then { |times| times.min if times.all? }

    # {Lock#on_lost} for all locks.
    def on_lost(...) = tap { @locks.each { |lock| lock.on_lost(...) } }
  end
end
