# frozen_string_literal: true

module Portalock
  # Works out from the holders of a lock name's places how many places are free, and when to count them again. A limit
  # of N has N *places*, and each running job holds one. A *period* is the time for which +hold_at_least+ keeps a place
  # taken, even after its job has ended.
  # @api private
  module Vacancy
    # A place counts as free if its period ends within this many seconds. The next job waits for the rest of the period
    # in a worker's thread, so this is only about as long as that job needs to reach a worker.
    SOON = 0.025
    # The fewest seconds between two counts of the same places, even if their periods end in quick succession.
    RECOUNT = 0.05
    # For how many seconds a job that has ended may still answer as a holder. So if a holder's period has ended less
    # than this long ago, its place may be about to become free, and is counted again soon.
    RELEASE = 0.2
    private_constant :RECOUNT, :RELEASE

    # @return [Hash] the keyword arguments for {ParkingLine#settle}
    def self.of(holders, places)
      soon = Time.now + SOON
      holders = holders.reject { |holder| holder.period_only && holder.period_ends <= soon }
      free = places - holders.size
      { free:, first_end: first_end(holders, soon), rests: free.zero? && holders.all?(&:period_only) }
    end

    def self.first_end(holders, from)
      holders.filter_map(&:period_ends).map { _1 - from }.select { _1 > -RELEASE }.min&.clamp(RECOUNT..)
    end
    private_class_method :first_end
  end
end
