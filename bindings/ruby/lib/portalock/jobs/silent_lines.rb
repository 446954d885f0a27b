# frozen_string_literal: true

module Portalock
  # The lines that have called a job because their holder was silent. That job only notes the silence, and a later one
  # of the same line ends the holder's connection, which frees all its places. So the {ParkingWatch} returns to these
  # lines without waiting until it has been through all others.
  # @api private
  class SilentLines
    # The seconds between two returns to a line.
    RETURN_AFTER = 2
    private_constant :RETURN_AFTER

    def initialize
      @mutex = Mutex.new
      # By name, with the longest silence first.
      @due_at = {}
    end

    def empty? = @mutex.synchronize { @due_at.empty? }

    def add(name) = @mutex.synchronize { @due_at[name] = now + RETURN_AFTER }

    def delete(name) = @mutex.synchronize { @due_at.delete(name) }

    # @return [String, nil] the name of the line to return to now
    def claim = @mutex.synchronize { @due_at.find { |_, at| at <= now } }&.first&.tap { |name| add(name) }

    private

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end
end
