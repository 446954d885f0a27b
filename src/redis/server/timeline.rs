//! Converts between instants and the times of a connection's deadline.

use std::time::Instant;

use crate::protocol::Time;

/// One moment, both as an `Instant` and as a [`Time`]. An `Instant` stands still while the machine is suspended. A `Time` has to
/// go on, or a holder would miss its deadline.
#[derive(Clone, Copy)]
pub(crate) struct Timeline(Instant, Time);

impl Timeline {
    pub(super) fn new(zero: Instant) -> Self {
        Self(zero, Time::ZERO)
    }

    /// Moves the clock forward so that `now` is at least `time`. This adds the time for which the machine was suspended.
    pub(crate) fn catch_up(&mut self, now: Instant, time: Time) {
        self.1 += time.saturating_sub(self.time(now));
    }

    pub(crate) fn time(self, now: Instant) -> Time {
        self.1 + now.saturating_duration_since(self.0)
    }

    pub(crate) fn instant(self, time: Time) -> Instant {
        self.0 + time.saturating_sub(self.1)
    }
}
