//! What an attempt knows of members that do not answer, and when the user has to hear of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

/// After this time the user hears of a silence, although the waiter may still end it. That takes up to 21 s with the defaults.
const LONG: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Silence {
    /// Whether an answer was ever late.
    was_late: bool,
    /// Since when the waiter searches for silent members.
    pub(super) since: Option<Instant>,
    /// The command against them that the server refuses, with its error.
    hindrance: Option<Arc<str>>,
}

impl Silence {
    pub(super) fn note_late(&mut self) {
        self.was_late = true;
    }

    pub(super) fn note_scan(&mut self, is_scanning: bool, now: Instant) {
        self.since = is_scanning.then_some(now);
    }

    pub(super) fn note_hindrance(&mut self, what: Arc<str>) {
        self.hindrance = Some(what);
    }

    fn has_lasted(&self, span: Duration, now: Instant) -> bool {
        self.since.is_some_and(|since| now.saturating_duration_since(since) >= span)
    }

    /// Whether an acquire that goes on has to report it.
    pub(super) fn is_lasting(&self, unavailable: Duration, now: Instant) -> bool {
        self.has_lasted(if self.hindrance.is_some() { unavailable / 2 } else { LONG }, now)
    }

    /// Whether it is the reason why an acquire gives up. One that `knows_place` has had all answers, so a late one is no reason.
    pub(super) fn is_to_blame(
        &self,
        knows_place: bool,
        unavailable: Duration,
        now: Instant,
    ) -> bool {
        if knows_place { self.has_lasted(unavailable / 2, now) } else { self.was_late }
    }

    pub(super) fn describe(&self) -> String {
        const SILENT: &str = "some clients of the lock do not answer";
        // Usually an ACL forbids the command, or the server has renamed it.
        let hindered = |what| format!("{SILENT}, and the server refuses {what}");
        self.hindrance.as_ref().map_or_else(|| SILENT.to_owned(), hindered)
    }
}
