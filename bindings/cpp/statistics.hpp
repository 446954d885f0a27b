// --- Statistics --------------------------------------------------------------------------------------

/// The statistics of a client. All values except the gauges only rise. Later versions may add some.
enum class stat : pl_stat {
    /// Acquires that got the lock.
    acquires = PL_STAT_ACQUIRES,
    /// Acquires that ended with errc::locked.
    locked = PL_STAT_LOCKED,
    /// Acquires that ended with errc::timeout.
    timeouts = PL_STAT_TIMEOUTS,
    /// Acquires that ended with errc::cancelled.
    cancelled = PL_STAT_CANCELLED,
    /// Acquires that ended with any other error.
    failed = PL_STAT_FAILED,
    /// Acquires that had to wait, because another holder or waiter came first or did not answer. Counted at
    /// their end.
    waits = PL_STAT_WAITS,
    /// Acquires that had to wait, and that got the lock when the holder or waiter before them left.
    hand_overs = PL_STAT_HAND_OVERS,
    /// Held locks that were lost.
    losses = PL_STAT_LOSSES,
    /// Connections of silent members that this client has ended.
    reaps = PL_STAT_REAPS,
    /// Health checks that were sent.
    health_checks = PL_STAT_HEALTH_CHECKS,
    /// Connections that were made and logged in.
    connections = PL_STAT_CONNECTIONS,
    /// Locks that are held now. A gauge.
    held = PL_STAT_HELD,
    /// Acquires that are running now. A gauge.
    waiting = PL_STAT_WAITING,
    /// The sum of all waits, in microseconds.
    wait_sum_us = PL_STAT_WAIT_SUM_US,
    /// The longest wait, in microseconds. A gauge.
    wait_max_us = PL_STAT_WAIT_MAX_US,
    /// How often a holder with the option `reconnect` has kept its lock on a new connection.
    returns = PL_STAT_RETURNS,
    /// Acquires that are running now, cannot use the server, and go on trying. A gauge.
    stalled = PL_STAT_STALLED,
};

/// Returns the name of a statistic, such as "hand_overs"; empty if the library does not know it.
inline std::string_view name_of(stat which) noexcept
{
    return detail::view(pl_stat_name(static_cast<pl_stat>(which)));
}

/// The statistics of a client at one moment, counted from its making. They do not change.
class stats {
public:
    /// A bucket of the histogram of waits. The counts are cumulative, as in a Prometheus histogram.
    struct bucket {
        /// The upper bound.
        std::chrono::microseconds bound;
        /// How many waits did not exceed the bound.
        std::uint64_t count;
    };

    /// Makes an empty object. All its values are zero.
    stats() noexcept = default;
    /// Takes statistics of the C interface over.
    explicit stats(pl_stats *raw) noexcept : stats_(raw) {}

    /// Returns whether the object is not empty.
    explicit operator bool() const noexcept { return stats_ != nullptr; }

    /// Returns one of the statistics.
    std::uint64_t operator[](stat which) const noexcept
    {
        return pl_stats_value(stats_.get(), static_cast<pl_stat>(which));
    }
    /// Returns a percentile: the time that this percentage of the waits, 0 to 100, did not exceed. The result
    /// is at most 1 % above the true value.
    std::chrono::microseconds wait_percentile(double percent) const noexcept
    {
        return std::chrono::microseconds(pl_stats_wait_percentile_us(stats_.get(), percent));
    }
    /// Returns the number of buckets. The bucket for all waits is not included; it is stat::waits.
    std::size_t wait_buckets() const noexcept { return pl_stats_wait_buckets(stats_.get()); }
    /// Returns a bucket. `index` must be less than wait_buckets().
    bucket wait_bucket(std::size_t index) const noexcept
    {
        return {std::chrono::microseconds(pl_stats_wait_bound_us(stats_.get(), index)),
            pl_stats_wait_bucket(stats_.get(), index)};
    }

private:
    detail::owner<pl_stats, pl_stats_free> stats_;
};
