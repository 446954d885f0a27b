//! Whether a lock is held, for threads that ask often. Reading it takes no mutex.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::{Duration, Instant};

use crate::base::options::LockOptions;
use crate::keepalive::{AtomicInstant, ClockTime, TIMER_SLACK, prepare_upper_time, upper_time};

/// The state of a hold, and when the server last confirmed it.
pub(super) struct HoldStatus {
    is_held: AtomicBool,
    /// How old a confirmation can be while the health checks work. `None` without health checks.
    allowed_age: Option<Duration>,
    /// When the server last confirmed the lock.
    verified: AtomicInstant,
    /// When the lock was last granted. Read only while the lock is held.
    granted: AtomicInstant,
    /// If the client shares connections: when the server last confirmed the one of this lock. One value serves all locks
    /// of a connection.
    shared: Option<RwLock<Option<Arc<AtomicInstant>>>>,
    known: OnceLock<&'static KnownHold>,
}

/// What is known of a hold. It can be read without the lock object.
#[derive(Default)]
pub struct KnownHold {
    /// Until when the lock is held unless [`HoldStatus::end`] is called first.
    ///
    /// If that is not known, this is a small number, which is a time of the past. Each end of a hold leaves another
    /// number here. So a thread that has looked at the hold before its end finds a change, and notes nothing.
    until: AtomicU64,
    /// When the server last confirmed the lock. If the connection is shared, this is the end of time, because only the
    /// lock object knows the connection.
    verified: AtomicU64,
}

impl KnownHold {
    /// Whether the lock is held. `false` can also mean that this is not known.
    pub(crate) fn is_held(&self) -> bool {
        ClockTime::coarse() < ClockTime(self.until.load(Ordering::Acquire))
    }

    /// The time since the server last confirmed the lock, in nanoseconds. `None` if that is not known.
    pub(crate) fn verified_age(&self) -> Option<u64> {
        let until = self.until.load(Ordering::Acquire);
        let verified = self.verified.load(Ordering::Acquire);
        if verified >= until {
            return None;
        }
        let now = upper_time().0;
        if now < until { now.checked_sub(verified) } else { None }
    }

    pub(crate) fn forget(&self) {
        static LATEST: AtomicU64 = AtomicU64::new(0);
        self.until.store(LATEST.fetch_add(1, Ordering::Relaxed) + 1, Ordering::SeqCst);
    }
}

impl HoldStatus {
    pub(super) fn new(options: &LockOptions, shares_connections: bool) -> Self {
        let every = options.health_check_interval;
        let deadline = every.min(options.unavailable_timeout);
        Self {
            is_held: AtomicBool::new(false),
            // The keep-alive thread can start a check late by this time.
            allowed_age: (!every.is_zero()).then(|| every + deadline + TIMER_SLACK),
            verified: AtomicInstant::now(),
            granted: AtomicInstant::now(),
            shared: shares_connections.then(RwLock::default),
            known: OnceLock::new(),
        }
    }

    /// Sets the place that shows what is known of the hold.
    pub(super) fn keep_known_in(&self, place: &'static KnownHold) {
        prepare_upper_time();
        let verified = if self.shared.is_some() { ClockTime::MAX } else { self.verified.time() };
        place.verified.store(verified.0, Ordering::Release);
        let _ = self.known.set(place);
    }

    /// Notes the connection on which the next hold can begin.
    pub(super) fn joins_on(&self, confirmed: &Arc<AtomicInstant>) {
        if let Some(shared) = &self.shared {
            let mut shared = shared.write().unwrap_or_else(PoisonError::into_inner);
            *shared = Some(confirmed.clone());
        }
    }

    pub(super) fn begin(&self) {
        self.granted.advance(Instant::now());
        self.is_held.store(true, Ordering::Release);
    }

    pub(super) fn end(&self) {
        // In this order: see `KnownHold::until`.
        self.is_held.store(false, Ordering::SeqCst);
        if let Some(place) = self.known.get() {
            place.forget();
        }
    }

    pub(super) fn confirm(&self, at: Instant) {
        self.verified.advance(at);
        if let Some(place) = self.known.get() {
            // The place may serve another lock by now. Then that lock was confirmed later, and this changes nothing.
            place.verified.fetch_max(self.verified.time().0, Ordering::AcqRel);
        }
    }

    /// Whether the lock is held, and the last confirmation is as recent as the health checks require.
    pub(super) fn is_held(&self) -> bool {
        // This comes before the look at the hold: see `KnownHold::until`.
        let place = self.known.get().map(|place| (place, place.until.load(Ordering::SeqCst)));
        let is_held = self.is_confirmed();
        if let (true, Some((place, before))) = (is_held, place) {
            let until = self.certain_until().0;
            let _ =
                place.until.compare_exchange(before, until, Ordering::SeqCst, Ordering::Relaxed);
        }
        is_held
    }

    fn is_confirmed(&self) -> bool {
        // The grant counts as well, because the checks begin with it.
        let is_recent = |limit| {
            self.verified.is_within(limit)
                || self.granted.is_within(limit)
                || self.shared().is_some_and(|shared| shared.is_within(limit))
        };
        self.is_held.load(Ordering::SeqCst) && self.allowed_age.is_none_or(is_recent)
    }

    fn certain_until(&self) -> ClockTime {
        self.allowed_age.map_or(ClockTime::MAX, |limit| {
            let own = self.verified.within_until(limit).max(self.granted.within_until(limit));
            self.shared().map_or(own, |shared| shared.within_until(limit).max(own))
        })
    }

    /// The time since the server last confirmed the lock or its shared connection. `None` if the lock is not held.
    pub(super) fn verified_age(&self) -> Option<Duration> {
        if self.shared.is_none() && self.known.get().is_some() {
            // Notes the hold, so that the next call can read the age there.
            self.is_held();
        }
        self.is_held.load(Ordering::Acquire).then(|| {
            let own = self.verified.age();
            self.shared().map_or(own, |shared| shared.age().min(own))
        })
    }

    fn shared(&self) -> Option<Arc<AtomicInstant>> {
        self.shared.as_ref()?.try_read().ok()?.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    fn hold_in(place: &'static KnownHold, shares_connections: bool) -> HoldStatus {
        let status = HoldStatus::new(&LockOptions::new(), shares_connections);
        status.keep_known_in(place);
        status.begin();
        status
    }

    #[test]
    fn the_known_age_is_never_too_small() {
        static PLACE: LazyLock<KnownHold> = LazyLock::new(KnownHold::default);
        let place = &*PLACE;
        let status = hold_in(place, false);
        assert!(status.is_held());
        for _ in 0..10 {
            let confirmed = Instant::now();
            status.confirm(confirmed);
            std::thread::sleep(Duration::from_millis(2));
            let least = confirmed.elapsed();
            assert!(Duration::from_nanos(place.verified_age().unwrap()) >= least);
        }

        // The next lock in the same place shares its connection, which this place does not know.
        status.end();
        let status = hold_in(place, true);
        assert!(status.is_held() && place.is_held());
        assert_eq!(place.verified_age(), None);
    }

    #[test]
    fn nothing_is_noted_after_the_end_of_a_hold() {
        static PLACE: LazyLock<KnownHold> = LazyLock::new(KnownHold::default);
        let place = &*PLACE;
        let status = hold_in(place, false);
        assert!(!place.is_held() && status.is_held() && place.is_held());
        status.end();
        assert!(!place.is_held() && !status.is_held() && !place.is_held());

        assert_eq!(place.verified_age(), None);

        let over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !over.load(Ordering::Relaxed) {
                    status.is_held();
                }
            });
            let is_wrong = (0..20_000).any(|_| {
                status.begin();
                status.end();
                place.is_held()
            });
            over.store(true, Ordering::Relaxed);
            assert!(!is_wrong, "held after the end");
        });
    }
}
