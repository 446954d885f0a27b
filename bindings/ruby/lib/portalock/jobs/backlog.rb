# frozen_string_literal: true

require_relative "job_key"
require_relative "parking_script"

module Portalock
  # The size and age of the parked Sidekiq jobs of a queue, or of one +key+ of a limit. A *parked* job waits in
  # Sidekiq's schedule until its limit lets it run. So +Sidekiq::Queue+ does not count it. Reading a backlog needs only
  # Sidekiq's Redis, and the cost does not depend on the number of jobs.
  class Backlog
    # @return [Integer] the number of parked jobs. A job that was deleted from Sidekiq's schedule can still count for
    #   five minutes, until a worker next goes through the parked jobs
    attr_reader :size
    # @return [Float] the seconds since the oldest job was enqueued, or 0
    attr_reader :latency

    class << self
      # @return [Backlog]
      def of_queue(queue) = ask("queue_backlog", "", [queue.to_s], queue: queue.to_s)

      # @param group [Class, String] the job class, or the +group+ of its limit
      # @param key [Object] what the limit's +key+ returns
      # @return [Backlog]
      def of_key(group, key = nil) = of_line(JobKey.lock_name(group, key))

      # @return [Hash{String => Backlog}] all queues with parked jobs
      def by_queue = all(::Sidekiq.redis { |redis| redis.smembers(ParkingScript::QUEUES) }) { of_queue(_1) }

      # Takes two round trips for each key.
      # @return [Hash{String => Backlog}] all keys with parked jobs, by the names of their locks
      def by_key = all(::Sidekiq.redis { |redis| redis.zrange(ParkingScript::LINES, 0, -1) }) { of_line(_1) }

      private

      def of_line(name) = ask("line_backlog", name, [])

      def all(names)
        names = names.map { |name| ParkingScript.text(name) }
        names.to_h { |name| [name, yield(name)] }.select { |_, backlog| backlog.size.positive? }
      end

      def ask(step, name, queues, **request)
        loop do
          size, milliseconds = ParkingScript.run(step, name, queues, **request)
          return new(size, milliseconds / 1000.0) if size
        end
      end
    end

    # @api private
    def initialize(size, latency)
      @size = size
      @latency = latency
    end
  end
end
