//! The clock of deadlines.

use std::ops::{Add, AddAssign};
use std::time::Duration;

/// A moment on the clock that goes on while the machine is suspended. Deadlines use it, because the
/// other members go on counting a suspended holder's silence. An `Instant` and a contender's
/// [`Time`](super::Time) stand still then, so a deadline that counted from one of them would come
/// too late. This type keeps them apart:
///
/// ```compile_fail,E0308
/// # use portalock::protocol::{Deadline, HoldTimeouts, Time};
/// fn deadline(confirmed: Time, timeouts: HoldTimeouts) -> Deadline {
///     Deadline::after(confirmed, timeouts)
/// }
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uptime(Duration);

impl Uptime {
    /// The start of the machine.
    pub const ZERO: Self = Self(Duration::ZERO);

    /// Returns the moment that lies `span` after the start of the machine.
    pub const fn after_boot(span: Duration) -> Self {
        Self(span)
    }

    /// Returns the time between the start of the machine and this moment.
    pub const fn since_boot(self) -> Duration {
        self.0
    }

    /// Returns the time since `earlier`, or zero if that is later.
    pub fn saturating_duration_since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the time since `earlier`. `None` if that is later.
    pub fn checked_duration_since(self, earlier: Self) -> Option<Duration> {
        self.0.checked_sub(earlier.0)
    }

    /// Returns the moment that lies `span` earlier, but not before the start of the machine.
    #[must_use]
    pub fn saturating_sub(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(span))
    }
}

impl Add<Duration> for Uptime {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0 + span)
    }
}

impl AddAssign<Duration> for Uptime {
    fn add_assign(&mut self, span: Duration) {
        self.0 += span;
    }
}
