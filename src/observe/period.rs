//! The period of `hold_at_least`, as an observer sees it.

use std::time::Duration;

use crate::base::unix_time::unix_time;

/// The period of [`hold_at_least`](crate::LockOptions::hold_at_least) that a holder has begun.
/// Readers share one, which is shown at the reader whose period ends last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Period {
    /// Its end, in milliseconds since the Unix epoch by the server's clock.
    pub ends_ms: u64,
    /// Whether only the period keeps the lock: the holder does not answer, and has no reservation
    /// to return by.
    pub is_alone: bool,
}

impl Period {
    /// Returns the time until its end, by this host's clock.
    pub fn left(&self) -> Duration {
        Duration::from_millis(self.ends_ms).saturating_sub(unix_time())
    }
}
