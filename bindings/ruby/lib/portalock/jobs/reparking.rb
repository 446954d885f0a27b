# frozen_string_literal: true

require_relative "parking_line"

module Portalock
  # The client middleware of a worker, which keeps Sidekiq from enqueuing a parked job.
  #
  # A *parked* job waits in Sidekiq's schedule until its limit lets it run. Workers keep moving its time there forward,
  # so it comes due only if no worker has run for a while, or if the gem's keys were lost. Sidekiq would then put the
  # job behind all others in its queue, and would lose it if the server is full. So this middleware parks the job again.
  #
  # It also parks an iterable or continuable job that a shutdown has interrupted, so that the job keeps its position
  # among the waiting jobs.
  # @api private
  class Reparking
    def call(_job_class, payload, _queue, _pool)
      return false if parked?(payload) && park(payload)

      # Active Job resumes an interrupted job by pushing a new Sidekiq job. Yield before parking that job, because the
      # other client middleware has to see it, for example to encrypt it.
      parking = SidekiqExecution.current&.parking
      pushed = yield
      parking && parked_as_heir?(parking, pushed) ? false : pushed
    end

    private

    # Parks the payload if it continues the running job after a shutdown, and returns whether it did. The payload is not
    # a hash if other middleware has stopped the push.
    def parked_as_heir?(parking, payload) = payload.is_a?(Hash) && parking.bequeath(payload) && park(payload)

    # Returns whether this is the payload of a parked job. The retry of a job that was once parked has the field LINE
    # too, but it has been in a queue since, and so has +enqueued_at+.
    def parked?(payload) = payload[ParkingLine::LINE] && !payload.key?("enqueued_at") && !payload.key?("at")

    def park(payload)
      name, places = payload[ParkingLine::LINE]
      ParkingLine.new(name, places, payload["queue"].to_s).park(payload, payload[ParkingLine::TURN])
      true
    rescue StandardError => e
      Log.write(:warn, "a job that has come due cannot be parked again: #{e.class}: #{e.message}", :parking)
      false
    end
  end
end
