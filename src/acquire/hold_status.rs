//! Whether a lock is held, for threads that ask often. Reading it never waits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use crate::keepalive::{AtomicUptime, uptime};
use crate::protocol::Terms;

/// Without a session timeout, how late a health check may start.
const CHECK_SLACK: Duration = Duration::from_millis(100);

/// The state of a hold, and when the server last confirmed it.
pub(super) struct HoldStatus {
    is_held: AtomicBool,
    terms: Terms,
    /// When the lock was last granted.
    granted: AtomicUptime,
    /// The confirmed time of the lock's connection. It is replaced only while the lock is not held.
    confirmed: RwLock<Option<Arc<AtomicUptime>>>,
}

impl HoldStatus {
    pub(super) fn new(terms: Terms) -> Self {
        Self {
            is_held: AtomicBool::new(false),
            terms,
            granted: AtomicUptime::default(),
            confirmed: RwLock::default(),
        }
    }

    /// Notes the connection on which the next hold can begin.
    pub(super) fn joins_on(&self, confirmed: &Arc<AtomicUptime>) {
        *self.confirmed.write().unwrap_or_else(PoisonError::into_inner) = Some(confirmed.clone());
    }

    pub(super) fn begin(&self) {
        self.granted.advance(uptime());
        self.is_held.store(true, Ordering::Release);
    }

    /// The time of the latest grant. `None` if an `Instant` cannot be that early.
    pub(super) fn granted_at(&self) -> Option<Instant> {
        Instant::now().checked_sub(self.granted.age())
    }

    pub(super) fn end(&self) {
        self.is_held.store(false, Ordering::Release);
    }

    pub(super) fn confirm(&self, at: Duration) {
        if let Ok(Some(confirmed)) = self.confirmed.try_read().as_deref() {
            confirmed.advance(at);
        }
    }

    /// The confirmed time.
    pub(super) fn confirmed(&self) -> Duration {
        let confirmed = self.confirmed.read().unwrap_or_else(PoisonError::into_inner);
        confirmed.as_ref().map_or(Duration::ZERO, |at| at.get())
    }

    /// Whether the lock is held, and its deadline has not passed.
    pub(super) fn is_held(&self) -> bool {
        self.verified_age().is_some_and(|age| match self.terms {
            Terms::Session { timeout, .. } => age < timeout,
            // The grant counts as well, because the checks begin with it.
            Terms::Checks { .. } => {
                let age = age.min(self.granted.age());
                self.terms.believed_for().is_none_or(|limit| age <= limit + CHECK_SLACK)
            }
        })
    }

    /// The time since the server last confirmed the lock's connection. `None` if the lock is not held.
    pub(super) fn verified_age(&self) -> Option<Duration> {
        let confirmed = self.confirmed.try_read().ok()?;
        confirmed.as_ref().filter(|_| self.is_held.load(Ordering::Acquire)).map(|at| at.age())
    }
}
