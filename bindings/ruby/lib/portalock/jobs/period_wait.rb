# frozen_string_literal: true

module Portalock
  # Works out for how long periods keep a job out, so that the job is not enqueued again and again meanwhile. {JobLimit}
  # defines places and periods.
  # @api private
  class PeriodWait
    # After this many seconds the job tries again in any case, because an operator may have evicted a period.
    LONGEST = 60
    private_constant :LONGEST

    # @param holders [Array<Holder>] those that have kept the job out of this place
    def initialize(place, holders)
      @place = place
      @holders = holders
    end

    # @return [Numeric] the seconds until the earliest period ends; 0 if some place can become free at any moment. That
    #   includes the place of a live job, which gives its period back if another of its limits keeps it out
    def seconds
      ends = @holders.select(&:period_only).filter_map(&:period_ends)
      return 0 if @holders.size < @place.to || ends.size < @holders.size

      (ends.min - Time.now).clamp(0, LONGEST)
    end

    # Warns if an earlier run of this job has begun one of the periods. The job must not end that period by itself: a
    # job that has finished, but whose queue has not learned of that, looks the same.
    def warn_if_own(job)
      own = @holders.find { |holder| holder.period_only && holder.label&.end_with?(JobPlace.label_ending(job)) }
      return unless own

      text = "#{job.title} job #{job.id} meets its own period: an earlier run of this job began a hold period, which " \
             "keeps #{@place.name.inspect} taken until #{own.period_ends.getutc}. If the job has not finished and " \
             "should run now, use portalock evict"
      Log.write(:warn, text, :own_period)
    end
  end
end
