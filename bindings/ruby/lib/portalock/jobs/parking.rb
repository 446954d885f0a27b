# frozen_string_literal: true

require_relative "parking_line"
require_relative "parking_watch"
require_relative "running_jobs"

module Portalock
  # Parks one Sidekiq job while its places are taken, and keeps it in order with the other parked jobs.
  #
  # {JobLimit} defines places and periods. A *parked* job waits in Sidekiq's schedule until its limit lets it run. The
  # parked jobs of one lock name form a *line*. A job's *turn* is its sequence number. To *call* a parked job is to
  # choose it to run next, which moves it back into its Sidekiq queue. To *review* a line is to check whether one of its
  # jobs can run.
  #
  # Lines decide only the order, and the locks enforce the limit. So a job goes on without its lines when they cannot be
  # used.
  # @api private
  class Parking
    # The payload field that marks a job which has moved from the line of one of its limits to that of another.
    MOVED = "portalock_moved"
    # The payload field that marks a job which had started when a shutdown interrupted it.
    STARTED = "portalock_started"
    # For how many seconds a called job with several limits waits for an older job to start, if both were called.
    PATIENCE = 0.3
    # If more than this many seconds of a period are left when its job ends, the job plans no review of the line. The
    # regular reviews of {ParkingWatch} then find the end of the period in time.
    SHORT_PERIOD = 0.5
    private_constant :MOVED, :STARTED, :PATIENCE, :SHORT_PERIOD

    # @return [JobPlace, nil] the place for which this job was called, that is, chosen from the parked jobs to run next
    attr_reader :called_for

    # Calls the next parked job if this payload belongs to a called job that has ended before it reached
    # {SidekiqMiddleware}. The line would otherwise wait for the ended job to start.
    def self.abandon(payload, queue)
      new(payload, ParkingScript.text(queue.to_s)).leave_former_line if payload[ParkingLine::LINE]
    end

    # @return [Boolean] whether this error is an interruption, after which Sidekiq enqueues the job again. As in
    #   Sidekiq, an error also counts if Sidekiq::Shutdown is among its causes
    def self.interruption?(error)
      iteration?(error) || Enumerator.produce(error) { _1&.cause }.first(16).any?(::Sidekiq::Shutdown)
    end

    def self.iteration?(error) = defined?(::Sidekiq::Job::Interrupted) && error.is_a?(::Sidekiq::Job::Interrupted)

    # @param payload [Hash] the job as it was fetched
    # @param live [Hash] the payload that the middleware chain passes on, and may have changed
    def initialize(payload, queue, live = payload)
      @payload = payload
      @live = live
      @queue = queue
      @turn = payload[ParkingLine::TURN]
      @lines = {}
      @standings = {}
      @called_for = @narrowest = @heir = nil
      # The name of the line in which the job was parked before. {#arrive} clears this if the job still needs a place of
      # that line. Otherwise {#leave_former_line} has to tell the line not to wait for this job.
      @former = payload[ParkingLine::LINE]&.first
    end

    # Registers a job that a worker has just fetched with the line of each of its limits, before the job tries to take a
    # place. Parks the job if others come before it in a line whose limit has <tt>on_conflict: :enqueue</tt>. Returns
    # whether the job is parked.
    def arrive(places)
      @narrowest = places.min_by(&:to)
      @former = nil if places.any? { |place| place.name == @former }
      safely do
        ask_lines(places)
        queued = places.select { |place| place.limit.on_conflict == :enqueue }
        @called_for ? places.size > 1 && give_way(queued) : join_others(queued)
      end
    end

    # Returns whether the job was called only to find out whether a deployment has changed its limit. In that case no
    # place is about to become free, so waiting is useless.
    def rechecks? = @standings[@called_for] == "rechecked"

    def started_before? = @payload.key?(STARTED) || @payload.key?("retry_count")

    # Parks the job after it has failed to get this place, and returns whether it is parked. If the failure is an outage
    # and not a busy lock, only a job that was called from a line is parked, so that it keeps its turn.
    def park(place, error) = error.is_a?(Busy) || @called_for ? enter(place) : false

    # Leaves the line that has called this job, and lets that line call the next parked job instead.
    def leave = quit(calls: true)

    # Leaves the line in which this job was parked, if the job will take no place there. That happens if its limit was
    # changed or removed, or if it has ended before its limits were applied. If that line had called this job, it calls
    # the next parked job instead.
    def leave_former_line
      return unless @former

      line = ParkingLine.new(@former, nil, @queue)
      @former = nil
      safely { line.call if line.leave(@turn) }
    end

    # Yields to run the job. Afterwards {#call_next} calls the next parked jobs, unless this job was interrupted and
    # keeps its turn. That happens before the places are released. Otherwise {ParkingWatch} could see a free place
    # first, and call a second job for it.
    def running(places, &)
      quit
      leave_former_line
      # Several jobs can hold a lock in shared mode at once, so call the next parked job now. It may want that mode too.
      places.select(&:shared?).each { |place| safely { line(place).call } }
      began = now
      RunningJobs.track(self, &)
    rescue ::Sidekiq::Shutdown, StandardError => e
      interrupted = @turn && prepare_return(e)
      raise
    ensure
      interrupted ? keep_places(places) : call_next(places, now - (began || now))
    end

    # Stores the job's turn in Sidekiq's Redis when the worker begins to shut down, so that the job keeps its turn if it
    # is interrupted and fetched again. After Sidekiq has interrupted the job it would be too late: another worker can
    # fetch the job before this worker learns of the interruption.
    def keep_turn = @turn && safely { ParkingLine.new("").keep_turn(@turn, jid) }

    # Active Job retries or resumes a job by pushing a new Sidekiq job. This announces that new job, the *heir*, so that
    # {#bequeath} gives it this job's turn.
    # @param at_once [Boolean] true to park the new job at once and skip its delay, as after a shutdown
    def expect_heir(at_once:)
      @heir = at_once ? :parked : :scheduled if @turn
    end

    # Gives this job's turn to a payload that is about to be pushed, if that is the retry or continuation that
    # {#expect_heir} has announced. Recognizes that payload by its job class, because Active Job's job id may be
    # encrypted in it.
    # @return [Boolean] whether the payload has to be parked instead of pushed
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
        # Note in the payload that the job has run before. The key that {#keep_turn} stores shows that for only a day,
        # and a job can be parked for longer.
        @payload[STARTED] = true if has_run
      end
      @called_for = @standings.key("called") || @standings.key("rechecked")
    end

    def keep_places(places) = places.each { |place| safely { line(place).interrupt(@turn, jid) } }

    # Returns whether the error is an interruption. When an iterable job is interrupted, Sidekiq pushes its payload
    # (+@live+) to the end of the queue. So this adds the job's turn and line to that payload, and {Reparking} parks it
    # in its old position instead.
    def prepare_return(error)
      @live.replace(in_own_turn(@payload.merge(STARTED => true, "queue" => @queue))) if Parking.iteration?(error)
      Parking.interruption?(error)
    end

    # Returns the payload with this job's turn, and with the fields of a job that is parked under its smallest limit.
    # When such a payload is pushed, {Reparking} parks it instead, so the job keeps its position.
    def in_own_turn(payload)
      line = ParkingLine.new(@narrowest.name, @narrowest.to, payload["queue"].to_s)
      line.as_parked(payload).merge(ParkingLine::TURN => @turn)
    end

    # Calls the next parked job for each place, unless a period of +hold_at_least+ still occupies the place. A job that
    # is called too early would wait for the end of the period in a thread that other jobs need.
    def call_next(places, took)
      places.each do |place|
        left = place.period - took - Vacancy::SOON
        next if left > SHORT_PERIOD

        safely { left.positive? ? line(place).look_in(left) && ParkingWatch.wake : line(place).call }
      end
    end

    def join_others(places) = places.sort_by(&:to).any? { |place| @standings[place] == "behind" && store(place) }

    # Keeps a called job with several limits from overtaking an older job, which may be parked in the line of another
    # limit, or be called at the same time. Returns whether this job is parked again for that reason.
    def give_way(places)
      deadline = now + PATIENCE
      loop do
        # Ask each line whether it has a job with an earlier turn than this job. Go through the lines twice, because
        # one pass would miss a job that moves meanwhile into a line that was already asked.
        older = (places * 2).to_h { |place| [line(place).older(@turn), place] }
        # Register with the line again, to show that this job is still alive. Otherwise the line would presume its
        # worker dead, and call the next job.
        line(@called_for).arrive(@turn, jid)
        return enter(older["parked"]) if older["parked"]
        return false unless older["called"]
        return enter(older["called"]) if now > deadline

        sleep 0.01
      end
    end

    def enter(place)
      moves = @called_for && @called_for != place
      safely { store(place, moved: moves) }.tap do |parked|
        # If the job is parked again in the line that had called it, clear @called_for, so that +quit+ below does
        # nothing. That line has stopped waiting for the job already. It may even have called the job a second time by
        # now, and +quit+ would make it forget that.
        @called_for = nil if parked && !moves
        # A job that moves to another line calls the next job of its old line, but only at its first move. Otherwise
        # jobs with two limits could push each other from one line to the other without end.
        moves && !@payload[MOVED] ? leave : quit
      end
    end

    def store(place, moved: false)
      # The place may have become free since the job tried to get it, so the line may need a review at once.
      if line(place).park(moved ? @payload.merge(MOVED => true) : @payload, @turn)
        # Jobs with periods can end quickly and still leave their places taken, so they can create new lines faster than
        # the one thread of {ParkingWatch} can review them. So the job's own thread reviews such a line.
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
