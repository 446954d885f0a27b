# frozen_string_literal: true

require_relative "../job_limit"
require_relative "job_locks"
require_relative "job_tests"

module Portalock
  # One execution of a job with limits: it runs in all its places, or is put off, or is discarded.
  #
  # The job answers +id+, +title+, +put_off+, +exit_unfinished+, +discarded+ and +parking+, and these questions:
  # - +awaited?+: its caller waits for it, and no queue has delivered it.
  # - +at_once?+: its queue would run it again in this thread, whatever the delay.
  # - +tested?+: its queue is one for tests.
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

    # For how many seconds a job waits that was called from its line. The job before it may be about to release.
    CALLED_WAIT = 0.5
    private_constant :Conflict, :CALLED_WAIT

    # @param places [Array<JobPlace>]
    def initialize(job, places)
      @job = job
      @places = places.group_by(&:name).map { |_, same| same.min_by(&:to) }
      @tested = JobTests.include?(job)
      # The job around it in this thread cannot go on before this one has ended.
      @around = @tested || job.at_once? ? running : {}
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

    def client = @tested ? JobTests.client : Portalock.client

    # Only the first place is waited for, so jobs neither deadlock nor keep a place idle.
    def attempt(first, &block)
      @first = first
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
        hold(others, locks.merge(place.name => lock), &block)
      rescue Conflict
        give_back(lock)
        raise
      end
    end

    # Errors of the job itself are raised, also those of its other locks.
    def within(place)
      entered = false
      Portalock.use(place.lock(client, @job, wait_for(place))) do |lock|
        entered = true
        yield lock
      end
    rescue Error => e
      entered || !(e.retryable? || e.is_a?(ConnectionError)) ? raise : raise(Conflict.new(place, e))
    end

    def wait_for(place) = place == @first && (place == called_for ? !@job.parking.rechecks? && CALLED_WAIT : true)

    def give_back(lock)
      lock.release_unused
    rescue Error
      nil # The job has not started, so a loss does no harm.
    end

    def start(locks)
      before = running
      Thread.current[:portalock_job_locks] = before.merge(locks)
      own = @places.map { |place| locks.fetch(place.name) }
      lock = own.one? ? own.first : JobLocks.new(own)
      @job.parking ? @job.parking.running(@places) { yield lock } : yield(lock)
    ensure
      Thread.current[:portalock_job_locks] = before
    end

    # Returns false if the job has to try again in this thread.
    def settled?(conflict)
      place, error = conflict.place, conflict.error # rubocop:disable Style/ParallelAssignment
      return @job.awaited? ? raise(error) : put_off(place, error) unless error.is_a?(Busy)
      return false if place.waits? && place != @first

      place.discards? || @tested ? settled_by_holders?(place, error) : put_off(place, error)
    end

    def settled_by_holders?(place, error)
      holders = @tested ? place.lasting_holders(client) : place.holders(client)
      return skip_period(place) if @tested && holders.any?(&:period_only)

      place.discards? && place.taken_by_others?(holders, @job) ? discard(error) : put_off(place, error)
    end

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

    def put_off(place, error)
      log_put_off(error)
      seconds = place.limit.delay * rand(1..1.25)
      if @job.parking&.park(place, error) || enqueue(seconds)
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
