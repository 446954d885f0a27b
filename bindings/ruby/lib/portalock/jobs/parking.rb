# frozen_string_literal: true

require_relative "parking_line"
require_relative "parking_watch"
require_relative "running_jobs"

module Portalock
  # The way of one job of Sidekiq through the lines of its places. It decides only the order: the locks keep the limit.
  # So a job goes on without its lines when they cannot be used.
  # @api private
  class Parking
    # The field of a job that has changed its line.
    MOVED = "portalock_moved"
    # The field of a job that a shutdown has interrupted.
    STARTED = "portalock_started"
    # For how many seconds a job with several limits waits for an older one that has been called too.
    PATIENCE = 0.3
    # The watch finds the end of a period by itself if that is more than so many seconds away.
    SHORT_PERIOD = 0.5
    private_constant :MOVED, :STARTED, :PATIENCE, :SHORT_PERIOD

    # @return [JobPlace, nil] the place whose line has called the job
    attr_reader :called_for

    # Passes the call on for a job that has ended before {SidekiqMiddleware}. Its line would wait for it.
    def self.abandon(payload, queue)
      new(payload, ParkingScript.text(queue.to_s)).leave_former_line if payload[ParkingLine::LINE]
    end

    # Like Sidekiq, this also counts an error that a job has made of the shutdown.
    # @return [Boolean] whether Sidekiq enqueues a job again that has ended with this error
    def self.interruption?(error)
      iteration?(error) || Enumerator.produce(error) { _1&.cause }.first(16).any?(::Sidekiq::Shutdown)
    end

    def self.iteration?(error) = defined?(::Sidekiq::Job::Interrupted) && error.is_a?(::Sidekiq::Job::Interrupted)

    # @param payload [Hash] the job as it was fetched
    # @param live [Hash] the job as middleware has it
    def initialize(payload, queue, live = payload)
      @payload = payload
      @live = live
      @queue = queue
      @turn = payload[ParkingLine::TURN]
      @lines = {}
      @standings = {}
      @called_for = @narrowest = @heir = nil
      # The line in which it was parked, until it turns out to be one of its present lines.
      @former = payload[ParkingLine::LINE]&.first
    end

    # Returns whether the job is parked, because others have waited longer for one of its places.
    def arrive(places)
      @narrowest = places.min_by(&:to)
      @former = nil if places.any? { |place| place.name == @former }
      safely do
        ask_lines(places)
        queued = places.select { |place| place.limit.on_conflict == :enqueue }
        @called_for ? places.size > 1 && give_way(queued) : join_others(queued)
      end
    end

    # Whether the job was called only to see whether its limit has changed, so that no place is about to be free.
    def rechecks? = @standings[@called_for] == "rechecked"

    def started_before? = @payload.key?(STARTED) || @payload.key?("retry_count")

    # Returns whether the job is parked. If its server is away, only one that has waited in a line is.
    def park(place, error) = error.is_a?(Busy) || @called_for ? enter(place) : false

    # Leaves the line that has called the job, and passes the call on.
    def leave = quit(calls: true)

    # Passes the call on if the job takes no place of the line that it comes from: its limit was changed or removed, or
    # it has ended before it came to its limits.
    def leave_former_line
      return unless @former

      line = ParkingLine.new(@former, nil, @queue)
      @former = nil
      safely { line.call if line.leave(@turn) }
    end

    # Yields for the job, and then calls the next one for each place. That comes before the release, so that the
    # {ParkingWatch} never sees a free place for which a call is still to come.
    def running(places, &)
      quit
      leave_former_line
      # The next job may be a reader too.
      places.select(&:shared?).each { |place| safely { line(place).call } }
      began = now
      RunningJobs.track(self, &)
    rescue ::Sidekiq::Shutdown, StandardError => e
      interrupted = @turn && prepare_return(e)
      raise
    ensure
      interrupted ? keep_places(places) : call_next(places, now - (began || now))
    end

    # If Sidekiq interrupts the job, another worker can fetch it before this one learns of that.
    def keep_turn = @turn && safely { ParkingLine.new("").keep_turn(@turn, jid) }

    # Active Job retries and resumes a job as a new job of Sidekiq, which is to inherit the turn.
    # @param at_once [Boolean] whether the new job goes first without its delay, as after a shutdown
    def expect_heir(at_once:)
      @heir = at_once ? :parked : :scheduled if @turn
    end

    # Changes a payload that is about to be pushed, if it is that new job. Its id may be encrypted, so the class tells.
    # @return [Boolean] whether it has to be parked instead
    def bequeath(payload)
      return false unless @heir && payload["wrapped"].to_s == @payload["wrapped"]

      parks = @heir == :parked
      @heir = nil
      parks ? payload.replace(in_own_turn(payload)) : payload[ParkingLine::TURN] = @turn
      parks
    end

    private

    def jid = @payload["jid"]

    def line(place) = (@lines[place] ||= ParkingLine.new(place.name, place.to, @queue))

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

    def ask_lines(places)
      places.each do |place|
        @turn, @standings[place], has_run = line(place).arrive(@turn, jid)
        # The server forgets this after a day, and a job can be parked for longer.
        @payload[STARTED] = true if has_run
      end
      @called_for = @standings.key("called") || @standings.key("rechecked")
    end

    def keep_places(places) = places.each { |place| safely { line(place).interrupt(@turn, jid) } }

    # Returns whether the error is an interruption. For an iterable job, Sidekiq then pushes the live hash to the end of
    # the queue.
    def prepare_return(error)
      @live.replace(in_own_turn(@payload.merge(STARTED => true, "queue" => @queue))) if Parking.iteration?(error)
      Parking.interruption?(error)
    end

    # With the fields of a parked job, {Reparking} parks a job that is pushed, and so keeps its turn.
    def in_own_turn(payload)
      line = ParkingLine.new(@narrowest.name, @narrowest.to, payload["queue"].to_s)
      line.as_parked(payload).merge(ParkingLine::TURN => @turn)
    end

    # A job that is called before the end of a period would wait for it in a thread that other jobs need.
    def call_next(places, took)
      places.each do |place|
        left = place.period - took - Vacancy::SOON
        next if left > SHORT_PERIOD

        safely { left.positive? ? line(place).look_in(left) && ParkingWatch.wake : line(place).call }
      end
    end

    def join_others(places) = places.sort_by(&:to).any? { |place| @standings[place] == "behind" && store(place) }

    # An older job with the same limits can be in another line, or be called at the same time. Returns whether this
    # one is parked again, so as not to overtake it.
    def give_way(places)
      deadline = now + PATIENCE
      loop do
        # Twice, because the other job can change its line between two looks.
        older = (places * 2).to_h { |place| [line(place).older(@turn), place] }
        line(@called_for).arrive(@turn, jid) # Without a sign, the call would count as lost.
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

    def store(place, moved: false)
      # The place may have become free since the attempt.
      if line(place).park(moved ? @payload.merge(MOVED => true) : @payload, @turn)
        # Lines with periods need no running job, so they can arise faster than one thread looks at them.
        place.period.positive? ? ParkingWatch.look_at(line(place)) : ParkingWatch.wake
      end
      true
    end

    def quit(calls: false)
      place = @called_for or return

      @called_for = nil
      safely { line(place).leave(@turn) }
      safely { line(place).call } if calls
    end

    def safely
      yield
    rescue StandardError => e
      Log.write(:warn, "parked jobs cannot be kept in order: #{e.class}: #{e.message}", :parking)
      false
    end
  end
end
