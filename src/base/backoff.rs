//! Delays between repeated tries.

use std::time::Duration;

/// A delay that doubles with each use, up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub(crate) delay: Duration,
    longest: Duration,
}

impl Backoff {
    /// Takes the first and the longest delay.
    pub const fn from_millis(first: u64, longest: u64) -> Self {
        Self { delay: Duration::from_millis(first), longest: Duration::from_millis(longest) }
    }

    /// Returns the present delay, and doubles the next one.
    pub fn advance(&mut self) -> Duration {
        let next = self.longest.min(self.delay * 2);
        std::mem::replace(&mut self.delay, next)
    }
}
