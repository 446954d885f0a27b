# frozen_string_literal: true

require_relative "silent_lines"
require_relative "unserved_queues"
require_relative "vacancy"

module Portalock
  # Calls parked jobs for the places that became free without a call: their worker was killed, their period is over, or
  # the limit was raised. Each worker process has one thread for it, and they share the lines.
  # @api private
  module ParkingWatch
    # The most seconds between two looks for a line that is due: while there are lines, and without any.
    BUSY = 0.1
    IDLE = 0.5
    # How many seconds the holders have for their answers.
    PATIENCE = 0.5
    WARN_EVERY = 60
    private_constant :BUSY, :IDLE, :PATIENCE, :WARN_EVERY

    @mutex = Mutex.new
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

      # Reviews a line in the calling thread.
      # @return [String, nil] its version, if a holder is silent. The line is then left to the watch
      def look_at(line) = safely { review(line) }

      private

      def run
        @started = now
        loop { rest(safely { attend }&.clamp(0, BUSY) || IDLE) }
      end

      # Returns the seconds until the next line is due, or nil without lines.
      def attend
        loop do
          lines, resting, wait = ParkingLine.due
          return wait if lines.empty? && resting.empty?

          round(lines.shift(@silent.empty? ? 1 : lines.size)) until lines.empty?
          resting.each { |line| safely { check(line) } }
        end
      end

      # Only a job that waits for the place can get rid of a silent holder. It takes a worker's thread for that, so at
      # most two of these lines call one: the line to which the watch has returned, and any other.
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

      # Returns the lines with silent holders, and their versions. Each uses up all the patience, so they wait together.
      def look_at_all(lines)
        others = lines.drop(1).map { |line| Thread.new { look_at(line) } }
        lines.zip([look_at(lines.first), *others.map(&:value)]).to_h.compact
      end

      # An operator may have evicted a period.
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

        # Unknown is not free, so no job is called without a count.
        line.settle(version, **(count(line.name, places) || { free: 0 }))
        @silent.delete(line.name)
        nil
      rescue Unclear
        version
      end

      # Returns nil while the lock server fails. The jobs of all lines still have to be renewed then, so the watch
      # spends at most half of its time on such probes.
      def count(name, places)
        return if now < @probes_from

        Vacancy.of(Holder.of_places(Portalock.client.pointer, name, places, PATIENCE), places)
      rescue Unclear
        raise
      rescue Error => e
        @probes_from = now + PATIENCE if e.retryable? || e.is_a?(ConnectionError)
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
