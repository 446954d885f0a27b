//! Finds out whether a URL without sentinels or a cluster leads to a new master, while the old
//! master refuses to renew reservations for lack of replicas. A holder must not close its
//! connection before that is certain, because only its subscription keeps out members that do not
//! see reservations.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// The first check comes after renewals were refused for the session timeout divided by this. So a
/// brief refusal opens no connection.
const FIRST_CHECK_PART: u32 = 8;
/// The time between two checks is the session timeout divided by this.
const SPACING_PART: u32 = 16;

/// A master that answers `NOREPLICAS` to a holder.
pub(crate) struct RefusingMaster<'a> {
    pub(crate) replication_id: &'a str,
    /// The time during which this master is known to have refused renewals and to have had
    /// `replication_id`. A different id that is seen outside this time proves no failover, because
    /// a master also gets a new id when it creates or frees its replication backlog.
    pub(crate) during: RangeInclusive<Instant>,
}

/// The checks of one client. Each uses a new connection, and all holders share the result.
#[derive(Debug, Default)]
pub struct MasterCheck {
    begun: Option<Instant>,
    is_running: bool,
    found: Option<FoundMaster>,
}

/// The master that the latest checks have reached.
#[derive(Debug)]
struct FoundMaster {
    replication_id: String,
    first_answered: Instant,
    last_asked: Instant,
}

impl MasterCheck {
    /// Whether the URL has led a new connection to another master than `own`, the one that refuses
    /// the holder's renewals. The two must have shown different replication ids at the same time,
    /// because one master can also change its id.
    pub(crate) fn has_found_other(&self, own: &RefusingMaster<'_>) -> bool {
        self.found.as_ref().is_some_and(|found| {
            found.replication_id != own.replication_id
                && *own.during.start() <= found.last_asked
                && found.first_answered <= *own.during.end()
        })
    }

    /// Returns `true` if a check is due for a holder with the session timeout `session`. The caller
    /// then has to run the check, and to call [`end`](Self::end).
    pub(crate) fn begin(
        &mut self,
        own: &RefusingMaster<'_>,
        session: Duration,
        now: Instant,
    ) -> bool {
        let is_due = !self.is_running
            && !self.has_found_other(own)
            && *own.during.start() + session / FIRST_CHECK_PART <= now
            && self.begun.is_none_or(|begun| begun + session / SPACING_PART <= now);
        if is_due {
            self.begun = Some(now);
            self.is_running = true;
        }
        is_due
    }

    /// Whether a check waits for its result.
    #[cfg(feature = "simulation")]
    pub fn is_running(&self) -> bool {
        self.is_running
    }

    /// Takes the result of a check. `None` if it has reached no master.
    pub fn end(&mut self, replication_id: Option<String>, now: Instant) {
        self.is_running = false;
        let earlier = self.found.take();
        let (Some(replication_id), Some(last_asked)) = (replication_id, self.begun) else { return };
        let same = earlier.filter(|found| found.replication_id == replication_id);
        let first_answered = same.map_or(now, |found| found.first_answered);
        self.found = Some(FoundMaster { replication_id, first_answered, last_asked });
    }
}
