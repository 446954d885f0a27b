# frozen_string_literal: true

require_relative "../job_limit"
require_relative "job_locks"
require_relative "job_tests"
require_relative "kept_period"
require_relative "overrun"

module Portalock
  # One execution of a job with limits: it runs in all its places, or is put off, or is discarded.
  #
  # The job answers +id+, +title+, +put_off+, +exit_unfinished+, +discarded+ and +parking+, and these questions:
  # - +awaited?+: its caller waits for it, and no queue has delivered it.
  # - +at_once?+: its queue would run it again in this thread, whatever the delay.
  # - +tested?+: its queue is one for tests.
  # - +started_before?+: it is retried or resumed.
  # - +interrupted?+: it has ended, with the given error or without one, to be resumed later.
  # - +keeps_id?+: it has the same id when it is resumed.
  # @api private
  class JobRun
    # Why a job cannot have a place. It is no StandardError, because it passes through the job's other locks.
    class Conflict < Exception # rubocop:disable Lint/InheritException
      attr_reader :place, :error

      def initialize(place, error)
        super(error.message)
        @place = place
        @error = error
      end

      def awaited_place = (place if place.waits?)
    end

    # The place is free, but an interrupted job has kept its period.
    class KeptConflict < Conflict; end

    # For how many seconds a job waits that was called from its line. The job before it may be about to release.
    CALLED_WAIT = 0.5
    private_constant :Conflict, :KeptConflict, :CALLED_WAIT

    # @param places [Array<JobPlace>]
    def initialize(job, places)
      @job = job
      @places = places.group_by(&:name).map { |_, same| same.min_by(&:to) }
      @tested = JobTests.include?(job)
      # The job around it in this thread cannot go on before this one has ended.
      @around = @tested || job.at_once? ? running : {}
      # The monotonic times at which the job is interrupted, by its places.
      @deadlines = {}
      @kept_periods = {}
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

    # By their names, the locks of the jobs that run in this thread.
    def running = Thread.current[:portalock_job_locks] || {}

    def called_for = @job.parking&.called_for

    def client = @tested || (JobTests.parallel? && !@job.parking) ? JobTests.client : Portalock.client

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

    # Only the first place is waited for, so jobs neither deadlock nor keep a place idle.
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

    # A job that has not run, or not to its end, would otherwise have to wait for its own period.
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

    # Errors of the job itself are raised, also those of its other locks.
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

    # Encloses only the job, so that the interrupt hits neither the call of the next job nor a release.
    def until_deadline(&)
      deadline = @deadlines.values.compact.min
      deadline ? Overrun.after(deadline - now, @job.id, &) : yield
    end

    # Returns false if the job has to try again in this thread.
    def settled?(conflict)
      place, error = conflict.place, conflict.error # rubocop:disable Style/ParallelAssignment
      return give_way(place, error) if conflict.is_a?(KeptConflict)
      return await_server(place, error) unless error.is_a?(Busy)
      return false if place.waits? && place != @first

      place.discards? || @tested ? settled_by_holders?(place, error) : put_off(place, error)
    end

    def await_server(place, error) = @job.awaited? ? raise(error) : put_off(place, error)

    # The job is not parked, because its line would see a free place, and would call it again at once.
    def give_way(place, error)
      return discard(error) unless @job.started_before?

      @job.parking&.leave
      put_off(place, error, parks: false)
    end

    def settled_by_holders?(place, error)
      holders = @tested ? place.lasting_holders(client) : place.holders(client)
      return skip_period(place) if @tested && holders.any?(&:period_only)

      surplus?(place, holders) ? discard(error) : put_off(place, error)
    end

    def surplus?(place, holders) = place.discards? && !@job.started_before? && place.taken_by_others?(holders, @job)

    def discard(error)
      Log.write(:info, "the job is discarded: #{error.message}", :discarded)
      @job.parking&.leave
      @job.discarded(error)
      true
    end

    # Tests do not let time pass.
    def skip_period(place)
      @places = @places.map { |other| other == place ? place.substitute : other }
      false
    end

    def put_off(place, error, parks: true)
      log_put_off(error)
      seconds = place.limit.delay * rand(1..1.25)
      if (parks && @job.parking&.park(place, error)) || enqueue(seconds)
        @job.exit_unfinished
        return true
      end

      # The queue is often on the same server, and then this process has the only copy of the job.
      sleep(@job.at_once? && @tested ? [seconds, 0.05].min : seconds)
      false
    end

    def log_put_off(error)
      expected = error.is_a?(Busy) && !@job.awaited?
      Log.write(expected ? :info : :warn, "the job is put off: #{error.message}", error.class)
    end

    # Some queues have no jobs for later, and raise NotImplementedError.
    def enqueue(seconds)
      !@job.at_once? && @job.put_off(seconds)
    rescue StandardError, NotImplementedError => e
      Log.write(:warn, "the job cannot be enqueued again, and waits in its thread: #{e.class}: #{e.message}", :kept)
      false
    end
  end
end
