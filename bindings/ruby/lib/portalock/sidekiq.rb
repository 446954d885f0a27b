# frozen_string_literal: true

require "sidekiq"
require_relative "job_limit"

module Portalock
  # Limits the concurrency of plain jobs of Sidekiq. This file adds it to all job classes, and adds the middleware to
  # the server.
  #
  # @example
  #   class ImportJob
  #     include Sidekiq::Job
  #     portalock_limit to: 2, key: ->(account_id) { account_id }
  #   end
  module SidekiqLimit
    # What a job with a limit has.
    module Job
      # @return [Lock, nil] the lock or permit under which the job runs
      attr_accessor :portalock
    end

    # Limits the jobs of this class and its subclasses. The options are those of {JobLimit#initialize}.
    def portalock_limit(**options)
      limit = JobLimit.new(**options)
      include Job
      # Not in sidekiq_options, because these are stored with each job, and a key is a proc.
      define_method(:portalock_job_limit) { limit }
    end
  end

  # The server middleware that applies the limits of {SidekiqLimit}.
  class SidekiqMiddleware
    def call(job, payload, _queue)
      return yield unless job.is_a?(SidekiqLimit::Job)

      # The payload keeps its id and its count of retries.
      enqueue = ->(seconds) { ::Sidekiq::Client.push(payload.merge("at" => Time.now.to_f + seconds)) }
      job.portalock_job_limit.run(job, payload["args"], enqueue) do |lock|
        job.portalock = lock
        yield
      end
    end
  end
end

Sidekiq::Worker::ClassMethods.include(Portalock::SidekiqLimit)
Sidekiq.configure_server { |config| config.server_middleware { |chain| chain.add(Portalock::SidekiqMiddleware) } }
