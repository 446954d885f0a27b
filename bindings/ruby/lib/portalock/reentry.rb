# frozen_string_literal: true

module Portalock
  # Corrects what the error for a busy lock says about reentrancy. The library knows that this process holds a name,
  # but not which of its threads.
  # @api private
  module Reentry
    POSSIBLE = /; [^;]*locks are not reentrant/
    CERTAIN = "; this thread holds it already, and locks are not reentrant"
    private_constant :POSSIBLE, :CERTAIN

    class << self
      # @param inbox [Inbox] that of the lock that was refused
      # @return [Error] the same error if the client does not know the holder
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

      # A thread that holds this very object is the reason, whoever else holds its names.
      def holders(inbox)
        names = inbox.names
        held = inbox.holding? ? [inbox] : inbox.pump.inboxes.select { _1.holding? && _1.names.intersect?(names) }
        held.map { |other| other.gate.holder }
      end
    end
  end
end
