//! What an attempt knows of members that do not answer, and when the user has to hear of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

/// After this time the user is told of silent members, even if a reap may still succeed. By default that takes up to 21 s.
const REPORT_AFTER: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Silence {
    /// Whether a member has ever failed to answer in time.
    was_late: bool,
    /// Since when the waiter searches for silent members.
    pub(super) since: Option<Instant>,
    /// A command for reaping that the server has refused, with the server's error.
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

    /// Whether the silence has lasted so long that the user has to be told while the acquire still waits.
    pub(super) fn is_lasting(&self, unavailable: Duration, now: Instant) -> bool {
        self.has_lasted(if self.hindrance.is_some() { unavailable / 2 } else { REPORT_AFTER }, now)
    }

    /// Whether silent members are why an acquire gives up. If it `knows_place`, all members have answered, even the late ones.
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
