# frozen_string_literal: true

require "active_support"
require_relative "jobs/delivered_data"
require_relative "jobs/job_records"
require_relative "jobs/job_run"
require_relative "sidekiq" if defined?(Sidekiq::Worker)

module Portalock
  # Limits the concurrency of jobs of Active Job. This file adds this module to all job classes.
  #
  # A job that its limit does not let run yet is usually *put off*: parked or enqueued again, to run later. Only jobs on
  # Sidekiq are parked. A *parked* job waits in Sidekiq's schedule until its limit lets it run.
  #
  # Outside Sidekiq, the class attribute +portalock_keep_data+ says what the queue stores for a job that is put off.
  # With true, the job goes back as it was delivered. That stores in clear whatever an adapter or wrapper has decrypted,
  # so such a class needs false. With false, the job is serialized anew. With nil, the default, the gem guesses.
  #
  # @example
  #   class ImportJob < ApplicationJob
  #     portalock_limit to: 2, key: ->(account) { account }
  #   end
  module ActiveJobLimit
    extend ActiveSupport::Concern

    included do
      class_attribute :portalock_job_limits, instance_writer: false, instance_predicate: false, default: []
      class_attribute :portalock_keep_data, instance_accessor: false, instance_predicate: false
    end

    # The methods of a job class.
    module ClassMethods
      # Adds a limit for the jobs of this class and its subclasses. The options are those of {JobLimit#initialize}.
      def portalock_limit(**options)
        limit = JobLimit.new(**options)
        own = (@portalock_own_limits ||= [])
        self.portalock_job_limits = JobLimit.add(limit, portalock_job_limits - own, own, self)
        own << limit
        # Prepending makes this the outermost callback, so the others do not run for a job that is put off or discarded.
        around_perform :perform_within_portalock_limit, prepend: true
      end

      # Lets a job with limits remember the data that its queue has delivered.
      # @api private
      def deserialize(job_data)
        delivered = DeliveredData.copy(job_data, self)
        job = super
        is_limited = job.is_a?(ActiveJobLimit) && job.portalock_job_limits.any?
        job.instance_variable_set(:@portalock_delivered, delivered) if is_limited
        job
      end
    end

    # Lets programs refer to ActiveJobLimit::AsDelivered. A real constant in this module would hide the application's
    # constant of that name in every job class.
    # @api private
    def self.const_missing(name) = name == :AsDelivered ? ActiveJobExecution::AsDelivered : super

    # @return [Lock, JobLocks, nil] the lock that the job holds for its limit while it runs; with several locks, one
    #   object for all of them
    attr_reader :portalock

    # Lets a retry after an error keep the job's position among the parked jobs. +retry_on+ and ActiveJob::Continuation
    # call this method while they handle an error. A job that calls it without an error wants to let other jobs run, and
    # would starve them if it kept its position.
    # @api private
    ruby2_keywords def retry_job(*arguments)
      error = $! # rubocop:disable Style/SpecialGlobalVars
      @portalock_execution&.retrying(error, arguments.first) if error
      super
    end

    private

    # Remembers the records among the arguments, to reload them once the job has its lock. Active Job calls this only
    # for jobs from a queue, so the records of +perform_now+ stay as its caller has passed them.
    def deserialize_arguments(serialized)
      return super if portalock_job_limits.empty? || !portalock_job_limits.all?(&:reload?)

      super.tap { |made| @portalock_records = JobRecords.new(self.class, serialized, made) }
    end

    def perform_within_portalock_limit(&work)
      @portalock_execution = ActiveJobExecution.new(self, @portalock_delivered)
      places = JobLimit.places(portalock_job_limits, self, arguments)
      JobRun.new(@portalock_execution, places).run do |lock|
        @portalock = lock
        # Reload the records among the arguments only under a limit of 1. Under a higher limit, other jobs may write to
        # them at any time, so a reload would not keep them up to date.
        @portalock_records&.reload(arguments) if places.any? { |place| place.to == 1 }
        @portalock_execution.under_lock(&work)
      end
    end
  end

  # Adapts a job of Active Job to the methods that {JobRun} needs.
  # @api private
  class ActiveJobExecution
    include Opaque

    # Extends the object of a job that is put off, and so wraps the application's own +serialize+, even a prepended one.
    # From inside that method, the delivered tenant would be overwritten, or the arguments encrypted a second time.
    module AsDelivered
      def serialize = @portalock_execution.data_to_store { super }
    end

    # @param delivered [DeliveredData, nil] nil if no queue has delivered the job
    def initialize(job, delivered)
      @job = job
      @delivered = delivered
      @returning = false
      # On Sidekiq, the job is put off as the Sidekiq job that wraps it. Enqueuing it anew through Active Job would
      # reset Sidekiq's count of retries.
      @sidekiq = SidekiqExecution.wrapping(job.job_id) if defined?(SidekiqExecution)
      @interrupted = false
      @under_lock = false
    end

    def id = @job.job_id

    def title = @job.class.name

    def parking = @sidekiq&.parking

    def awaited? = @job.enqueued_at.nil? || adapter?("Inline")

    def at_once?
      return @job.queue_adapter.perform_enqueued_at_jobs if adapter?("Test")

      adapter?("Inline") || (adapter?("Sidekiq") && JobTests.sidekiq_inline?)
    end

    def tested? = adapter?("Test") || (adapter?("Sidekiq") && JobTests.sidekiq?)

    def started_before? = (!awaited? && @job.executions > 1) || @sidekiq&.started_before?

    # Returns whether the job was interrupted and will be resumed, by ActiveJob::Continuation or by Sidekiq. The error
    # is checked even if no Sidekiq job wraps this job directly: a shutdown of Sidekiq also interrupts a job that
    # another job runs with +perform_now+.
    def interrupted?(error) = @interrupted || (defined?(Parking) && Parking.interruption?(error))

    def keeps_id? = @interrupted || @sidekiq&.keeps_id?

    # Yields to run the job's callbacks and +perform+, and records meanwhile that the job holds its lock.
    def under_lock
      @under_lock = true
      yield
    ensure
      @under_lock = false
    end

    # Records that Active Job enqueues the job again after this error, and decides whether the retry keeps the job's
    # position among the parked jobs. A retry by +retry_on+ keeps it, because that retry comes after the release of the
    # job's lock, when the next parked job has been chosen. A job that retries itself under its lock goes to the back:
    # with its old position it would be chosen next again, and starve the other jobs. Only a job that resumes through
    # ActiveJob::Continuation keeps its position under the lock too.
    def retrying(error, options)
      @returning = false # The delivered data lacks the count of this error.
      @interrupted = defined?(::ActiveJob::Continuation) && error.is_a?(::ActiveJob::Continuation::Interrupt)
      return if @under_lock && !@interrupted && !resumes_with?(options)

      parking&.expect_heir(at_once: @interrupted && @job.queue_adapter.stopping?)
    end

    def put_off(seconds) = @sidekiq ? @sidekiq.put_off(seconds) : enqueue(seconds)

    # @yieldreturn [Hash] the result of the job's own +serialize+
    def data_to_store(&serialize) = @returning ? @delivered.to_store(@job, &serialize) : yield

    def exit_unfinished = @sidekiq&.exit_unfinished

    # Runs the job's +after_discard+ callbacks, which Rails has from 7.1 on.
    def discarded(error)
      @job.send(:run_after_discard_procs, error) if @job.respond_to?(:run_after_discard_procs, true)
    end

    private

    # Returns whether +retry_job+ was called to resume an ActiveJob::Continuation. Rails resumes such a job after an
    # interruption, and also after any other error if the job has made progress. In that second case only the options
    # show that the job resumes: Rails passes the job's +resume_options+, while the job still holds its lock.
    def resumes_with?(options) = @job.respond_to?(:resume_options) && @job.resume_options == options

    # Compares the name of the adapter's class, because a reference to the constant would load the adapter's gem.
    def adapter?(name) = "ActiveJob::QueueAdapters::#{name}Adapter".eql?(@job.queue_adapter.class.name)

    # Active Job has counted this execution already. The job has not run, so it is enqueued with the earlier count.
    #
    # After a success +@returning+ stays set, because Rails may serialize the job only at the commit of a transaction.
    # After a failure the job runs in this thread, and is then serialized as any other.
    def enqueue(seconds)
      @job.executions -= 1
      @returning = !@delivered.nil?
      @job.extend(AsDelivered) if @returning
      enqueued = @job.enqueue(wait: seconds)
    ensure
      @job.executions += 1
      @returning = false unless enqueued
    end
  end
end

ActiveSupport.on_load(:active_job) { include Portalock::ActiveJobLimit }
