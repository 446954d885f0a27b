# frozen_string_literal: true

module Portalock
  # Works out from the holders of a lock name's places how many places are free, and when to count them again.
  # {JobLimit} defines places and periods.
  # @api private
  module Vacancy
    # A place counts as free this many seconds before its period ends. The next job needs about that long to get from
    # Sidekiq's schedule to a worker, so it arrives just as the period ends. With a larger value, the job would arrive
    # early, and occupy a worker's thread while it waits.
    SOON = 0.025
    # The free places are counted again when the next period ends, but that count is planned at least this many seconds
    # ahead. Otherwise periods that end in quick succession would each cause a count.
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
