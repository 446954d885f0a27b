//! Converts between instants and the times of a connection's deadline.

use std::time::Instant;

use crate::protocol::Uptime;

/// One moment, both as an `Instant` and as an [`Uptime`]. An `Instant` stands still while the
/// machine is suspended. An `Uptime` has to go on, or a holder would miss its deadline.
#[derive(Clone, Copy)]
pub(crate) struct Timeline {
    instant: Instant,
    time: Uptime,
}

impl Timeline {
    pub(super) fn new(zero: Instant) -> Self {
        Self { instant: zero, time: Uptime::ZERO }
    }

    /// Moves the clock forward so that `now` is at least `time`. This adds the time for which the
    /// machine was suspended.
    pub(crate) fn catch_up(&mut self, now: Instant, time: Uptime) {
        self.time += time.saturating_duration_since(self.time(now));
    }

    pub(crate) fn time(self, now: Instant) -> Uptime {
        self.time + now.saturating_duration_since(self.instant)
    }

    pub(crate) fn instant(self, time: Uptime) -> Instant {
        self.instant + time.saturating_duration_since(self.time)
    }
}
