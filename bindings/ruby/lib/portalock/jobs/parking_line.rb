# frozen_string_literal: true

require "securerandom"
require_relative "parking_script"

module Portalock
  # The Sidekiq jobs that are parked for the places of one name. The Lua files in +parking+ have the rules.
  # @api private
  class ParkingLine
    # The fields that a parked job gets: its number in all lines, its line, and since when it waits.
    TURN = "portalock_turn"
    LINE = "portalock_line"
    SINCE = "portalock_since"
    # In seconds. Less than any client waits before it repeats a request.
    QUICK = 0.1
    private_constant :QUICK

    # Claims lines that have to be looked at.
    # @return [Array] the lines to review, the resting ones to check, and the seconds until the next review, if any
    def self.due
      lines, resting, wait = ParkingScript.run("due", "", [])
      resting = resting.map { |entry| ParkingScript.text(entry).partition(" ") }
      lines = lines.map { |name| new(ParkingScript.text(name)) }
      [lines, resting.map { |to, _, name| new(name, to.to_i) }, wait && (wait / 1000.0)]
    end

    attr_reader :name, :places

    # @param queue [String, nil] the queue of the job that the calls are about
    def initialize(name, places = nil, queue = nil)
      @name = name
      @places = places
      @queue = queue
      @queues = [*queue]
    end

    # @return [Array(Integer, String, Boolean)] the job's turn, whether it is "called", "rechecked", "behind" or
    #   "first", and whether it was running when its worker shut down
    def arrive(turn, jid) = run("arrive", turn, jid:).then { |drawn, standing, ran| [drawn.to_i, standing, ran == 1] }

    # @return [String] where a job with an earlier turn is: "parked", "called" into this queue, or ""
    def older(turn) = run("older", turn)

    # @return [Hash] the payload as this line stores it, but without a turn
    def as_parked(payload)
      fields = { "queue" => @queue, LINE => [name, places], SINCE => waits_since(payload) }
      payload.except(TURN, "enqueued_at", "at").merge(fields)
    end

    # @return [Boolean] whether the line has to be looked at now
    def park(payload, turn)
      payload = as_parked(payload)
      request = { payload: ::Sidekiq.dump_json(payload), since: payload[SINCE].to_s }
      with_receipt { |receipt| until_answered { run("park", turn, receipt:, **request) } } == 1
    end

    # @return [Boolean] whether this line had called the job with this turn
    def leave(turn) = run("leave", turn) == 1

    # Calls the next job.
    def call = run("call")

    # Has the line reviewed in so many seconds at the latest.
    # @return [Boolean] whether the line exists
    def look_in(seconds) = run("look", after: (seconds * 1000).ceil) == 1

    # Lets a job that has no turn in its payload get this one again.
    def keep_turn(turn, jid) = run("keep_turn", turn, jid:)

    # Keeps the place for a job that Sidekiq has put back into its queue.
    def interrupt(turn, jid) = run("interrupt", turn, jid:)

    # Renews the jobs, and forgets calls that have come to nothing.
    # @return [Array] the queues with stuck calls, then the number of places and the version if a job could be called.
    #   It is empty if the line has ended
    def review(uptime) = run("review", uptime: (uptime * 1000).round)

    # Calls jobs for the free places, unless the line has changed since the {#review} with this +version+.
    # @param first_end [Float, nil] the seconds until a period ends
    # @param rests [Boolean] whether only periods have the places
    def settle(version, free:, first_end: nil, rests: false)
      run("settle", version:, free:, first_end: first_end && (first_end * 1000).ceil, rests:)
    end

    # Has a resting line reviewed.
    def wake = run("wake")

    def run(step, turn = nil, **request)
      ParkingScript.run(step, name, @queues, places:, queue: @queue, turn: turn&.to_s, **request)
    end

    private

    # In milliseconds. The time before a retry was no wait for a place.
    def waits_since(payload)
      since = payload[SINCE]
      return since if since && since >= milliseconds(payload["retried_at"] || payload["failed_at"] || 0)

      milliseconds(payload["enqueued_at"] || Time.now.to_f)
    end

    # Sidekiq 8 writes milliseconds, and earlier versions write seconds.
    def milliseconds(time) = time.to_f > 1e11 ? time.to_i : (time.to_f * 1000).to_i

    # The receipt keeps a repeated request from parking the job twice. After a quick answer no copy is still on its way.
    def with_receipt
      receipt = SecureRandom.hex(8)
      began = Process.clock_gettime(Process::CLOCK_MONOTONIC)
      yield(receipt).tap { drop(receipt) if Process.clock_gettime(Process::CLOCK_MONOTONIC) - began < QUICK }
    end

    def drop(receipt)
      ::Sidekiq.redis { |redis| redis.zrem(ParkingScript::RECEIPTS, receipt) }
    rescue StandardError
      nil # The job is parked, and the receipt expires.
    end

    # Without an answer the job may be parked, so it must neither run nor be enqueued again.
    def until_answered
      yield
    rescue StandardError => e
      raise if e.class.ancestors.none? { |kind| kind.name&.end_with?("ConnectionError") }

      Log.write(:warn, "the queue does not answer, and the job waits in its thread: #{e.class}: #{e.message}", :kept)
      sleep 1
      retry
    end
  end
end
