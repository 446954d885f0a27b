//! How often a client may fetch a full list of the server's connections, for its waiters or for an
//! eviction.

use std::ops::{Add, Sub};
use std::time::Duration;

/// The average time between two full lists. Two lists in quick succession are allowed: on a server
/// that cannot list by id, a short attempt needs both to reap the members of a dead host.
const SPACING: Duration = Duration::from_secs(1);
/// The time that a list took is added to the wait for the next list, up to this limit.
const MOST_DELAY: Duration = Duration::from_secs(4);

/// Limits the rate of full lists. `T` is the type of a point in time.
pub(crate) struct ListLimit<T> {
    /// The time until which the allowance for full lists is used up. Each list moves it `SPACING`
    /// further ahead. No list is allowed while it is more than `SPACING` in the future, so at most
    /// two lists come in quick succession.
    spent_until: Option<T>,
}

impl<T> Default for ListLimit<T> {
    fn default() -> Self {
        Self { spent_until: None }
    }
}

impl<T: Copy + Ord + Add<Duration, Output = T> + Sub<Duration, Output = T>> ListLimit<T> {
    pub(crate) fn allows(&self, now: T) -> bool {
        self.spent_until.is_none_or(|at| at <= now + SPACING)
    }

    pub(crate) fn is_unused_for(&self, span: Duration, now: T) -> bool {
        self.spent_until.is_none_or(|at| at + span <= now)
    }

    pub(crate) fn note_request(&mut self, now: T) {
        self.spent_until = Some(self.spent_until.map_or(now, |at| at.max(now)) + SPACING);
    }

    pub(crate) fn note_reply(&mut self, took: Duration, now: T) {
        self.spent_until = self.spent_until.map(|at| at.max(now) + took.min(MOST_DELAY));
    }

    /// Takes back a request that has not reached the server.
    pub(crate) fn refund(&mut self) {
        self.spent_until = self.spent_until.map(|at| at - SPACING);
    }
}
