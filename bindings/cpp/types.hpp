// --- Common types ------------------------------------------------------------------------------------

/// A mode in which a lock is wanted or held.
enum class mode : pl_mode {
    /// No mode: of a member that waits, or, for an acquire, the mode of the lock's options.
    none = PL_MODE_NONE,
    /// Shared with other readers.
    shared = PL_MODE_SHARED,
    /// Exclusive.
    exclusive = PL_MODE_EXCLUSIVE,
};

/// The state of a holder or waiter.
enum class state : pl_state {
    waiting = PL_STATE_WAITING,
    held = PL_STATE_HELD,
    /// Has left the lock, but still answers a ping that counted it.
    leaving = PL_STATE_LEAVING,
};

/// The level of a log line, the most urgent first.
enum class log_level : pl_log_level {
    off = PL_LOG_OFF,
    error = PL_LOG_ERROR,
    warn = PL_LOG_WARN,
    info = PL_LOG_INFO,
    debug = PL_LOG_DEBUG,
};

/// The reason for a loss.
enum class loss_reason : pl_loss_reason {
    /// No reason: of an event that is not a loss.
    none = 0,
    /// The connection ended: another client or an operator ended it, the server stopped, or the network
    /// failed.
    disconnected = PL_LOSS_DISCONNECTED,
    /// The server ended the subscription but kept the connection.
    unsubscribed = PL_LOSS_UNSUBSCRIBED,
    /// The server sent an invalid answer, or refused the messages with which the holder answers other
    /// members.
    protocol = PL_LOSS_PROTOCOL,
    /// The server has not confirmed the lock in time. Either the server or the network was silent,
    /// or this process has stalled.
    unresponsive = PL_LOSS_UNRESPONSIVE,
    /// The keep-alive thread has died, so the holder cannot answer other members.
    internal = PL_LOSS_INTERNAL,
    /// The server is no longer the master, says the server itself, a sentinel or the cluster.
    demoted = PL_LOSS_DEMOTED,
    /// An operator has evicted the holder, or it has reached `hold_at_most`. No other client gets the lock before
    /// the grace is over.
    evicted = PL_LOSS_EVICTED,
    /// The reservation of a lock with `reconnect` is gone, or another client has taken the lock.
    unreserved = PL_LOSS_UNRESERVED,
};

/// The loss of a held lock, for a callback. `message` lives until the callback returns.
struct loss {
    /// The reason.
    loss_reason reason;
    /// The message for people, one line of UTF-8.
    std::string_view message;
};

/// How long to wait: any std::chrono::duration, `forever` or `by_options`.
class timeout {
public:
    /// Waits for this time, rounded up to milliseconds and at most a year. 0 or less makes one attempt.
    template <class Rep, class Period>
    timeout(std::chrono::duration<Rep, Period> span) noexcept : ms_(detail::to_ms(span))
    {
    }

    /// Makes a timeout from a value of the C interface: milliseconds, PL_WAIT_FOREVER or PL_DEFAULT.
    static constexpr timeout of_c(std::int64_t ms) noexcept { return timeout(ms, 0); }

    /// Returns the value for the C interface: milliseconds, PL_WAIT_FOREVER or PL_DEFAULT.
    constexpr std::int64_t to_c() const noexcept { return ms_; }

private:
    constexpr timeout(std::int64_t ms, int) noexcept : ms_(ms) {}

    std::int64_t ms_;
};

/// Waits without a limit.
inline constexpr timeout forever = timeout::of_c(PL_WAIT_FOREVER);
/// Waits as long as the lock's options say. Their default is 5 s.
inline constexpr timeout by_options = timeout::of_c(PL_DEFAULT);
