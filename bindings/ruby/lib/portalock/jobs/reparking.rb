# frozen_string_literal: true

require_relative "parking_line"

module Portalock
  # The client middleware of a worker. It parks a job again that has come due, because no worker has renewed it or its
  # line was lost. Sidekiq would put it behind all others in its queue, and would lose it if the server is full.
  # An iterable or continuable job that a shutdown has interrupted takes the same way.
  # @api private
  class Reparking
    def call(_job_class, payload, _queue, _pool)
      return false if parked?(payload) && park(payload)

      # A retry of Active Job is a new job, so other middleware has to see it first, for example to encrypt it.
      parking = SidekiqExecution.current&.parking
      pushed = yield
      parking && parked_as_heir?(parking, pushed) ? false : pushed
    end

    private

    # Other middleware may have stopped the push.
    def parked_as_heir?(parking, payload) = payload.is_a?(Hash) && parking.bequeath(payload) && park(payload)

    # A retry has the fields of its line too, but has been in a queue since.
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
