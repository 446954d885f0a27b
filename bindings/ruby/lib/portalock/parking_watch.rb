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
    private_constant :BUSY, :IDLE, :PATIENCE

    @mutex = Mutex.new
    @woken = ConditionVariable.new
    @thread = nil
    @awake = false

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

      private

      def run
        failing = false
        loop do
          rest(attend ? BUSY : IDLE)
          failing = false
        rescue StandardError => e
          Log.write(:warn, "parked jobs have to wait: #{e.class}: #{e.message}", :watch) unless failing
          failing = true
          rest(IDLE)
        end
      end

      # Returns whether there are lines.
      def attend
        while (line = ParkingLine.due).is_a?(ParkingLine)
          places, version = line.review
          line.call(free(line.name, places), version) if places
        end
        line
      end

      def free(name, places)
        soon = Time.now + SOON
        holders = Holder.of_places(Portalock.client.pointer, name, places, PATIENCE)
        places - holders.count { |holder| !(holder.period_only && holder.period_ends <= soon) }
      rescue Unclear
        1 # Only a job that waits for the place can get rid of a silent holder.
      end

      def rest(seconds)
        @mutex.synchronize do
          @woken.wait(@mutex, seconds) unless @awake
          @awake = false
        end
      end
    end
  end
end
