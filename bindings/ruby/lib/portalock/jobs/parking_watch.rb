# frozen_string_literal: true

require_relative "../relaying_mutex"
require_relative "error_report"
require_relative "silent_lines"
require_relative "unserved_queues"
require_relative "vacancy"

module Portalock
  # The background thread that keeps parked jobs moving. Normally a job that ends calls the next job. Nobody does so if
  # a worker was killed, a period is over, or the limit was raised. So this thread reviews each line: it counts the free
  # places, and calls jobs for them. Each worker process has one such thread, and the threads share the lines among
  # them.
  #
  # {JobLimit} and {Parking} define the terms. A *silent* holder has a place, but does not answer, as when its host has
  # crashed.
  # @api private
  module ParkingWatch
    # The longest sleep, in seconds, before the thread asks again which lines are due: BUSY while jobs are parked, and
    # IDLE while none are, or after that question has failed.
    BUSY = 0.1
    IDLE = 0.5
    # For how many seconds a count of free places waits for the holders to answer.
    PATIENCE = 0.5
    WARN_EVERY = 60
    private_constant :BUSY, :IDLE, :PATIENCE, :WARN_EVERY

    @mutex = RelayingMutex.new
    @woken = ConditionVariable.new
    @silent = SilentLines.new
    @thread = nil
    @awake = false
    @started = @probes_from = @warns_from = 0

    class << self
      def start
        @mutex.synchronize do
          @thread = Thread.new { run }.tap { |thread| thread.name = "portalock parking" } unless @thread&.alive?
        end
      end

      def stop = @mutex.synchronize { @thread&.kill }

      def wake
        @mutex.synchronize do
          @awake = true
          @woken.signal
        end
      end

      # Reviews a line in the calling thread. If a holder is silent, the free places cannot be counted, and the review
      # stays unfinished. The background thread finishes such a review in {round}, and other callers ignore the result.
      # @return [String, nil] nil unless a holder is silent. In that case, the line's *version*: a counter of its
      #   changes, by which {ParkingLine#settle} notices that the line has changed since the review began
      def look_at(line) = safely { review(line) }

      private

      def run
        @started = now
        loop { rest(safely { attend }&.clamp(0, BUSY) || IDLE) }
      end

      # Handles all lines whose next review or check is due. Returns the seconds until the next line is due, or nil if
      # there are no lines.
      def attend
        loop do
          lines, resting, wait = ParkingLine.due
          return wait if lines.empty? && resting.empty?

          round(lines.shift(@silent.empty? ? 1 : lines.size)) until lines.empty?
          resting.each { |line| safely { check(line) } }
        end
      end

      # Reviews these lines. Counting the free places never disconnects a silent holder. Only an attempt to take its
      # place does, so a job has to be called for that, and it occupies a worker's thread. So at most two lines with
      # silent holders call a job: the line to which {SilentLines} says to return now, and one other at random.
      def round(lines)
        again = @silent.claim
        silent = look_at_all(again ? [ParkingLine.new(again), *lines].uniq(&:name) : lines)
        calling = [again, (silent.keys.map(&:name) - [again]).sample]
        silent.each do |line, version|
          calls = calling.include?(line.name)
          @silent.add(line.name) if calls
          safely { line.settle(version, free: calls ? 1 : 0) }
        end
      end

      # Reviews the lines in parallel, because each review waits for PATIENCE seconds if a holder is silent. Returns a
      # hash of the lines that have silent holders, each with the result of {look_at}.
      def look_at_all(lines)
        others = lines.drop(1).map { |line| Thread.new { look_at(line) } }
        lines.zip([look_at(lines.first), *others.map(&:value)]).to_h.compact
      end

      # Plans a review if periods no longer occupy all places of this line, or if a holder is silent. An operator may
      # have ended a period early with <tt>portalock evict</tt>.
      def check(line)
        found = count(line.name, line.places)
        line.wake if found && !found[:rests]
      rescue Unclear
        line.wake
      end

      def review(line)
        stuck, places, version = line.review(now - @started)
        @silent.delete(line.name) unless stuck
        stuck&.each { |queue| safely { UnservedQueues.check(ParkingScript.text(queue)) } }
        return unless places

        # If the lock server gives no count, all places may be taken, so no job is called.
        line.settle(version, **(count(line.name, places) || { free: 0 }))
        @silent.delete(line.name)
        nil
      rescue Unclear
        version
      end

      # Asks the lock server how many places are free, and returns the result of {Vacancy.of}. Raises {Unclear} if a
      # holder or a waiter does not answer, and returns nil after any other error of the library. After an error that
      # may be temporary, this skips the question for PATIENCE seconds, and returns nil. Waiting for a failed server
      # once for each line would leave the thread no time to keep parked jobs from coming due in Sidekiq's schedule.
      def count(name, places)
        return if now < @probes_from

        Vacancy.of(Holder.of_places(Portalock.client.pointer, name, places, PATIENCE), places)
      rescue Unclear
        raise
      rescue Error => e
        @probes_from = now + PATIENCE if e.retryable? || e.is_a?(ConnectionError)
        # New jobs are parked behind the others without asking the lock server, so they would not report this error.
        ErrorReport.to_sidekiq(e)
        report(e)
      end

      def safely
        yield
      rescue StandardError => e
        report(e)
      end

      def report(error)
        return if now < @warns_from

        @warns_from = now + WARN_EVERY
        Log.write(:warn, "parked jobs have to wait: #{error.class}: #{error.message}", :watch)
        nil
      end

      def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

      def rest(seconds)
        @mutex.synchronize do
          @woken.wait(@mutex, seconds) unless @awake
          @awake = false
        end
      end
    end
  end
end
