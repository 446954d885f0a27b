# frozen_string_literal: true

require_relative "../job_limit"
require_relative "error_report"
require_relative "job_locks"
require_relative "job_tests"
require_relative "kept_period"
require_relative "overrun"
require_relative "period_wait"

module Portalock
  # One execution of a job with limits. The job either gets a place under each limit and runs, or is *put off* (parked
  # or enqueued again, to run later), or is discarded. If it cannot be put off, it tries again in its thread. A job
  # that cannot use the lock server is put off too (see {ErrorReport}), unless a caller waits for it. In that case the
  # error is raised, as is any other error that a later try cannot mend.
  #
  # {JobLimit} and {Parking} define the terms.
  #
  # The +job+ is an {ActiveJobExecution} or a {SidekiqExecution}. It has the methods +id+, +title+, +put_off+,
  # +exit_unfinished+, +discarded+ and +parking+, and answers these questions:
  # - +awaited?+: no queue has delivered the job, and its caller waits for it, as with +perform_now+.
  # - +at_once?+: if the job were enqueued again, its queue would run it in this thread, whatever the delay.
  # - +tested?+: the job's queue is a stand-in for tests.
  # - +started_before?+: the job is retried or resumed.
  # - +interrupted?+: the job has ended, with the given error or without one, and will be resumed later.
  # - +keeps_id?+: the job will have the same id when it is resumed.
  # @api private
  class JobRun
    # Carries the reason why a job cannot have a place. It is not a StandardError, because it has to pass through the
    # blocks of the job's other locks without being rescued there.
    class Conflict < Exception # rubocop:disable Lint/InheritException
      attr_reader :place, :error

      def initialize(place, error)
        super(error.message)
        @place = place
        @error = error
      end

      def awaited_place = (place if place.waits?)
    end

    # The place is free, but the period of an interrupted job still keeps other jobs out. See {KeptPeriod}.
    class KeptConflict < Conflict; end

    # For how many seconds a parked job that was chosen to run next waits for its place. The place's previous holder
    # makes that choice before its release, so the place may still be taken.
    CALLED_WAIT = 0.5
    # How often a job tries again at once if its place was taken, but has no holder a moment later.
    QUICK_TRIES = 2
    private_constant :Conflict, :KeptConflict, :CALLED_WAIT, :QUICK_TRIES

    # @param places [Array<JobPlace>]
    def initialize(job, places)
      @job = job
      @places = places.group_by(&:name).map { |_, same| same.min_by(&:to) }
      @tested = JobTests.include?(job)
      # In tests, and with a queue that runs jobs at once, a job shares the locks of the job around it in this thread.
      # Waiting for them would deadlock, because the outer job cannot go on before the inner job has ended.
      @around = @tested || job.at_once? ? running : {}
      # For each place, the monotonic time at which the job has to be interrupted for exceeding +hold_at_most+.
      @deadlines = {}
      @kept_periods = {}
      @quick_tries = 0
    end

    # Yields the lock under which the job runs, unless it is put off or discarded.
    def run(&block)
      return @job.exit_unfinished if @job.parking&.arrive(@places)

      first = called_for || @places.find(&:waits?)
      while (conflict = attempt(first, &block))
        first = conflict.awaited_place
        return if settled?(conflict)
      end
    end

    private

    # Returns the locks that the jobs running in this thread hold, by lock name.
    def running = Thread.current[:portalock_job_locks] || {}

    def called_for = @job.parking&.called_for

    def client = @tested || (JobTests.parallel? && !@job.parking) ? JobTests.client : Portalock.client

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

    # Takes all places and runs the job. Returns the Conflict if a place cannot be taken. The job takes +first+ before
    # its other places, and waits only for that one. So jobs neither deadlock, nor keep one place idle while they wait
    # for another.
    def attempt(first, &block)
      @first = first
      @deadlines.clear
      @kept_periods.clear
      hold([*first] | @places.sort_by(&:to), {}, &block)
      nil
    rescue Conflict => e
      e
    end

    def hold(places, locks, &block)
      place, *others = places
      return start(locks, &block) unless place
      return hold(others, locks.merge(place.name => @around[place.name]), &block) if @around.key?(place.name)

      within(place) do |lock|
        @deadlines[place] = place.interrupts_after&.+(now)
        check_kept_period(place) if place.keeps_period? && !@tested
        hold(others, locks.merge(place.name => lock), &block)
      rescue Exception => e # rubocop:disable Lint/RescueException
        raise
      ensure
        settle_period(place, lock, e)
      end
    end

    # Lets the release end the place's period early if the job has not run, or if a job that runs once per period was
    # interrupted. When the job comes back, it would otherwise have to wait for the end of its own period.
    def settle_period(place, lock, error)
      if error.is_a?(Conflict)
        lock.waive_period
      elsif place.once_per_period? && @job.interrupted?(error)
        lock.waive_period
        @kept_periods[place]&.store if @job.keeps_id? && lock.held?
      end
    end

    def check_kept_period(place)
      @kept_periods[place] = KeptPeriod.new(client, place, @job)
      obstacle = @kept_periods[place].obstacle
      raise KeptConflict.new(place, obstacle) if obstacle
    rescue Error => e
      raise Conflict.new(place, e)
    end

    # Yields under the lock of this place. A failure to acquire this lock becomes a Conflict if a later try may succeed.
    # Errors of the job itself are raised unchanged, even if they come from other locks that the job uses.
    def within(place)
      stage = :waiting
      Portalock.use(place.lock(client, @job, wait_for(place))) do |lock|
        stage = :running
        yield lock
        stage = :finished
      end
    rescue Error => e
      raise Conflict.new(place, e) if stage == :waiting && (e.retryable? || e.is_a?(ConnectionError))

      stage == :finished ? accept_overrun(place, e) : raise
    end

    def accept_overrun(place, error)
      raise error unless place.limit.on_overrun == :accept && Overrun.reported_by?(error)

      Log.write(:warn, "#{@job.title} job #{@job.id} has exceeded its hold_at_most, and counts as done", :overrun)
    end

    def wait_for(place) = place == @first && (place == called_for ? !@job.parking.rechecks? && CALLED_WAIT : true)

    def start(locks)
      before = running
      Thread.current[:portalock_job_locks] = before.merge(locks)
      @kept_periods.each_value(&:remove)
      own = @places.map { |place| locks.fetch(place.name) }
      lock = own.one? ? own.first : JobLocks.new(own)
      work = -> { until_deadline { yield lock } }
      @job.parking ? @job.parking.running(@places, &work) : work.call
    ensure
      Thread.current[:portalock_job_locks] = before
    end

    # Interrupts the block at the earliest deadline of +hold_at_most+. The block is only the job's own work, so the
    # interrupt can hit neither the choice of the next parked job nor a release.
    def until_deadline(&)
      deadline = @deadlines.values.compact.min
      deadline ? Overrun.after(deadline - now, @job.id, &) : yield
    end

    # Decides what becomes of a job that did not get a place. Returns true if the job is put off or discarded, and false
    # if it has to try again in this thread.
    def settled?(conflict)
      place, error = conflict.place, conflict.error # rubocop:disable Style/ParallelAssignment
      return give_way(place, error) if conflict.is_a?(KeptConflict)
      return await_server(place, error) unless error.is_a?(Busy)
      return false if place.waits? && place != @first
      return settled_by_holders?(place, error) if place.discards? || @tested

      put_off(place, error) { place.period_holders(client) }
    end

    def await_server(place, error) = @job.awaited? ? raise(error) : put_off(place, error)

    # Handles a job that is kept out by the period of another, interrupted job (see {KeptPeriod}): a new job is
    # discarded, and a retried or resumed job is put off. It is not parked: the place itself is free, so a parked job
    # would be chosen to run again at once.
    def give_way(place, error) = @job.started_before? ? put_off_unparked(place, error) : discard(error)

    def put_off_unparked(place, error)
      @job.parking&.leave
      put_off(place, error, parks: false)
    end

    def settled_by_holders?(place, error)
      holders = @tested ? place.lasting_holders(client) : place.holders(client)
      return skip_period(place) if @tested && holders.any?(&:period_only)
      return judge_again(place, error) if unclear?(place, holders)

      surplus?(place, holders) ? discard(error) : put_off(place, error) { holders }
    end

    def unclear?(place, holders) = place.once_per_period? && !@job.started_before? && holders.size < place.to

    # Handles a new job that may be a duplicate, but has found no holder: another duplicate may have held the place for
    # a moment. The job must not be parked, or it would sleep through the period, and run after it.
    def judge_again(place, error)
      @quick_tries += 1
      @quick_tries > QUICK_TRIES && put_off_unparked(place, error)
    end

    def surplus?(place, holders) = place.discards? && !@job.started_before? && place.taken_by_others?(holders, @job)

    def discard(error)
      Log.write(:info, "the job is discarded: #{error.message}", :discarded)
      @job.parking&.leave
      @job.discarded(error)
      true
    end

    # Tests do not wait for a period to end, so the job tries again with a substitute place that has no period.
    def skip_period(place)
      @places = @places.map { |other| other == place ? place.substitute : other }
      false
    end

    # The block gives the place's holders, if the job has to wait for their periods. That can cost a question to the
    # server, so the block runs only for a job that is not parked.
    def put_off(place, error, parks: true, &holders)
      log_put_off(error)
      seconds = place.limit.delay * rand(1..1.25)
      if (parks && @job.parking&.park(place, error)) || enqueue(place, seconds, &holders)
        report(error)
        @job.exit_unfinished
        return true
      end

      # The job could not be enqueued again, so it waits in this thread. Raising an error could lose the job: the queue
      # is often on the same server as the locks, and if that server is down, this process has the only copy.
      sleep(@job.at_once? && @tested ? [seconds, 0.05].min : seconds)
      false
    end

    def report(error) = @job.parking ? ErrorReport.to_sidekiq(error) : ErrorReport.to_rails(error)

    def log_put_off(error)
      expected = error.is_a?(Busy) && !@job.awaited?
      Log.write(expected ? :info : :warn, "the job is put off: #{error.message}", error.class)
    end

    # Returns whether the job is enqueued again. Queue adapters that cannot schedule a job for later raise
    # NotImplementedError, which is not a StandardError. Tests wait for no period.
    def enqueue(place, delay, &holders)
      return false if @job.at_once?

      periods = PeriodWait.new(place, holders && !@tested ? holders.call : [])
      periods.warn_if_own(@job)
      @job.put_off([delay, periods.seconds].max)
    rescue StandardError, NotImplementedError => e
      Log.write(:warn, "the job cannot be enqueued again, and waits in its thread: #{e.class}: #{e.message}", :kept)
      false
    end
  end
end
