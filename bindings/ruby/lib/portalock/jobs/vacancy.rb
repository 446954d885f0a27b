# frozen_string_literal: true

module Portalock
  # Tells from the holders of a line's places how many are free, and when to count again.
  # @api private
  module Vacancy
    # A place counts as free if its period ends within so many seconds. The called job waits for the rest in a worker's
    # thread, so this is only about the time that it needs to get there.
    SOON = 0.025
    # The fewest seconds between two counts of a line whose periods end one after the other.
    RECOUNT = 0.05
    # For how many seconds a job that has ended may still answer as a holder.
    RELEASE = 0.2
    private_constant :RECOUNT, :RELEASE

    # @return [Hash] the keywords of {ParkingLine#settle}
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
