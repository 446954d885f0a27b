# frozen_string_literal: true

require_relative "parking_line"

module Portalock
  # The client middleware of a worker. It parks a job again that has come due, because no worker has renewed it or its
  # line was lost. Sidekiq would put it behind all others in its queue, and would lose it if the server is full.
  # An iterable job that was interrupted takes the same way.
  # @api private
  class Reparking
    def call(_job_class, payload, _queue, _pool)
      parked?(payload) && park(payload) ? false : yield
    end

    private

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
