//! The pause of a lock at a new master, as an observer sees it.

use std::time::Duration;

use super::Client;
use crate::machine::pause_hint;
use crate::resp::PauseLeft;

/// The time in which a server that has started or become master grants a lock to nobody new, so that holders with
/// [`reconnect`](crate::LockOptions::reconnect) can return. An observer sees it once an acquire has met it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pause {
    /// Its latest end, in milliseconds since the Unix epoch by the server's clock.
    pub ends_ms: u64,
    /// The time until then, when the server answered.
    pub left: Duration,
    /// Whether a member has stored it, for a holder with longer times. Then it also keeps out acquires without `reconnect`,
    /// and [`evict`](Client::evict) ends it.
    pub is_stored: bool,
}

impl Pause {
    /// `None` if nothing is left.
    pub(crate) fn of(found: PauseLeft) -> Option<Self> {
        let left = Some(found.longest()).filter(|left| !left.is_zero())?;
        let ends_ms = found.now_ms.saturating_add(left.as_millis() as u64);
        Some(Self { ends_ms, left, is_stored: !found.stored.is_zero() })
    }

    /// The pause of several locks together.
    pub(crate) fn of_all(all: impl IntoIterator<Item = Self>) -> Option<Self> {
        all.into_iter().reduce(|one, other| {
            let later = if one.ends_ms < other.ends_ms { other } else { one };
            Self { is_stored: one.is_stored || other.is_stored, ..later }
        })
    }
}

impl Client {
    /// For the command: the end of a message about a pause, which names `fixed_server` if the URL could have it.
    #[doc(hidden)]
    pub fn pause_hint(&self) -> &'static str {
        pause_hint(self.target().may_be_fixed())
    }
}
