# frozen_string_literal: true

require_relative "parking_line"
require_relative "parking_watch"

module Portalock
  # The way of one job of Sidekiq through the lines of its places. It decides only the order: the locks keep the limit.
  # So a job goes on without its lines when they cannot be used.
  # @api private
  class Parking
    # The fields that a parked job gets: its number in all lines, and whether it has changed its line.
    TURN = "portalock_turn"
    MOVED = "portalock_moved"
    private_constant :TURN, :MOVED

    # @return [JobPlace, nil] the place whose line has called the job
    attr_reader :called_for

    def initialize(payload)
      @payload = payload
      @turn = payload[TURN]
      @called_for = nil
    end

    # Returns whether the job is parked, because others have waited longer for one of its places.
    def arrive(places)
      safely do
        @called_for = places.find { |place| line(place).arrive(@turn) } if @turn
        queued = places.select { |place| place.limit.on_conflict == :enqueue }
        !@called_for && queued.sort_by(&:to).any? { |place| store(place, behind_others: true) }
      end
    end

    # Returns whether the job is parked. If its server is away, only one that has waited in a line is.
    def park(place, error)
      return false unless error.is_a?(Busy) || @called_for

      moves = @called_for && @called_for != place
      safely { store(place, moved: moves) }.tap do
        # Otherwise jobs with two limits could push each other from one line to the other without end.
        moves && !@payload[MOVED] ? leave : quit
      end
    end

    # Leaves the line that has called the job, and passes the call on.
    def leave = quit(calls: true)

    # Yields for the job, and then calls the next one for each place. That comes before the release, so that the
    # {ParkingWatch} never sees a free place for which a call is still to come.
    def running(places)
      quit
      began = now
      yield
    ensure
      soon_free = places.select { |place| place.period - (now - (began || now)) <= ParkingWatch::SOON }
      soon_free.each { |place| safely { line(place).call(1) } }
    end

    private

    def line(place) = ParkingLine.new(place.name, place.to)

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

    def store(place, behind_others: false, moved: false)
      payload = @payload.except(TURN, "enqueued_at", "at").merge(moved ? { MOVED => true } : {})
      ahead = line(place).park(payload, @turn, place.limit.delay, behind_others:)
      # The place may have become free since the attempt.
      ParkingWatch.wake if ahead&.zero?
      !ahead.nil?
    end

    def quit(calls: false)
      place = @called_for or return

      @called_for = nil
      safely { line(place).leave(@turn) }
      safely { line(place).call(1) } if calls
    end

    def safely
      yield
    rescue StandardError => e
      Log.write(:warn, "parked jobs cannot be kept in their order: #{e.class}: #{e.message}", :parking)
      false
    end
  end
end
