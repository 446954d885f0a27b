# frozen_string_literal: true

module Portalock
  # A holder or a waiter of a lock, with what it says of itself.
  #
  # - +id+ is 32 hex digits, or +legacy-N+ for a member that sends no id.
  # - +mode+ is the mode in which it holds the lock, and +wants+ the mode that it wants or holds: +:shared+,
  #   +:exclusive+, or nil.
  # - +state+ is +:waiting+, +:held+ or +:leaving+.
  # - +host+, +pid+ and +label+ are nil if it does not say.
  # - +since+ is the Time when this state began, by its own clock, or nil.
  # - +foreign+ is true for portalocker, which does not know the queue, and +legacy+ for portalocker 3.2.0 or
  #   older.
  # - +reap_after+ is how many seconds it may be silent before a waiter reaps it: its session timeout plus its
  #   grace. It is nil if the member announces no time.
  # - +away+ is true for a holder with +reconnect+ that does not answer. Its reservation keeps the lock until it
  #   returns, or until the reservation expires. {Client#holders} and {Recipes#permits} also set it with +period_only+.
  # - +slot+ is the slot of a holder in {Permits}, and nil everywhere else.
  # - +period_ends+ is the Time when the period of +hold_at_least+ that it has begun ends, by the server's clock, or nil.
  # - +period_only+ is true if only its period keeps the lock: it does not answer, and has no reservation to return by.
  Holder = Struct.new(:id, :mode, :wants, :state, :host, :pid, :label, :since, :foreign, :legacy, :reap_after,
                      :away, :slot, :period_ends, :period_only, keyword_init: true) do
    # @return [Boolean] whether it holds the lock
    def held?
      state == :held
    end

    # @return [Boolean] whether it waits for the lock
    def waiting?
      state == :waiting
    end
  end

  class Holder
    STATES = { 1 => :waiting, 2 => :held, 3 => :leaving }.freeze
    HOLDS = { 1 => :shared, 2 => :exclusive }.freeze
    private_constant :STATES, :HOLDS

    class << self
      # Returns the holders and waiters of a lock. The query runs in a thread of its own, so that the caller
      # can be interrupted.
      # @api private
      def probe(client, name, seconds)
        timeout = Arguments.milliseconds(seconds)
        name = Arguments.text(name, "the name")
        Native.aside do
          take(Native.fetch(:pl_probe_holders, :pointer, client, name, timeout))
        end
      end

      # Does the same for the holders of a job's places.
      # @api private
      def of_places(client, name, places, seconds)
        arguments = [client, Arguments.text(name, "the name"), places, Arguments.milliseconds(seconds)]
        Native.aside { take(Native.fetch(:pl_probe_places, :pointer, *arguments)) }
      end

      # Converts and frees a list of the library.
      # @api private
      def take(list)
        Array.new(Native.pl_holders_count(list)) { |i| from(Native.pl_holders_at(list, i)) }
      ensure
        Native.pl_holders_free(list)
      end

      # @api private
      def from(record)
        pid = record[:pid]
        new(
          id: Native.text(record[:id]), mode: HOLDS[record[:mode]], wants: HOLDS[record[:wants]],
          state: STATES[record[:state]], host: Native.text(record[:host]),
          label: Native.text(record[:label]), pid: (pid unless pid.negative?),
          since: time(record[:since_ms]), period_ends: time(record[:period_ends_ms]), period_only: record[:period_only],
          foreign: record[:foreign], legacy: record[:legacy], reap_after: Native.seconds(record[:reap_after_ms]),
          away: record[:away], slot: (record[:slot] unless record[:slot].negative?)
        ).freeze
      end

      private

      def time(milliseconds)
        Time.at(0, milliseconds, :millisecond) unless milliseconds.negative?
      end
    end
  end

  # The loss of a held lock. +reason+ is +:disconnected+, +:unsubscribed+, +:protocol+, +:unresponsive+,
  # +:internal+, +:demoted+, +:evicted+, +:unreserved+ or +:unknown+. +message+ is a text for people.
  Loss = Struct.new(:reason, :message) do
    # @return [String]
    def to_s
      message
    end
  end

  class Loss
    REASONS = {
      1 => :disconnected, 2 => :unsubscribed, 3 => :protocol, 4 => :unresponsive, 5 => :internal,
      6 => :demoted, 7 => :evicted, 8 => :unreserved
    }.freeze
    private_constant :REASONS

    # @api private
    def self.for(reason, message)
      new(REASONS.fetch(reason, :unknown), message).freeze
    end
  end
end
