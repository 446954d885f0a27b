//! The state of a reap scan: who was listed, and who has been heard since.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::time::Duration;

use super::io::{KnownBy, Suspect};
use crate::protocol::Time;
use crate::protocol::id::{MemberId, SharedConnectionId};
use crate::protocol::message::Record;

/// The most pings of a scan whose response channels stay subscribed while no echo has come. Without
/// a limit, a server that keeps losing echoes would make the subscriptions pile up.
const KEPT_WITHOUT_ECHO: u32 = 16;

/// One reap scan. It may take several pings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReapScan {
    /// The numbers of the pings for which a pong is accepted until the scan ends, even after newer
    /// pings were sent.
    kept: Range<u32>,
    /// The number of the ping from which the members' time to answer is measured. It is the first
    /// ping that all members on the scan's list have received.
    pub(super) timed: u32,
    /// When the time began that the members have for an answer before they are reaped. That is when
    /// the ping with the number `timed` came back as an echo, or when a later count of presence
    /// channels showed them on the lock channel.
    pub(super) since: Option<Time>,
    /// The first list: the members on the lock channel just before the scan's first ping, by the
    /// names of their connections.
    pub(super) listed: Option<Vec<Suspect>>,
    /// The members that have sent a ping or a pong during the scan, sorted.
    pub(super) heard: Vec<MemberId>,
    /// The shared connections that have sent a ping or a pong during the scan, sorted.
    pub(super) shared_ids: Vec<SharedConnectionId>,
    /// The listed members that have been silent for longer than they may be, and are about to be
    /// reaped.
    pub(super) overdue: Vec<Suspect>,
    /// When the contender asked for the second list.
    pub(super) relisted_at: Time,
    pub(super) step: ScanStep,
    /// How many reap scans in a row were started over because a search found members that their
    /// list had lacked.
    pub(super) restarts: u8,
    /// Compares the number of members that the server has counted with those that are listed or
    /// have answered, to tell whether `listed` lacks one. `None` once a member's time to answer is
    /// over: members are then taken off `listed`, which spoils the comparison.
    pub(super) coverage: Option<Coverage>,
}

/// The counts that show whether a silent member is missing from the list of connections that a reap
/// scan fetches at its start. That list is requested together with the scan's first ping. So if the
/// list is complete, each member that the server counted for the ping is on it or answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Coverage {
    /// How many answers were missing when the scan began. `None` if the server had not counted the
    /// members yet.
    missing_before: Option<u64>,
    /// The other members at the first ping.
    counted: u64,
    /// The members that have answered the scan's first ping, each with the id of its shared
    /// connection if it uses one.
    answered: BTreeMap<MemberId, Option<SharedConnectionId>>,
}

impl Coverage {
    fn has_answer_of(&self, suspect: &Suspect) -> bool {
        match suspect.known_by {
            KnownBy::Member(id) => self.answered.contains_key(&MemberId::Hex(id)),
            KnownBy::Legacy => self.answered.keys().any(|id| matches!(id, MemberId::Legacy(_))),
            KnownBy::SharedConnection(id) => self.answered.values().any(|on| *on == Some(id)),
        }
    }
}

/// The steps at the end of a reap scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum ScanStep {
    /// The members still have time to answer.
    #[default]
    Waiting,
    /// A silent member's time to answer is over. The cause could be a stalled server, so the
    /// contender has asked the server to count the members. A reply shows that the server works.
    Counting,
    /// The count has arrived. The contender has asked for a second list of connections, to confirm
    /// the suspects before it reaps them.
    Listing,
}

impl ReapScan {
    /// Begins a reap scan whose first ping has the number `first`. `missing` is how many members
    /// have not answered so far, or `None` if the server has not counted the members yet.
    pub(super) fn new(first: u32, missing: Option<u64>) -> Self {
        let coverage = Some(Coverage { missing_before: missing, ..Coverage::default() });
        Self { kept: first..first, timed: first, coverage, ..Self::default() }
    }

    /// Records ping `number`, and returns the pings whose response channels have to stay
    /// subscribed: those sent within `span` of the scan's start. A scan can take hours, so not all
    /// can stay, and a slow member answers the oldest pings first.
    pub(super) fn pings(&mut self, number: u32, now: Time, span: Duration) -> Range<u32> {
        let is_early = match self.since {
            Some(since) => now.saturating_sub(since) < span,
            None => number.saturating_sub(self.timed) < KEPT_WITHOUT_ECHO,
        };
        if is_early {
            self.kept.end = number + 1;
        }
        self.kept.clone()
    }

    /// Returns the first ping whose answers still count.
    pub(super) fn first(&self) -> u32 {
        self.kept.start
    }

    /// Records that a member, and its shared connection, is alive.
    pub(super) fn heard(&mut self, id: &MemberId, shared_id: Option<SharedConnectionId>) {
        if let Err(at) = self.heard.binary_search(id) {
            self.heard.insert(at, id.clone());
        }
        if let Some(shared_id) = shared_id
            && let Err(at) = self.shared_ids.binary_search(&shared_id)
        {
            self.shared_ids.insert(at, shared_id);
        }
    }

    /// Records how many other members the server has counted at ping `number`.
    pub(super) fn counted(&mut self, number: u32, others: u64) {
        if let Some(coverage) = self.coverage_of(number) {
            coverage.counted = others;
        }
    }

    /// Records an answer to ping `number`.
    pub(super) fn answered(&mut self, number: u32, record: &Record) {
        if number >= self.first() {
            self.heard(&record.id, record.shared_id);
        }
        if let Some(coverage) = self.coverage_of(number) {
            coverage.answered.insert(record.id.clone(), record.shared_id);
        }
    }

    fn coverage_of(&mut self, number: u32) -> Option<&mut Coverage> {
        if number == self.first() { self.coverage.as_mut() } else { None }
    }

    /// Tells whether more members are silent than the list of connections from the scan's start can
    /// account for. Answers to the scan's first ping may still be on their way. So at most as many
    /// members count as silent as were silent before the scan.
    pub(super) fn lacks_members(&self) -> bool {
        let (Some(listed), Some(coverage)) = (&self.listed, &self.coverage) else { return false };
        let missing = coverage.counted.saturating_sub(coverage.answered.len() as u64);
        let explained = listed.iter().filter(|one| !coverage.has_answer_of(one)).count();
        missing.min(coverage.missing_before.unwrap_or(missing)) > explained as u64
    }

    /// Returns the listed connections whose members have said nothing.
    pub(super) fn silent(&self) -> impl Iterator<Item = Suspect> {
        self.listed.iter().flatten().copied().filter(|suspect| !self.is_alive(suspect))
    }

    /// Keeps this scan from reaping the connections that `is_spared` accepts, by removing them from
    /// its list of members.
    pub(super) fn spare(&mut self, is_spared: impl Fn(&Suspect) -> bool) {
        if let Some(listed) = &mut self.listed {
            listed.retain(|suspect| !is_spared(suspect));
        }
    }

    fn is_alive(&self, suspect: &Suspect) -> bool {
        match suspect.known_by {
            KnownBy::Member(id) => self.heard.binary_search(&MemberId::Hex(id)).is_ok(),
            KnownBy::Legacy => self.heard.iter().any(|id| matches!(id, MemberId::Legacy(_))),
            KnownBy::SharedConnection(shared_id) => {
                self.shared_ids.binary_search(&shared_id).is_ok()
            }
        }
    }
}

/// The hash is for the explorer (`tests/model`), which treats scans that differ only in times and
/// ping numbers as the same.
impl Hash for ReapScan {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.since.is_some(), &self.listed, &self.heard, &self.shared_ids, self.step).hash(hasher);
        (&self.coverage, self.restarts).hash(hasher);
    }
}
