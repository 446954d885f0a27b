//! Tracks whether the acquires of one lock object can reach the server. A binding asks on behalf of
//! threads that wait for their turn at the object: during an outage they must get the server's
//! error, and not "locked".

use std::time::{Duration, Instant};

use crate::base::error::{Error, Status};

/// After this time without a first answer, the server counts as unresponsive.
const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(500);
/// How long an outage is remembered after an acquire has ended. Otherwise the server would look
/// healthy until the next acquire has failed to reach it too.
const REMEMBERED_FOR: Duration = Duration::from_millis(250);

/// A span of time in which acquires have had no answer from the server. Usually it lasts for one
/// round trip.
pub(super) struct Unanswered {
    since: Instant,
    pub(super) error: Option<Error>,
    /// When the latest acquire ended. `None` while one is running.
    pub(super) ended: Option<Instant>,
}

impl Unanswered {
    /// Continues the `earlier` span if its acquire has ended recently, and otherwise begins a new
    /// one.
    pub(super) fn after(earlier: Option<Self>, now: Instant) -> Self {
        match earlier {
            Some(earlier) if earlier.is_recent(now) => Self { ended: None, ..earlier },
            _ => Self { since: now, error: None, ended: None },
        }
    }

    fn is_recent(&self, now: Instant) -> bool {
        self.ended.is_none_or(|ended| now < ended + REMEMBERED_FOR)
    }

    /// The error that keeps the acquires from using the server, if there is one, and when the span
    /// began.
    pub(super) fn outage(&self, now: Instant) -> Option<(Error, Instant)> {
        if !self.is_recent(now) {
            return None;
        }
        let silence = || Error::new(Status::Unresponsive, "the server does not answer");
        let error = self
            .error
            .clone()
            .or_else(|| (now >= self.since + UNRESPONSIVE_AFTER).then(silence))?;
        Some((error, self.since))
    }
}
