# frozen_string_literal: true

module Portalock
  # Calls parked jobs for the places that became free without a call: their worker was killed, their period is over, or
  # the limit was raised. Each worker process has one thread for it, and they share the lines.
  # @api private
  module ParkingWatch
    # A place counts as free if its period ends within so many seconds. A called job waits for longer.
    SOON = 0.4
    # The seconds between two looks for a line that is due: while there are lines, and without any.
    BUSY = 0.1
    IDLE = 0.5
    # How many seconds the holders have for their answers.
    PATIENCE = 0.5
    WARN_EVERY = 60
    private_constant :BUSY, :IDLE, :PATIENCE, :WARN_EVERY

    @mutex = Mutex.new
    @woken = ConditionVariable.new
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

      # Reviews a line in the calling thread.
      def look_at(line) = safely { review(line) }

      private

      def run
        @started = now
        loop { rest(safely { attend } ? BUSY : IDLE) }
      end

      # Returns whether there are lines.
      def attend
        loop do
          lines, resting, any = ParkingLine.due
          return any if lines.empty? && resting.empty?

          lines.each { |line| look_at(line) }
          resting.each { |line| safely { check(line) } }
        end
      end

      # An operator may have evicted a period.
      def check(line)
        found = count(line.name, line.places)
        line.wake if found && !found[:rests]
      end

      def review(line)
        places, version = line.review(now - @started)
        return unless places

        # Unknown is not free, so no job is called without a count.
        line.settle(version, **(count(line.name, places) || { free: 0 }))
      end

      # Returns nil while the lock server fails. The jobs of all lines still have to be renewed then, so the watch
      # spends at most half of its time on such probes.
      def count(name, places)
        return if now < @probes_from

        vacancy(Holder.of_places(Portalock.client.pointer, name, places, PATIENCE), places)
      rescue Unclear
        { free: 1, rests: false } # Only a job that waits for the place can get rid of a silent holder.
      rescue Error => e
        @probes_from = now + PATIENCE if e.retryable? || e.is_a?(ConnectionError)
        report(e)
      end

      def vacancy(holders, places)
        soon = Time.now + SOON
        holders = holders.reject { |holder| holder.period_only && holder.period_ends <= soon }
        free = places - holders.size
        { free:, first_end: first_end(holders, soon), rests: free.zero? && holders.all?(&:period_only) }
      end

      def first_end(holders, from) = holders.filter_map(&:period_ends).map { _1 - from }.select(&:positive?).min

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
