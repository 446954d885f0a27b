//! Whether a lock is held, for threads that ask often. Reading it never waits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use crate::keepalive::{AtomicUptime, uptime};
use crate::machine::time_left;
use crate::protocol::Terms;

/// Without a session timeout, how late a health check may start.
const CHECK_SLACK: Duration = Duration::from_millis(100);

/// The state of a hold, and when the server last confirmed it.
#[derive(Default)]
pub(super) struct HoldStatus {
    is_held: AtomicBool,
    /// When the lock was last granted.
    granted: AtomicUptime,
    /// The confirmed time of the lock's connection, and its terms. They are replaced only while the lock is not held.
    confirmed: RwLock<Option<(Arc<AtomicUptime>, Terms)>>,
}

/// How certain a hold is.
#[derive(Clone, Copy)]
pub(crate) struct Certainty {
    /// The time since the server last confirmed it.
    pub(crate) age: Duration,
    /// How long it is still certain. `None` if the program must not believe in it any more.
    pub(crate) left: Option<Duration>,
}

impl HoldStatus {
    /// Notes the connection on which the next hold can begin.
    pub(super) fn joins_on(&self, confirmed: Arc<AtomicUptime>, terms: Terms) {
        *self.confirmed.write().unwrap_or_else(PoisonError::into_inner) = Some((confirmed, terms));
    }

    pub(super) fn begin(&self) {
        self.granted.advance(uptime());
        self.is_held.store(true, Ordering::Release);
    }

    pub(super) fn end(&self) {
        self.is_held.store(false, Ordering::Release);
    }

    pub(super) fn confirm(&self, at: Duration) {
        if let Ok(Some((confirmed, _))) = self.confirmed.try_read().as_deref() {
            confirmed.advance(at);
        }
    }

    /// `None` if the lock is not held.
    pub(super) fn certainty(&self) -> Option<Certainty> {
        let confirmed = self.confirmed.try_read().ok()?;
        let (confirmed, terms) =
            confirmed.as_ref().filter(|_| self.is_held.load(Ordering::Acquire))?;
        let age = confirmed.age();
        let mut left = time_left(*terms, age);
        if !terms.is_session() {
            // Only a late check ends such a hold. The checks begin with the grant.
            let is_in_time = |limit| age.min(self.granted.age()) <= limit + CHECK_SLACK;
            left = terms.believed_for().is_none_or(is_in_time).then(|| left.unwrap_or_default());
        }
        Some(Certainty { age, left })
    }
}
