# frozen_string_literal: true

require "digest"
require "json"

module Portalock
  # Runs the Lua script in the folder +parking+ on Sidekiq's own Redis, and passes it every key that it touches. The
  # script keeps the parked jobs in order. A *parked* job waits in Sidekiq's schedule until its limit lets it run.
  # @api private
  module ParkingScript
    PARTS = %w[request agenda schedule queue line job_steps watch_steps backlog_steps].freeze
    TEXT = [*PARTS.map { |part| File.read("#{__dir__}/parking/#{part}.lua").gsub(/^ *--.*\n/, "") },
            "return {'done', steps[request.step]()}"].join.freeze
    HASH = Digest::SHA1.hexdigest(TEXT).freeze
    LINES = "portalock:parked:lines"
    QUEUES = "portalock:parked:queues"
    RECEIPTS = "portalock:receipts"
    private_constant :PARTS, :TEXT, :HASH

    class << self
      # @param queues [Array<String>] the Sidekiq queues in which the caller knows this lock name to have parked jobs.
      #   If the script reports more, they are appended to this array, and the step is repeated
      def run(step, name, queues, **request)
        loop do
          roles = roles(name, request[:jid])
          keys = roles.values + queues.flat_map { |queue| keys_of_queue(queue, name) }
          json = JSON.generate({ step:, name:, queues:, roles: roles.keys, enqueued_at:, **request.compact })
          outcome, reply = evaluate(keys, json)
          return reply if outcome == "done"

          queues.concat(reply.uniq.map { |queue| text(queue) })
        end
      end

      # Returns a reply as UTF-8. Redis clients tag replies with the encoding of the locale.
      def text(reply) = reply.dup.force_encoding(Encoding::UTF_8)

      private

      # Returns the script's keys by their roles. The keys without +parked+ in their names must keep those names:
      # workers with version 0.4.0 of the gem use them too, and may run beside this worker.
      def roles(name, jid)
        {
          schedule: "schedule", lines: LINES, queues: QUEUES, resting: "portalock:parked:resting",
          state: "portalock:parked:state:#{name}", kept_turn: "portalock:parked:turn:#{jid}",
          turns: "portalock:turn", receipts: RECEIPTS, called: "portalock:line:called:#{name}",
          old_lines: "portalock:lines", old_jobs: "portalock:line:jobs:#{name}",
          old_state: "portalock:line:state:#{name}"
        }
      end

      # The names of the queue and of the lock can both contain colons, so the last key has the length of the queue's
      # name to keep them apart.
      def keys_of_queue(queue, name)
        ["queue:#{queue}", "portalock:parked:index:#{queue}", "portalock:parked:ready:#{queue}",
         "portalock:parked:order:#{queue.bytesize}:#{queue}:#{name}"]
      end

      def evaluate(keys, json)
        ::Sidekiq.redis do |redis|
          send_script(redis, :evalsha, HASH, keys, json)
        rescue StandardError => e
          e.message.include?("NOSCRIPT") ? send_script(redis, :eval, TEXT, keys, json) : raise
        end
      end

      def send_script(redis, command, script, keys, json)
        return redis.public_send(command, script, keys, [json]) if major < 7

        redis.call(command, script, keys.size, *keys, json)
      end

      def major = ::Sidekiq::VERSION.to_i

      def enqueued_at = (major < 8 ? Time.now.to_f : (Time.now.to_f * 1000).to_i).to_s
    end
  end
end
