//! The period of `hold_at_least`, as an observer sees it.

use std::time::Duration;

use crate::base::unix_time::unix_time;

/// The hold period ([`hold_at_least`](crate::LockOptions::hold_at_least)) that a holder has
/// started. Readers share one hold period, which is reported for the reader whose hold period ends
/// last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Period {
    /// When the hold period ends, in milliseconds since the Unix epoch by the server's clock.
    pub ends_ms: u64,
    /// Whether the lock stays taken only because of the hold period: the holder does not answer,
    /// and has no reservation with which it could reconnect.
    pub is_alone: bool,
}

impl Period {
    /// Returns the time until the hold period ends, by this host's clock.
    pub fn left(&self) -> Duration {
        Duration::from_millis(self.ends_ms).saturating_sub(unix_time())
    }
}
