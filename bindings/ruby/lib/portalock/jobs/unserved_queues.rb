# frozen_string_literal: true

require_relative "../relaying_mutex"

module Portalock
  # Warns of parked jobs whose queue no worker serves. A *parked* job waits in Sidekiq's schedule until its limit lets
  # it run. So it does not show in the queue's length, and nobody would notice it otherwise.
  # @api private
  module UnservedQueues
    # The seconds between two checks of one queue.
    CHECK_EVERY = 60
    private_constant :CHECK_EVERY

    @mutex = RelayingMutex.new
    @checked_at = {}

    class << self
      # @param queue [String] a queue in which a formerly parked job has waited too long to be fetched
      def check(queue)
        return if !due?(queue) || served?(queue)

        line = "parked jobs wait for the queue #{queue.inspect}, which no worker serves. " \
               "To run them, start Sidekiq with -q #{queue.inspect}"
        Log.write(:warn, line, line)
      end

      private

      def due?(queue)
        now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
        @mutex.synchronize do
          @checked_at.delete_if { |_, at| now - at > CHECK_EVERY }
          @checked_at[queue] = now unless @checked_at.key?(queue)
        end
      end

      def served?(queue)
        require "sidekiq/api"
        ::Sidekiq::ProcessSet.new(false).any? { |process| (process["queues"] || process.queues).include?(queue) }
      end
    end
  end
end
