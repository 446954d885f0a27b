# frozen_string_literal: true

require "active_support"
require_relative "job_limit"

module Portalock
  # Limits the concurrency of jobs of Active Job. This file adds it to all job classes.
  #
  # @example
  #   class ImportJob < ApplicationJob
  #     portalock_limit to: 2, key: ->(account) { account }
  #   end
  module ActiveJobLimit
    extend ActiveSupport::Concern

    included { class_attribute :portalock_job_limit, instance_writer: false, instance_predicate: false }

    # The methods of a job class.
    module ClassMethods
      # Limits the jobs of this class and its subclasses. The options are those of {JobLimit#initialize}.
      def portalock_limit(**options)
        self.portalock_job_limit = JobLimit.new(**options)
        # The first place keeps the other callbacks from running for a job that does not run.
        around_perform :perform_within_portalock_limit, prepend: true
      end
    end

    # @return [Lock, nil] the lock or permit under which the job runs
    attr_reader :portalock

    private

    def perform_within_portalock_limit
      portalock_job_limit.run(self, arguments, method(:enqueue_after_portalock_conflict)) do |lock|
        @portalock = lock
        yield
      end
    end

    # Active Job has counted this execution already.
    def enqueue_after_portalock_conflict(seconds)
      self.executions -= 1
      enqueue(wait: seconds)
    ensure
      self.executions += 1
    end
  end
end

ActiveSupport.on_load(:active_job) { include Portalock::ActiveJobLimit }
