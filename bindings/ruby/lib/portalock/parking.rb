# frozen_string_literal: true

require_relative "parking_line"
require_relative "parking_watch"

module Portalock
  # The way of one job of Sidekiq through the lines of its places. It decides only the order: the locks keep the limit.
  # So a job goes on without its lines when they cannot be used.
  # @api private
  class Parking
    # The fields that a parked job gets: its number in all lines, its line, and whether it has changed that.
    TURN = "portalock_turn"
    LINE = "portalock_line"
    MOVED = "portalock_moved"
    # For how many seconds a job with several limits waits for an older one that has been called too.
    PATIENCE = 0.3
    private_constant :TURN, :LINE, :MOVED, :PATIENCE

    # @return [JobPlace, nil] the place whose line has called the job
    attr_reader :called_for

    def initialize(payload)
      @payload = payload
      @turn = payload[TURN]
      @called_for = nil
      @arrived = false
    end

    # Returns whether the job is parked, because others have waited longer for one of its places.
    def arrive(places)
      @arrived = true
      safely do
        @called_for = caller_among(places)
        queued = places.select { |place| place.limit.on_conflict == :enqueue }
        next places.size > 1 && give_way(queued) if @called_for

        queued.sort_by(&:to).any? { |place| store(place, behind_others: true) }
      end
    end

    # Returns whether the job is parked. If its server is away, only one that has waited in a line is.
    def park(place, error) = error.is_a?(Busy) || @called_for ? enter(place) : false

    # Leaves the line that has called the job, and passes the call on.
    def leave = quit(calls: true)

    # Passes the call on if the job has ended before it came to its limits, for example because its record is gone.
    def finish
      return if @arrived || !@payload[LINE]

      line = ParkingLine.new(*@payload[LINE])
      safely { line.call(1) if line.leave(@turn) }
    end

    # Yields for the job, and then calls the next one for each place. That comes before the release, so that the
    # {ParkingWatch} never sees a free place for which a call is still to come.
    def running(places)
      quit
      # The next job may be a reader too.
      places.select(&:shared?).each { |place| safely { line(place).call(1) } }
      began = now
      yield
    ensure
      soon_free = places.select { |place| place.period - (now - (began || now)) <= ParkingWatch::SOON }
      soon_free.each { |place| safely { line(place).call(1) } }
    end

    private

    def line(place) = ParkingLine.new(place.name, place.to)

    def caller_among(places) = @turn && places.find { |place| line(place).arrive(@turn) }

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

    # An older job with the same limits can be in another line, or be called at the same time. Returns whether this
    # one is parked again, so as not to overtake it.
    def give_way(places)
      deadline = now + PATIENCE
      loop do
        # Twice, because the other job can change its line between two looks.
        older = (places * 2).to_h { |place| [line(place).older(@turn, @payload["queue"]), place] }
        line(@called_for).arrive(@turn) # Without a sign, the call would count as lost.
        return enter(older["parked"]) if older["parked"]
        return false unless older["called"]
        return enter(older["called"]) if now > deadline

        sleep 0.01
      end
    end

    def enter(place)
      moves = @called_for && @called_for != place
      safely { store(place, moved: moves) }.tap do |parked|
        # Its own line has ended the call, and may have made the next one already.
        @called_for = nil if parked && !moves
        # Otherwise jobs with two limits could push each other from one line to the other without end.
        moves && !@payload[MOVED] ? leave : quit
      end
    end

    def store(place, behind_others: false, moved: false)
      payload = @payload.except(TURN, "enqueued_at", "at").merge(moved ? { MOVED => true } : {})
      payload[LINE] = [place.name, place.to]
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
