//! Converts between instants and the times of a connection's deadline.

use std::time::Instant;

use crate::protocol::Time;

/// One moment by both clocks. Instants stand still while the machine is suspended, and times go on.
#[derive(Clone, Copy)]
pub(crate) struct Timeline(Instant, Time);

impl Timeline {
    pub(super) fn new(zero: Instant) -> Self {
        Self(zero, Time::ZERO)
    }

    /// Notes that the time is at least `time` now.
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
