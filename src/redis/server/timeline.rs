//! Converts between instants and the times of a connection's deadline.

use std::time::Instant;

use crate::protocol::Time;

/// One moment, both as an `Instant` and as a [`Time`]. An `Instant` stands still while the machine is suspended. A `Time` has to
/// go on, or a holder would miss its deadline.
#[derive(Clone, Copy)]
pub(crate) struct Timeline {
    instant: Instant,
    time: Time,
}

impl Timeline {
    pub(super) fn new(zero: Instant) -> Self {
        Self { instant: zero, time: Time::ZERO }
    }

    /// Moves the clock forward so that `now` is at least `time`. This adds the time for which the machine was suspended.
    pub(crate) fn catch_up(&mut self, now: Instant, time: Time) {
        self.time += time.saturating_sub(self.time(now));
    }

    pub(crate) fn time(self, now: Instant) -> Time {
        self.time + now.saturating_duration_since(self.instant)
    }

    pub(crate) fn instant(self, time: Time) -> Instant {
        self.instant + time.saturating_sub(self.time)
    }
}
