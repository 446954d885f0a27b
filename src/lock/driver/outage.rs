//! What the acquires of one lock object know of an outage. Callers that wait behind them must not be told "busy" then.

use std::time::{Duration, Instant};

use crate::base::error::{Error, Status};

/// How long the server may take for its first answer.
const SILENCE: Duration = Duration::from_millis(500);
/// How long the knowledge outlasts an acquire. The acquire of the next caller needs a moment to meet the outage itself.
const MEMORY: Duration = Duration::from_millis(250);

/// A time in which acquires have had no answer of the server. Usually it lasts for one round trip.
pub(super) struct Unanswered {
    since: Instant,
    pub(super) error: Option<Error>,
    /// When the latest acquire has ended, unless one is running.
    pub(super) ended: Option<Instant>,
}

impl Unanswered {
    /// Begins such a time, or goes on with a recent one.
    pub(super) fn after(earlier: Option<Self>, now: Instant) -> Self {
        match earlier {
            Some(earlier) if earlier.is_recent(now) => Self { ended: None, ..earlier },
            _ => Self { since: now, error: None, ended: None },
        }
    }

    fn is_recent(&self, now: Instant) -> bool {
        self.ended.is_none_or(|ended| now < ended + MEMORY)
    }

    pub(super) fn outage(&self, now: Instant) -> Option<Error> {
        if !self.is_recent(now) {
            return None;
        }
        let silence = || Error::new(Status::Unresponsive, "the server does not answer");
        self.error.clone().or_else(|| (now >= self.since + SILENCE).then(silence))
    }
}
