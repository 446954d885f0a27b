# frozen_string_literal: true

require_relative "../relaying_mutex"

module Portalock
  # The jobs with limits that run in this worker, which a shutdown may interrupt. A *parked* job waits in Sidekiq's
  # schedule until its limit lets it run.
  # @api private
  module RunningJobs
    @mutex = RelayingMutex.new
    @parkings = []

    class << self
      def track(parking)
        @mutex.synchronize { @parkings << parking }
        yield
      ensure
        @mutex.synchronize { @parkings.delete(parking) }
      end

      # Stores each running job's position among the parked jobs, so that an interrupted job resumes before them. Stops
      # at the first failure, so that a server that is down does not delay the shutdown once for each job.
      def keep_turns = @mutex.synchronize { @parkings.dup }.all?(&:keep_turn)
    end
  end
end
