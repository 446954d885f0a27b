# frozen_string_literal: true

module Portalock
  # The statistics of a client at one moment, counted from its making.
  #
  # Acquires, by their end:
  # - +acquires+ got the lock.
  # - +locked+ ended with {Locked}, +timeouts+ with {Timeout}, and +cancelled+ with {Cancelled}.
  # - +failed+ ended for another reason.
  #
  # Waits and hand-overs:
  # - +waits+ are acquires that had to wait, because another holder or waiter came first or did not answer.
  # - +hand_overs+ are those that got the lock when the holder or waiter before them left.
  # - +wait_sum+ and +wait_max+ are the total and the longest wait, in seconds.
  # - +wait_percentiles+ has the times that 50, 90 and 99 percent of the waits did not exceed, in seconds and
  #   at most 1 % above the true value.
  # - +wait_buckets+ has, for each bound in seconds, how many waits did not exceed it. This is a cumulative
  #   histogram, as in Prometheus. The last bucket, for all waits, is not included; it is +waits+.
  #
  # Others:
  # - +losses+ are held locks that were lost.
  # - +returns+ says how often a holder with +reconnect+ has kept its lock on a new connection.
  # - +reaps+ are connections of silent members that this client has ended.
  # - +health_checks+ are health checks that were sent.
  # - +connections+ are connections that were made.
  # - +held+ is the number of locks that are held now.
  # - +waiting+ is the number of acquires that are running now.
  # - +stalled+ is the number of those that cannot use the server, and go on trying.
  Stats = Struct.new(:acquires, :locked, :timeouts, :cancelled, :failed, :waits, :hand_overs, :losses, :reaps,
                     :health_checks, :connections, :held, :waiting, :wait_sum, :wait_max, :wait_percentiles,
                     :wait_buckets, :returns, :stalled, keyword_init: true)

  class Stats
    # The names of the statistics, in the order of the C interface. Its numbers begin at 1.
    COUNTS = %i[acquires locked timeouts cancelled failed waits hand_overs losses reaps health_checks
                connections held waiting].freeze
    WAIT_SUM_US = 14
    WAIT_MAX_US = 15
    RETURNS = 16
    STALLED = 17
    private_constant :COUNTS, :WAIT_SUM_US, :WAIT_MAX_US, :RETURNS, :STALLED

    class << self
      # Makes {Stats} from the numbers of the C library.
      # @api private
      def read(client)
        Native.temporary(:pl_client_stats, :pl_stats_free, client) { |raw| from(raw) }
      end

      private

      def from(raw)
        counts = COUNTS.each_with_index.to_h { |name, at| [name, Native.pl_stats_value(raw, at + 1)] }
        percentiles = [50, 90, 99].to_h { |at| [at, seconds(Native.pl_stats_wait_percentile_us(raw, at))] }
        new(
          **counts,
          returns: Native.pl_stats_value(raw, RETURNS), stalled: Native.pl_stats_value(raw, STALLED),
          wait_sum: seconds(Native.pl_stats_value(raw, WAIT_SUM_US)),
          wait_max: seconds(Native.pl_stats_value(raw, WAIT_MAX_US)),
          wait_percentiles: percentiles.freeze, wait_buckets: buckets(raw).freeze
        ).freeze
      end

      def buckets(raw)
        Array.new(Native.pl_stats_wait_buckets(raw)) do |at|
          [seconds(Native.pl_stats_wait_bound_us(raw, at)), Native.pl_stats_wait_bucket(raw, at)]
        end.to_h
      end

      def seconds(microseconds)
        microseconds / 1_000_000.0
      end
    end
  end
end
