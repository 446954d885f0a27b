//! The statistics of a client.

use std::ffi::CStr;
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;

use super::error::Status;
use super::mutex::lock;

/// The upper bounds of the buckets of the histogram of waits, in microseconds. They must not
/// change, so that people can compare the statistics of different versions.
const BOUNDS_US: [u64; 16] = [
    1_000,
    2_500,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    30_000_000,
    60_000_000,
    300_000_000,
];
/// The significant digits of the histogram. With two digits, percentiles are accurate to 1 %.
const DIGITS: u8 = 2;
/// The lowest percentile that the histogram is asked for. For exactly 0 it would return the lower
/// end of its first bucket, instead of a measured wait.
const LEAST_PERCENT: f64 = 1e-9;

/// The names of the statistics, in the order of [`Stats::numbers`] and of the `PL_STAT_…`
/// constants.
pub(crate) const NAMES: [&CStr; 17] = [
    c"acquires",
    c"locked",
    c"timeouts",
    c"cancelled",
    c"failed",
    c"waits",
    c"hand_overs",
    c"losses",
    c"reaps",
    c"health_checks",
    c"connections",
    c"held",
    c"waiting",
    c"wait_sum_us",
    c"wait_max_us",
    c"returns",
    c"stalled",
];

/// The statistics (metrics) of a client at one moment, counted since the client was created. All
/// values except `held`, `waiting` and `stalled` only increase. A permit or a lock set counts as
/// one lock.
///
/// Each value is exact, but if other threads are using the client, two values may be from slightly
/// different moments. Even so, a count never exceeds one that includes it: for example, `held`
/// never exceeds `acquires`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Stats {
    /// Acquires that got the lock.
    pub acquires: u64,
    /// Acquires that ended with `Locked`: another holder or waiter came first, and the caller did
    /// not want to wait.
    pub locked: u64,
    /// Acquires that ended with `Timeout`.
    pub timeouts: u64,
    /// Acquires that ended with `Cancelled`.
    pub cancelled: u64,
    /// Acquires that ended with any other status, because the server could not be used.
    pub failed: u64,
    /// Hand-overs: acquires that had to wait, and that got the lock when the holder or waiter ahead
    /// of them released it or gave up. A wait is not counted if that holder or waiter was reaped or
    /// vanished, or if it used Python's portalocker, which leaves without a message.
    pub hand_overs: u64,
    /// Held locks that were lost.
    pub losses: u64,
    /// Times that `reconnect` kept a held lock by moving it to a new connection.
    pub returns: u64,
    /// Connections of unresponsive holders and waiters that this client has reaped (disconnected),
    /// in acquires, in [`reap_silent`](crate::Client::reap_silent) and in
    /// [`evict`](crate::Client::evict).
    pub reaps: u64,
    /// Heartbeats (health checks) that were sent, both at the heartbeat interval and by
    /// [`verify`](crate::Lock::verify).
    pub health_checks: u64,
    /// Connections that were opened and logged in, including those for a single query.
    pub connections: u64,
    /// Locks that are held now.
    pub held: u64,
    /// Acquires that are in progress, whatever they are waiting for.
    pub waiting: u64,
    /// Acquires that are retrying because they cannot use the server, for example during an outage.
    pub stalled: u64,
    /// The wait times of the acquires.
    pub waits: Waits,
}

impl Stats {
    /// Returns all single values, each with the name that it has in every language. Times are in
    /// microseconds.
    pub fn numbers(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        let names = NAMES.iter().map(|name| name.to_str().unwrap_or_default());
        names.zip(self.values())
    }

    pub(crate) fn values(&self) -> [u64; NAMES.len()] {
        [
            self.acquires,
            self.locked,
            self.timeouts,
            self.cancelled,
            self.failed,
            self.waits.count,
            self.hand_overs,
            self.losses,
            self.reaps,
            self.health_checks,
            self.connections,
            self.held,
            self.waiting,
            self.waits.sum_us,
            self.waits.max_us,
            self.returns,
            self.stalled,
        ]
    }
}

/// The waits of those acquires that had to wait, because another holder or waiter came first or did
/// not answer. A wait lasts from the call of the acquire to its end, whether the acquire got the
/// lock or not. An acquire that gave up at once (`locked`), or that waited only for the server, is
/// not counted.
#[derive(Clone, Default)]
pub struct Waits {
    /// `None` before the first wait, because a histogram takes some kilobytes.
    histogram: Option<Box<Histogram<u64>>>,
    buckets: [u64; BOUNDS_US.len()],
    count: u64,
    sum_us: u64,
    max_us: u64,
}

impl fmt::Debug for Waits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = f.debug_struct("Waits");
        text.field("count", &self.count).field("sum", &self.sum()).field("max", &self.max());
        text.finish()
    }
}

impl Waits {
    /// Returns the number of waits.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the sum of all waits.
    pub fn sum(&self) -> Duration {
        Duration::from_micros(self.sum_us)
    }

    /// Returns the longest wait.
    pub fn max(&self) -> Duration {
        Duration::from_micros(self.max_us)
    }

    /// Returns a percentile: the time that this percentage of the waits did not exceed.
    /// `percentile(50.0)` is the median. The result is at most 1 % above the true value, and zero
    /// if there were no waits. A `percent` outside 0 to 100 counts as the nearest bound.
    pub fn percentile(&self, percent: f64) -> Duration {
        let Some(histogram) = &self.histogram else {
            return Duration::ZERO;
        };
        // For a percentage of 0 the histogram would return the lower end of its first bucket.
        let percent =
            if percent.is_nan() { LEAST_PERCENT } else { percent.clamp(LEAST_PERCENT, 100.0) };
        let value = histogram.value_at_percentile(percent);
        Duration::from_micros(value.min(self.max_us))
    }

    /// Returns for each bound, in rising order, how many waits did not exceed it. These are the
    /// cumulative buckets of a Prometheus histogram. The last bucket, `+Inf`, is not included; it
    /// is [`count`](Self::count).
    ///
    /// The bounds are 1, 2.5, 5, 10, 25, 50, 100, 250 and 500 ms, 1, 2.5, 5, 10, 30 and 60 s, and 5
    /// min.
    pub fn buckets(&self) -> Vec<(Duration, u64)> {
        let mut below = 0;
        let pairs = BOUNDS_US.into_iter().zip(self.buckets);
        let cumulative = pairs.map(|(bound, count)| {
            below += count;
            (Duration::from_micros(bound), below)
        });
        cumulative.collect()
    }

    fn record(&mut self, wait: Duration) {
        let us = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
        self.count += 1;
        self.sum_us = self.sum_us.saturating_add(us);
        self.max_us = self.max_us.max(us);
        if let Some(bucket) = self.buckets.get_mut(BOUNDS_US.partition_point(|bound| *bound < us)) {
            *bucket += 1;
        }
        if self.histogram.is_none() {
            self.histogram = Histogram::new(DIGITS).ok().map(Box::new);
        }
        if let Some(histogram) = &mut self.histogram {
            // The histogram grows as needed, and has room for the longest possible wait.
            let _ = histogram.record(us);
        }
    }
}

/// The counters of a client. Only an acquire that had to wait for its lock takes a mutex here.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    begun: AtomicU64,
    granted: AtomicU64,
    locked: AtomicU64,
    timeouts: AtomicU64,
    cancelled: AtomicU64,
    failed: AtomicU64,
    hand_overs: AtomicU64,
    losses: AtomicU64,
    returns: AtomicU64,
    reaps: AtomicU64,
    health_checks: AtomicU64,
    connections: AtomicU64,
    held: AtomicU64,
    stalled: AtomicU64,
    waits: Mutex<Waits>,
}

impl Counters {
    /// Counts the start of an acquire.
    pub(crate) fn begins(&self) {
        self.begun.fetch_add(1, Ordering::Relaxed);
    }

    /// Takes back one count of `begins`. A thread that waits for another thread to finish with a
    /// lock object is already counted as an acquire. When its own acquire starts, that calls
    /// `begins` again, so without this the thread would count twice.
    pub(crate) fn begins_later(&self) {
        self.begun.fetch_sub(1, Ordering::Relaxed);
    }

    /// Counts the end of an acquire, and its wait if it had to wait. A thread that reads the
    /// statistics and sees this end also sees the start that `begins` has counted.
    pub(crate) fn ends(&self, status: Status, waited: Option<Duration>) {
        let outcome = match status {
            Status::Ok => &self.granted,
            Status::Locked => &self.locked,
            Status::Timeout => &self.timeouts,
            Status::Cancelled => &self.cancelled,
            _ => &self.failed,
        };
        outcome.fetch_add(1, Ordering::Release);
        if let Some(wait) = waited {
            lock(&self.waits).record(wait);
        }
    }

    /// Counts a lock that is held from now on. Call this after `ends`, or the statistics could show
    /// more held locks than acquires.
    pub(crate) fn holds(&self) {
        self.held.fetch_add(1, Ordering::Release);
    }

    /// Counts a hand-over. Call this after `ends`, or the statistics could show more hand-overs
    /// than acquires.
    pub(crate) fn handed_over(&self) {
        self.hand_overs.fetch_add(1, Ordering::Release);
    }

    /// Counts the end of a held lock.
    pub(crate) fn holds_no_more(&self) {
        self.held.fetch_sub(1, Ordering::Release);
    }

    /// Counts an acquire that begins, or ceases, to wait for the server.
    pub(crate) fn stalls(&self, begins: bool) {
        if begins {
            self.stalled.fetch_add(1, Ordering::Relaxed);
        } else {
            self.stalled.fetch_sub(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn lost(&self) {
        self.losses.fetch_add(1, Ordering::Release);
    }

    /// Counts a holder with `reconnect` that has kept its lock on a new connection.
    pub(crate) fn returned(&self) {
        self.returns.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn reaped(&self, count: u64) {
        self.reaps.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn checked(&self, count: u64) {
        self.health_checks.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn connected(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Reads the counters in the reverse of the order in which an acquire writes them. So a count
    /// never exceeds one that includes it, whatever other threads count meanwhile: for example,
    /// `held` never exceeds `acquires`.
    pub(crate) fn read(&self) -> Stats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Acquire);
        let (hand_overs, held, losses) =
            (read(&self.hand_overs), read(&self.held), read(&self.losses));
        let waits = lock(&self.waits).clone();
        let (acquires, locked, timeouts) =
            (read(&self.granted), read(&self.locked), read(&self.timeouts));
        let (cancelled, failed) = (read(&self.cancelled), read(&self.failed));
        let ended = acquires + locked + timeouts + cancelled + failed;
        let waiting = read(&self.begun).saturating_sub(ended);
        Stats {
            acquires,
            locked,
            timeouts,
            cancelled,
            failed,
            hand_overs,
            losses,
            returns: read(&self.returns),
            reaps: read(&self.reaps),
            health_checks: read(&self.health_checks),
            connections: read(&self.connections),
            held,
            waiting,
            stalled: read(&self.stalled).min(waiting),
            waits,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn waits(all: impl IntoIterator<Item = Duration>) -> Waits {
        let mut waits = Waits::default();
        for wait in all {
            waits.record(wait);
        }
        waits
    }

    #[test]
    fn percentiles_are_accurate_to_one_percent() {
        let waits = waits((1..=10_000).map(ms));
        for (percent, exact) in [(50.0, 5_000), (90.0, 9_000), (99.0, 9_900), (100.0, 10_000)] {
            let found = waits.percentile(percent);
            assert!(found >= ms(exact) && found <= ms(exact + exact / 100), "{percent}: {found:?}");
        }
        assert_eq!((waits.count(), waits.max()), (10_000, ms(10_000)));
        assert_eq!(waits.sum(), ms(10_000 * 10_001 / 2));
    }

    #[test]
    fn percentages_out_of_range_count_as_the_bounds() {
        let waits = waits([ms(3)]);
        for percent in [-1.0, 0.0, 50.0, 100.0, 1e300, f64::NAN, f64::INFINITY] {
            assert_eq!(waits.percentile(percent), ms(3), "{percent}");
        }
        assert_eq!(Waits::default().percentile(99.0), Duration::ZERO);
    }

    #[test]
    fn a_wait_counts_in_its_bucket_and_all_higher_ones() {
        let year = Duration::from_secs(31_622_400);
        let waits = waits([ms(0), ms(1), ms(1) + Duration::from_micros(1), ms(60_000), year]);
        let buckets = waits.buckets();
        let at = |bound| buckets.iter().find(|(at, _)| *at == bound).unwrap().1;
        assert_eq!([at(ms(1)), at(ms(2) + ms(1) / 2), at(ms(30_000))], [2, 3, 3]);
        assert_eq!([at(ms(60_000)), at(ms(300_000)), waits.count()], [4, 4, 5]);
        assert_eq!(waits.max(), year);
        assert_eq!(waits.percentile(100.0), year);
    }

    #[test]
    fn no_part_exceeds_its_whole_while_another_thread_counts() {
        let counters = Counters::default();
        let done = std::sync::atomic::AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for _ in 0..50_000 {
                    counters.begins();
                    counters.ends(Status::Ok, Some(ms(1)));
                    counters.handed_over();
                    counters.holds();
                    counters.lost();
                    counters.holds_no_more();
                }
                done.store(true, Ordering::Release);
            });
            while !done.load(Ordering::Acquire) {
                let stats = counters.read();
                let parts = [stats.hand_overs, stats.losses, stats.held, stats.waits.count()];
                assert!(parts.iter().all(|part| *part <= stats.acquires), "{stats:?}");
            }
        });
    }

    #[test]
    fn acquires_that_have_not_ended_count_as_waiting() {
        let counters = Counters::default();
        for _ in 0..7 {
            counters.begins();
        }
        use Status::*;
        for status in [Ok, Locked, Timeout, Cancelled, Refused] {
            counters.ends(status, None);
        }
        let stats = counters.read();
        assert_eq!([stats.acquires, stats.locked, stats.timeouts, stats.cancelled], [1; 4]);
        assert_eq!((stats.failed, stats.waiting), (1, 2));
    }
}
