//! Limits the average rate of costly commands, and allows short bursts.

use std::ops::{Add, Sub};
use std::time::Duration;

/// Each use costs some time. `T` is the type of a point in time.
pub(crate) struct Allowance<T> {
    /// The time until which the allowance is used up.
    spent_until: Option<T>,
}

impl<T> Default for Allowance<T> {
    fn default() -> Self {
        Self { spent_until: None }
    }
}

impl<T: Copy + Ord + Add<Duration, Output = T> + Sub<Duration, Output = T>> Allowance<T> {
    /// Whether the earlier uses reach at most `burst` into the future.
    pub(crate) fn has_room(&self, burst: Duration, now: T) -> bool {
        self.spent_until.is_none_or(|at| at <= now + burst)
    }

    pub(crate) fn is_unused_for(&self, span: Duration, now: T) -> bool {
        self.spent_until.is_none_or(|at| at + span <= now)
    }

    pub(crate) fn spend(&mut self, cost: Duration, now: T) {
        self.spent_until = Some(self.spent_until.map_or(now, |at| at.max(now)) + cost);
    }

    pub(crate) fn refund(&mut self, cost: Duration) {
        self.spent_until = self.spent_until.map(|at| at - cost);
    }
}
