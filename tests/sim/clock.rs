//! The monotonic clock of one machine.

use std::time::{Duration, Instant};

use portalock::protocol::Uptime;
use portalock::simulation::Now;

use crate::agenda::Moment;
use crate::dice::Dice;

#[derive(Clone, Copy)]
pub struct Clock {
    /// The start of the run. This is the only real time, and nothing depends on it.
    base: Instant,
    /// Its nanoseconds in a true microsecond.
    rate: u64,
}

impl Default for Clock {
    fn default() -> Self {
        Self { base: Instant::now(), rate: 1_000 }
    }
}

impl Clock {
    /// Returns a true clock, or one that is 1 % fast or slow.
    pub fn draw(dice: &mut Dice, drifts: bool) -> Self {
        let exact = Self::default();
        if drifts { Self { rate: dice.pick(&[990, 1_010]), ..exact } } else { exact }
    }

    /// Returns a clock that is 10 % fast, which is more than the library allows for.
    pub fn fast() -> Self {
        Self { rate: 1_100, ..Self::default() }
    }

    pub fn elapsed(self, now: Moment) -> Duration {
        Duration::from_nanos(now * self.rate)
    }

    pub fn instant(self, now: Moment) -> Instant {
        self.base + self.elapsed(now)
    }

    pub fn at(self, now: Moment) -> Now {
        Now { instant: self.instant(now), uptime: Uptime::after_boot(self.elapsed(now)) }
    }

    /// Returns how long `span` really is, rounded up. A timer must not be handled too early.
    pub fn true_span(self, span: Duration) -> Moment {
        (span.as_nanos() as u64).div_ceil(self.rate)
    }

    pub fn moment(self, at: Instant) -> Moment {
        self.true_span(at.saturating_duration_since(self.base))
    }
}
