//! How often a client may fetch a full list of the server's connections, for its waiters or for an
//! eviction.

use std::ops::{Add, Sub};
use std::time::Duration;

use super::Allowance;

/// The average time between two full lists. Two lists in quick succession are allowed: on a server
/// that cannot list by id, a short attempt needs both to reap the members of a dead host.
const SPACING: Duration = Duration::from_secs(1);
/// The time that a list took is added to the wait for the next list, up to this limit.
const MOST_DELAY: Duration = Duration::from_secs(4);

/// Limits the rate of full lists. `T` is the type of a point in time.
pub(crate) struct ListLimit<T>(Allowance<T>);

impl<T> Default for ListLimit<T> {
    fn default() -> Self {
        Self(Allowance::default())
    }
}

impl<T: Copy + Ord + Add<Duration, Output = T> + Sub<Duration, Output = T>> ListLimit<T> {
    pub(crate) fn allows(&self, now: T) -> bool {
        self.0.has_room(SPACING, now)
    }

    pub(crate) fn is_unused_for(&self, span: Duration, now: T) -> bool {
        self.0.is_unused_for(span, now)
    }

    pub(crate) fn note_request(&mut self, now: T) {
        self.0.spend(SPACING, now);
    }

    pub(crate) fn note_reply(&mut self, took: Duration, now: T) {
        self.0.spend(took.min(MOST_DELAY), now);
    }

    /// Takes back a request that has not reached the server.
    pub(crate) fn refund(&mut self) {
        self.0.refund(SPACING);
    }
}
