//! What the requests of a client allow their scouts. Requests change it while the scouts run, and a
//! scout's session must never wait for them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// For how long a scout stays for the next request once it may not reap. Then its note has to do.
const LINGER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct ScoutLimits {
    /// The two ends count from this time.
    made_at: Instant,
    reaps_for: AtomicSpan,
    lasts_for: AtomicSpan,
    unavailable: AtomicSpan,
}

impl ScoutLimits {
    pub(super) fn new(made_at: Instant) -> Self {
        let [reaps_for, lasts_for, unavailable] = Default::default();
        Self { made_at, reaps_for, lasts_for, unavailable }
    }

    pub(super) fn allows_reap(&self, now: Instant) -> bool {
        now < self.made_at + self.reaps_for.get()
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.made_at + self.lasts_for.get() <= now
    }

    /// The longest unavailable timeout of the requests.
    pub(crate) fn unavailable(&self) -> Duration {
        self.unavailable.get()
    }

    pub(super) fn set_unavailable(&self, span: Duration) {
        self.unavailable.set(span);
    }

    pub(super) fn allow_reaps(&self, until: Instant) {
        let span = self.reaps_for.get().max(until.saturating_duration_since(self.made_at));
        self.lasts_for.set(span + LINGER);
        self.reaps_for.set(span);
    }

    pub(super) fn end(&self) {
        self.reaps_for.set(Duration::ZERO);
        self.lasts_for.set(Duration::ZERO);
    }
}

#[derive(Debug, Default)]
struct AtomicSpan(AtomicU64);

impl AtomicSpan {
    fn get(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Acquire))
    }

    fn set(&self, span: Duration) {
        self.0.store(span.as_nanos().try_into().unwrap_or(u64::MAX), Ordering::Release);
    }
}
