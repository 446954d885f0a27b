//! The statistics of a client.

use std::ffi::c_char;
use std::time::Duration;

use super::boundary::{check_place, guard, put};
use super::client::pl_client;
use super::error::pl_error;
use super::handle::{get, make, opaque, take, with};
use super::shield::{complete, shield};
use super::status::pl_status;
use crate::base::stats::{NAMES, Stats};

/// The statistics of a client at one moment. They do not change, so several threads may read them at the same
/// time.
pub struct pl_stats {
    _private: (),
}

opaque!(pl_stats, Stats, 8);

/// One of a client's statistics, or metrics: a `PL_STAT_…` number. These numbers begin at 1, have no gaps, and are
/// never reused. Later versions may add some. All statistics except the gauges are counters, which only increase. A
/// permit or a lock set counts as one lock.
pub type pl_stat = i32;

/// Acquires that got the lock.
pub const PL_STAT_ACQUIRES: pl_stat = 1;
/// Acquires that ended with `PL_LOCKED`: another holder or waiter came first, and the caller did not want to
/// wait.
pub const PL_STAT_LOCKED: pl_stat = 2;
/// Acquires that ended with `PL_TIMEOUT`.
pub const PL_STAT_TIMEOUTS: pl_stat = 3;
/// Acquires that ended with `PL_CANCELLED`.
pub const PL_STAT_CANCELLED: pl_stat = 4;
/// Acquires that ended with any other status, because the server could not be used. Acquires that were
/// refused with `PL_ACTIVE`, `PL_INVALID` or `PL_FORKED` are not counted, because they never began.
pub const PL_STAT_FAILED: pl_stat = 5;
/// Acquires that had to wait, because another holder or waiter came first or did not answer. They are counted
/// at their end, whether they got the lock or not. An acquire that gave up at once (`PL_STAT_LOCKED`), or
/// that waited only for the server, is not counted.
pub const PL_STAT_WAITS: pl_stat = 6;
/// Hand-overs: acquires that had to wait, and that got the lock when the holder or waiter ahead of them released it or
/// gave up. A wait is not counted here if the client ahead was reaped or vanished, or if it was Python's portalocker,
/// which leaves without a message.
pub const PL_STAT_HAND_OVERS: pl_stat = 7;
/// Held locks that were lost.
pub const PL_STAT_LOSSES: pl_stat = 8;
/// Connections of unresponsive holders and waiters that this client has reaped (closed with `CLIENT KILL`), in
/// acquires, in `pl_reap_silent` and in `pl_evict`.
pub const PL_STAT_REAPS: pl_stat = 9;
/// Heartbeats that were sent, which options and metrics call health checks. This includes the periodic heartbeats and
/// those that `pl_lock_verify` sends.
pub const PL_STAT_HEALTH_CHECKS: pl_stat = 10;
/// Connections that were made and logged in, including those of `pl_client_ping`, `pl_probe_holders` and
/// `pl_reap_silent`.
pub const PL_STAT_CONNECTIONS: pl_stat = 11;
/// Locks that are held now. A gauge.
pub const PL_STAT_HELD: pl_stat = 12;
/// Acquires that are running now, whatever they wait for. A gauge.
pub const PL_STAT_WAITING: pl_stat = 13;
/// The sum of all waits (`PL_STAT_WAITS`), in microseconds. A wait lasts from the call of the acquire to its
/// end.
pub const PL_STAT_WAIT_SUM_US: pl_stat = 14;
/// The longest wait so far, in microseconds. A gauge.
pub const PL_STAT_WAIT_MAX_US: pl_stat = 15;
/// How often a holder with the option `reconnect` has kept its lock on a new connection.
pub const PL_STAT_RETURNS: pl_stat = 16;
/// Acquires that are running now, cannot use the server, and go on trying. A gauge.
pub const PL_STAT_STALLED: pl_stat = 17;

/// Reads the statistics (metrics) of a client and its locks, which cover the time since the client was created. Sends
/// nothing, does not block, and copies only a few kilobytes.
///
/// Each value is exact. If other threads work meanwhile, two values may be from slightly different moments. But a count
/// never exceeds one that includes it: for example, `PL_STAT_HELD` never exceeds `PL_STAT_ACQUIRES`.
///
/// @param client  the client
/// @param stats   receives the statistics; free them with `pl_stats_free`
/// @param error   receives the error; may be `NULL`
/// @retval PL_OK       the statistics are read
/// @retval PL_INVALID  an argument is not valid
/// @retval PL_FORKED   a parent of this process made the client
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_stats(
    client: *const pl_client,
    stats: *mut *mut pl_stats,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("stats", stats)?;
        let read = get(client)?.stats()?;
        put("stats", stats, make(read))
    })
}

fn read_stats<T>(stats: *const pl_stats, otherwise: T, what: impl FnOnce(&Stats) -> T) -> T {
    shield(None, || with(stats, |stats| what(stats)).ok()).unwrap_or(otherwise)
}

/// Returns the entry of a statistic. The numbers of the statistics begin at 1.
fn of<T>(all: &[T], which: pl_stat) -> Option<&T> {
    let at = usize::try_from(which).ok()?.checked_sub(1)?;
    all.get(at)
}

fn us(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

fn signed(us: u64) -> i64 {
    i64::try_from(us).unwrap_or(i64::MAX)
}

/// Returns one of the statistics.
///
/// @param stats  the statistics
/// @param which  one of the `PL_STAT_…` numbers
/// @return the value; 0 for a number that this version does not know, and for `NULL`
#[unsafe(no_mangle)]
pub extern "C" fn pl_stats_value(stats: *const pl_stats, which: pl_stat) -> u64 {
    read_stats(stats, 0, |stats| of(&stats.values(), which).copied().unwrap_or(0))
}

/// Returns the name of a statistic, in lower case with underscores, such as `"hand_overs"` for
/// `PL_STAT_HAND_OVERS`. The string lives forever.
///
/// Returns `NULL` for a number that this version does not know. So a program can list all statistics without
/// knowing them: it counts up from 1 until the result is `NULL`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_stat_name(which: pl_stat) -> *const c_char {
    of(&NAMES, which).map_or(std::ptr::null(), |name| name.as_ptr())
}

/// Returns a percentile of the waits: the time that this percentage of the waits did not exceed. The result
/// is at most 1 % above the true value.
///
/// @param stats    the statistics
/// @param percent  0 to 100, for example 50 for the median. A value outside counts as the nearest bound
/// @return the time in microseconds; 0 if there were no waits, and for `NULL`
#[unsafe(no_mangle)]
pub extern "C" fn pl_stats_wait_percentile_us(stats: *const pl_stats, percent: f64) -> i64 {
    read_stats(stats, 0, |stats| signed(us(stats.waits.percentile(percent))))
}

/// Returns the number of buckets of the histogram of waits; 0 for `NULL`. The last bucket, for all waits
/// above the highest bound, is not included.
#[unsafe(no_mangle)]
pub extern "C" fn pl_stats_wait_buckets(stats: *const pl_stats) -> usize {
    read_stats(stats, 0, |stats| stats.waits.buckets().len())
}

/// Returns the upper bound of a bucket in microseconds; -1 if `index` is not less than the number of buckets.
/// The bounds are 1, 2.5, 5, 10, 25, 50, 100, 250 and 500 ms, 1, 2.5, 5, 10, 30 and 60 s, and 5 min.
#[unsafe(no_mangle)]
pub extern "C" fn pl_stats_wait_bound_us(stats: *const pl_stats, index: usize) -> i64 {
    read_stats(stats, -1, |stats| {
        stats.waits.buckets().get(index).map_or(-1, |(at, _)| signed(us(*at)))
    })
}

/// Returns how many waits did not exceed the bound of a bucket. The counts are cumulative, as in a Prometheus
/// histogram. An `index` beyond the last bucket returns the count for `+Inf`, which is `PL_STAT_WAITS`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_stats_wait_bucket(stats: *const pl_stats, index: usize) -> u64 {
    read_stats(stats, 0, |stats| {
        let all = stats.waits.count();
        stats.waits.buckets().get(index).map_or(all, |(_, count)| *count)
    })
}

/// Frees statistics. Ignores `NULL` and statistics that were freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_stats_free(stats: *mut pl_stats) {
    complete(|| drop(take(stats)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_statistic_has_a_name_and_other_numbers_have_none() {
        assert_eq!(NAMES.len(), PL_STAT_STALLED as usize);
        for which in [i32::MIN, -1, 0, PL_STAT_STALLED + 1, i32::MAX] {
            assert!(pl_stat_name(which).is_null(), "{which}");
        }
        for which in PL_STAT_ACQUIRES..=PL_STAT_STALLED {
            assert!(!pl_stat_name(which).is_null(), "{which}");
        }
    }
}
