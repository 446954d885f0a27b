# frozen_string_literal: true

require "sidekiq"
require_relative "jobs/backlog"
require_relative "jobs/chain_exit"
require_relative "jobs/job_run"
require_relative "jobs/key_check"
require_relative "jobs/parking"
require_relative "jobs/reparking"

module Portalock
  # The class methods that this file adds to all job classes of Sidekiq. This module must have no constants, because
  # they would hide the application's own inside <tt>class << self</tt>.
  module SidekiqClassMethods
    # Adds a limit for the jobs of this class and its subclasses. The options are those of {JobLimit#initialize}.
    def portalock_limit(**options)
      limit = JobLimit.new(**options)
      own = (@portalock_own_limits ||= [])
      before = self < SidekiqLimit::Job ? allocate.portalock_job_limits : []
      limits = JobLimit.add(limit, before - own, own, self)
      remove_method(:portalock_job_limits) if own.any?
      own << limit
      include SidekiqLimit::Job
      extend SidekiqLimit::Making
      # The limits cannot go into sidekiq_options: Sidekiq stores those as JSON with each job, and a key may be a proc.
      define_method(:portalock_job_limits) { limits }
    end
  end

  # Limits the concurrency of plain jobs of Sidekiq. This file adds {SidekiqClassMethods#portalock_limit} to all job
  # classes, and adds the middleware to the server.
  #
  # A job that its limit does not let run yet is usually *put off*: parked or enqueued again, to run later. A *parked*
  # job waits in Sidekiq's schedule until its limit lets it run.
  #
  # @example
  #   class ImportJob
  #     include Sidekiq::Job
  #     portalock_limit to: 2, key: ->(account_id) { account_id }
  #   end
  module SidekiqLimit
    include SidekiqClassMethods

    # The instance methods of a job class that has a limit.
    module Job
      # @return [Lock, JobLocks, nil] the lock that the job holds for its limit while it runs; with several locks, one
      #   object for all of them
      attr_accessor :portalock

      # Yields under the limits of the job, unless it is put off or discarded.
      # @api private
      def within_portalock_limits(execution, arguments)
        places = JobLimit.places(portalock_job_limits, self, arguments)
        @portalock_key_check = (KeyCheck.new(self, arguments, places) unless execution.awaited?)
        result = nil
        JobRun.new(execution, places).run do |lock|
          self.portalock = lock
          result = yield
        end
        result
      end
    end

    # Wraps +perform+ to apply the limits where {SidekiqMiddleware} does not run: in +perform_inline+, in Sidekiq's test
    # modes, and when a test calls +perform+ directly. In a worker, it checks that later middleware has not changed the
    # arguments from which the limit's key was computed (see {KeyCheck}). Only +perform+ sees the arguments after all
    # middleware.
    # @api private
    module Inline
      ruby2_keywords def perform(*arguments)
        @portalock_key_check&.verify(arguments)
        @portalock_key_check = nil
        return super if portalock || !(jid || JobTests.sidekiq? || JobTests.named?)

        begin
          within_portalock_limits(SidekiqExecution.new(self, arguments:), arguments) { super }
        ensure
          self.portalock = nil
        end
      end
    end

    # Extends each new job object with {Inline}. Prepending {Inline} to the class would keep RSpec from stubbing
    # +perform+.
    # @api private
    module Making
      def new(...) = super(...).extend(Inline)
    end
  end

  # Adapts a Sidekiq job to the methods that {JobRun} needs. It has the payload if a queue has delivered the job, and
  # otherwise only the arguments.
  # @api private
  class SidekiqExecution
    # @return [SidekiqExecution, nil] the execution that is running in this thread
    def self.current = Thread.current[:portalock_sidekiq]

    # @return [SidekiqExecution, nil] the execution of this thread, if it wraps the job of Active Job with this id
    def self.wrapping(job_id) = (current if current&.wraps?(job_id))

    def initialize(job, payload: nil, queue: nil, arguments: nil)
      @job = job
      @payload = payload
      @queue = queue
      @arguments = arguments
      @delivery = Delivery.of(job)&.claim
      # A job that is put off is stored as it was fetched, as Sidekiq stores its retries. Middleware may have decrypted
      # the arguments since, and will decrypt them again at the next fetch.
      @fetched = @delivery&.payload || payload
    end

    def id = (@id ||= @job.jid || SecureRandom.hex(12))

    def title = @job.class.name

    def parking = (@parking ||= Parking.new(@fetched, queue, @payload) if @payload && !tested?)

    def awaited? = !@payload

    def at_once? = JobTests.sidekiq_inline?

    def tested? = JobTests.sidekiq?

    def started_before? = parking&.started_before?

    def interrupted?(error) = Parking.interruption?(error)

    # Returns whether the job will have the same id when it is resumed. Only a job from a queue will, and only such a
    # job has an +enqueued_at+. If a shutdown interrupts a job of +perform_inline+, Sidekiq resumes the outer job that
    # has called it, and that call then makes a job with a new id. The live payload would not do: it loses that
    # field when {Parking} prepares the return of an interrupted iterable job.
    def keeps_id? = @fetched&.key?("enqueued_at")

    def wraps?(job_id) = @payload["args"].first.then { |data| data.is_a?(Hash) && data["job_id"] == job_id }

    # Enqueues the job again, due in this many seconds. A job that has a payload keeps its id and its count of retries.
    def put_off(seconds)
      return @job.class.perform_in(seconds, *@arguments) unless @payload

      payload = @fetched.merge("queue" => queue)
      due = Time.now.to_f + seconds
      return ::Sidekiq::Client.push(payload.merge("at" => due)) if tested?

      # Write straight to the schedule, as Sidekiq does for a retry, so that client middleware runs only when the job is
      # due. If that middleware ran now, it would take the job for a new one that the running job has enqueued. For
      # example, it would add the job to its Sidekiq batch a second time.
      ::Sidekiq.redis { |redis| redis.zadd("schedule", due.to_s, ::Sidekiq.dump_json(payload)) }
      true
    end

    def exit_unfinished = @delivery&.postpone

    # Does nothing, because Sidekiq has no callback for a discarded job.
    def discarded(_error) = nil

    private

    # Prefers the queue from which the job was fetched. The payload's "queue" field is optional, and is stale after an
    # operator has moved the job to another queue.
    def queue = ParkingScript.text((@queue || @payload["queue"] || "default").to_s)
  end

  # The server middleware that applies the limits of {SidekiqLimit}. It also gives the limits of Active Job access to
  # the Sidekiq job, so that they can park it: keep it in Sidekiq's schedule until it may run.
  class SidekiqMiddleware
    def call(job, payload, queue, &block)
      before = SidekiqExecution.current
      Thread.current[:portalock_sidekiq] = execution = SidekiqExecution.new(job, payload:, queue:)
      return job.within_portalock_limits(execution, payload["args"], &block) if job.is_a?(SidekiqLimit::Job)

      # If the job was parked under a limit that has since been removed, let the next parked job start now. It need not
      # wait for this job to end.
      execution.parking&.leave_former_line if payload[ParkingLine::LINE] && !wraps_limits?(payload)
      yield
    ensure
      Thread.current[:portalock_sidekiq] = before
      execution&.parking&.leave_former_line
    end

    private

    def wraps_limits?(payload)
      Object.const_get(payload["wrapped"] || payload.dig("args", 0, "job_class")).portalock_job_limits.any?
    rescue NameError, TypeError
      false
    end
  end
end

Sidekiq::Worker::ClassMethods.include(Portalock::SidekiqClassMethods)
Sidekiq.configure_server do |config|
  config.server_middleware { |chain| chain.add(Portalock::SidekiqMiddleware) }
  config.client_middleware { |chain| chain.prepend(Portalock::Reparking) }
  config.on(:startup) do
    Portalock::ChainExit.install(config)
    # A parked job whose class no longer exists fails before any middleware runs. Only an error handler can then let the
    # next parked job start.
    config.error_handlers << lambda do |_error, context, _config = nil|
      context[:job].then { |job| Portalock::Parking.abandon(job, job["queue"]) if job.is_a?(Hash) }
    end
    Portalock::ServerCheck.start(config)
    Portalock::ParkingWatch.start
  end
  config.on(:shutdown) do
    Portalock::ParkingWatch.stop
    Portalock::RunningJobs.keep_turns
  end
end
