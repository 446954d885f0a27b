# frozen_string_literal: true

module Portalock
  # Keeps the rest of the period of a job that a shutdown has interrupted, if the job's limit is exclusive, has one
  # place, and discards duplicates. {JobLimit} defines places and periods.
  #
  # A period keeps every job out of its lock, even the job that began it, which then could not resume. So an interrupted
  # job ends its period early, and stores the rest as a period of a second lock, <tt>NAME-interrupted</tt>, which keeps
  # only the other jobs out. A job uses the second lock only while it holds the first, so no other job can start in
  # between.
  # @api private
  class KeptPeriod
    # @param place [JobPlace] the place that the job has just been granted
    def initialize(client, place, job)
      @client = client
      @place = place
      @job = job
      @ends = now + place.period
      @is_own = false
    end

    # @return [Locked, nil] why the job must not run, if the second lock has the period of another job
    # @raise [Error] the second lock cannot be read now, and a later try may succeed
    def obstacle
      holder = second_place.probe(@client, JobPlace::PATIENCE).first or return
      @is_own = holder.label&.end_with?(JobPlace.label_ending(@job))
      return if @is_own

      Locked.new("#{second_place.name.inspect} keeps the hold period of an interrupted job: #{holder.label}")
    rescue Error => e
      raise if e.retryable?

      warn_of("cannot be read", e)
    end

    # Removes the job's own period from the second lock when the job resumes. The job now has a new period at the first
    # lock. An operator who evicts that one expects the next job to run, which the old period would prevent.
    def remove
      @client.evict(second_place.name) if @is_own
    rescue Error => e
      warn_of("stays at #{second_place.name.inspect} until its end", e)
    end

    # Stores the rest of the period at the second lock. Waits for at most a second, because the worker may be shutting
    # down.
    def store
      rest = @ends - now
      return unless rest.positive?

      lock = second_place(rest).lock(@client, @job, 1)
      lock.acquire.release
    rescue Error => e
      warn_of("cannot be kept, so another job may run during that time", e)
    ensure
      lock&.close
    end

    private

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

    # No job runs under the second lock, so it needs neither a fencing token nor +reconnect+.
    def second_place(period = 0)
      options = { hold_at_least: period, linger: false, fencing: false, reconnect: false }
      JobPlace.new(@place.limit, "#{@place.name}-interrupted", 1, **options)
    end

    def warn_of(text, error)
      Log.write(:warn, "the hold period of an interrupted job #{text}: #{error.message}", :kept_period)
      nil
    end
  end
end
