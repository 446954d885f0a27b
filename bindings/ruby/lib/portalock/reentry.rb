# frozen_string_literal: true

module Portalock
  # Corrects the message of the error for a busy lock, which may hint that the caller holds the lock itself, and that
  # locks are not reentrant. The C library knows only that this process holds a lock. The gem knows which Ruby thread
  # holds it, so it can confirm that hint or remove it.
  # @api private
  module Reentry
    POSSIBLE = /; [^;]*locks are not reentrant/
    CERTAIN = "; this thread holds it already, and locks are not reentrant"
    private_constant :POSSIBLE, :CERTAIN

    class << self
      # @param inbox [Inbox] the state of the lock object whose acquire has failed
      # @return [Error] the error with a corrected message. It is unchanged if it mentions neither reentrancy nor this
      #   process, or if the client does not know which thread holds the lock
      def explain(error, inbox)
        message = error.message
        possible = message.match?(POSSIBLE)
        return error unless possible || message.include?("this process")

        owners = holders(inbox)
        return error if owners.empty? || owners.include?(nil)

        clause = owners.include?(Turn.owner) ? CERTAIN : ""
        error.exception(possible ? message.sub(POSSIBLE, clause) : message + clause)
      end

      private

      # Returns the threads and fibers of this client that hold a lock with the name that the failed acquire wanted, or
      # with one of the names of a lock set. An entry is nil if the thread is unknown. If a thread holds the very same
      # lock object, only that thread is returned: the acquire has then failed behind it, without asking the server.
      def holders(inbox)
        names = inbox.names
        held = inbox.holding? ? [inbox] : inbox.pump.inboxes.select { _1.holding? && _1.names.intersect?(names) }
        held.map { |other| other.gate.holder }
      end
    end
  end
end
