# frozen_string_literal: true

require "securerandom"
require_relative "parking_script"

module Portalock
  # One line of parked Sidekiq jobs. The rules are in the Lua files of the folder +parking+.
  #
  # {JobLimit} and {Parking} define the terms.
  # @api private
  class ParkingLine
    # The payload fields of a parked job: its sequence number, which is unique across all lines; its line's name and
    # number of places; and the time since which it waits.
    TURN = "portalock_turn"
    LINE = "portalock_line"
    SINCE = "portalock_since"
    # If Sidekiq's Redis answers a request within this many seconds, no earlier copy of the request has timed out and is
    # still on its way, because Redis clients wait longer than this for a reply.
    QUICK = 0.1
    private_constant :QUICK

    # Takes a batch of the lines whose next review or check is due, so that other workers leave them alone for a while.
    # A line is *resting* while periods occupy all its places, and no job runs in them.
    # @return [Array] the lines to review, the resting lines whose periods have to be checked, and the seconds until the
    #   next review, if one is planned
    def self.due
      lines, resting, wait = ParkingScript.run("due", "", [])
      resting = resting.map { |entry| ParkingScript.text(entry).partition(" ") }
      lines = lines.map { |name| new(ParkingScript.text(name)) }
      [lines, resting.map { |to, _, name| new(name, to.to_i) }, wait && (wait / 1000.0)]
    end

    attr_reader :name, :places

    # @param queue [String, nil] the Sidekiq queue of the job for which this object is used, if there is such a job
    def initialize(name, places = nil, queue = nil)
      @name = name
      @places = places
      @queue = queue
      @queues = [*queue]
    end

    # Registers a job that a worker has fetched. +steps.arrive+ in job_steps.lua explains the four strings.
    # @return [Array(Integer, String, Boolean)] the job's turn; "called", "rechecked", "behind" or "first"; and whether
    #   the job was running when its worker shut down
    def arrive(turn, jid) = run("arrive", turn, jid:).then { |drawn, standing, ran| [drawn.to_i, standing, ran == 1] }

    # @return [String] "parked" if a job with an earlier turn is parked in this line, "called" if such a job was called
    #   into the same Sidekiq queue, or else "". Parked jobs of a *stuck* queue, in which a called job has failed to
    #   start in time, do not count
    def older(turn) = run("older", turn)

    # @return [Hash] the payload with the fields of a job that is parked in this line, except for its turn
    def as_parked(payload)
      fields = { "queue" => @queue, LINE => [name, places], SINCE => waits_since(payload) }
      payload.except(TURN, "enqueued_at", "at").merge(fields)
    end

    # Parks the job.
    # @return [Boolean] whether the line has to be reviewed at once, because a place may be free for the job
    def park(payload, turn)
      payload = as_parked(payload)
      request = { payload: ::Sidekiq.dump_json(payload), since: payload[SINCE].to_s }
      with_receipt { |receipt| until_answered { run("park", turn, receipt:, **request) } } == 1
    end

    # Tells the line to stop waiting for the job with this turn to start.
    # @return [Boolean] whether this line had called that job
    def leave(turn) = run("leave", turn) == 1

    # Chooses the next parked job to run, and moves it towards the front of its Sidekiq queue. Calls no job if the line
    # already expects one called job to start for each place.
    def call = run("call")

    # Plans a review of this line in this many seconds at the latest.
    # @return [Boolean] whether the line exists
    def look_in(seconds) = run("look", after: (seconds * 1000).ceil) == 1

    # Stores the turn under the job's id. If the job arrives again without a turn in its payload, it gets the stored
    # one.
    def keep_turn(turn, jid) = run("keep_turn", turn, jid:)

    # Records that Sidekiq has put an interrupted job back into its queue, so that no parked job overtakes it.
    def interrupt(turn, jid) = run("interrupt", turn, jid:)

    # Begins a review: moves the jobs' times in Sidekiq's schedule forward before they come due, and stops waiting for
    # called jobs that were lost with their workers.
    # @return [Array] the names of the queues in which called jobs do not start. If another job could be called, the
    #   number of places and the line's *version*, a counter of its changes, follow. The array is empty if the line has
    #   no jobs left
    def review(uptime) = run("review", uptime: (uptime * 1000).round)

    # Calls parked jobs for the +free+ places, unless the line has changed since {#review} returned this +version+.
    # @param first_end [Float, nil] the seconds until the first period of +hold_at_least+ ends in one of the places
    # @param rests [Boolean] whether periods occupy all places, and no job runs in them
    def settle(version, free:, first_end: nil, rests: false)
      run("settle", version:, free:, first_end: first_end && (first_end * 1000).ceil, rests:)
    end

    # Plans a review at once for a line whose places were all occupied by periods, because an operator may have ended
    # one of the periods.
    def wake = run("wake")

    def run(step, turn = nil, **request)
      ParkingScript.run(step, name, @queues, places:, queue: @queue, turn: turn&.to_s, **request)
    end

    private

    # Returns since when the job waits for a place, as a Unix time in milliseconds. A retried job starts to count anew,
    # because it did not wait for a place before its retry.
    def waits_since(payload)
      since = payload[SINCE]
      return since if since && since >= milliseconds(payload["retried_at"] || payload["failed_at"] || 0)

      milliseconds(payload["enqueued_at"] || Time.now.to_f)
    end

    # Sidekiq 8 writes milliseconds, and earlier versions write seconds.
    def milliseconds(time) = time.to_f > 1e11 ? time.to_i : (time.to_f * 1000).to_i

    # Yields a random id, the *receipt*, by which the server recognizes a repeated request and does not park the job
    # twice. After a quick reply no repetition can be on its way, so the receipt is deleted at once.
    def with_receipt
      receipt = SecureRandom.hex(8)
      began = Process.clock_gettime(Process::CLOCK_MONOTONIC)
      yield(receipt).tap { drop(receipt) if Process.clock_gettime(Process::CLOCK_MONOTONIC) - began < QUICK }
    end

    def drop(receipt)
      ::Sidekiq.redis { |redis| redis.zrem(ParkingScript::RECEIPTS, receipt) }
    rescue StandardError
      nil # The job is parked anyway, and the server lets the receipt expire.
    end

    # Repeats the block until Sidekiq's Redis answers. A request without a reply may have parked the job, so until then
    # the job must neither run nor be enqueued again.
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
