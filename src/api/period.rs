//! The period of `hold_at_least`, as an observer sees it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::protocol::{MemberId, wire};
use crate::resp::ListedEntry;

/// The period of [`hold_at_least`](crate::LockOptions::hold_at_least) that a holder has begun. Readers share one, which is
/// shown at the reader whose period ends last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Period {
    /// Its end, in milliseconds since the Unix epoch by the server's clock.
    pub ends_ms: u64,
    /// Whether only the period keeps the lock: the holder does not answer, and has no reservation to return by.
    pub is_alone: bool,
}

impl Period {
    /// Returns the time until its end, by this host's clock.
    pub fn left(&self) -> Duration {
        Duration::from_millis(self.ends_ms).saturating_sub(unix_time())
    }

    /// Finds the period of a holder among the entries of its lock.
    pub(crate) fn of(holder: &MemberId, is_away: bool, entries: &[ListedEntry]) -> Option<Self> {
        let its = |is_period: bool| {
            let kind =
                entries.iter().filter(move |it| wire::is_period(it.pong.as_bytes()) == is_period);
            let own = kind.filter(|it| wire::read_pong(it.pong.as_bytes(), 0).record.id == *holder);
            own.map(|entry| entry.expiry_ms).max()
        };
        let ends_ms = its(true)?;
        // The key of a period keeps the reservation of a dead holder beyond its time.
        let may_return = || its(false).is_some_and(|end| Duration::from_millis(end) > unix_time());
        Some(Self { ends_ms, is_alone: is_away && !may_return() })
    }
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
