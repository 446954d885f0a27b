# frozen_string_literal: true

require_relative "../relaying_mutex"

module Portalock
  # Remembers the lines that have sent a job to try for a place whose holder does not answer. That first attempt only
  # records on the lock server since when the holder is silent. A later attempt on the same lock name ends the holder's
  # connection, which frees all places held on it. So {ParkingWatch} returns to these lines soon, without waiting until
  # it has been through all the others.
  #
  # {JobLimit} and {Parking} define the terms.
  # @api private
  class SilentLines
    # After how many seconds {ParkingWatch} returns to a line whose holder does not answer.
    RETURN_AFTER = 2
    private_constant :RETURN_AFTER

    def initialize
      @mutex = RelayingMutex.new
      # For each line's name, the monotonic time at which to return to it. A new time does not change a name's position
      # in the hash, so the lines stay in the order of their first attempts.
      @due_at = {}
    end

    def empty? = @mutex.synchronize { @due_at.empty? }

    def add(name) = @mutex.synchronize { @due_at[name] = now + RETURN_AFTER }

    def delete(name) = @mutex.synchronize { @due_at.delete(name) }

    # @return [String, nil] the name of the first line whose time to return has come. Its next time is then RETURN_AFTER
    #   seconds from now
    def claim = @mutex.synchronize { @due_at.find { |_, at| at <= now } }&.first&.tap { |name| add(name) }

    private

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end
end
