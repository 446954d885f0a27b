//! The state of a reap scan: who was listed, and who has been heard since.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::ops::Range;

use super::io::{KnownBy, Suspect};
use crate::protocol::Time;
use crate::protocol::id::{MemberId, SharedConnectionId};
use crate::protocol::message::Record;

/// The most pings of a scan whose response channels stay subscribed while no echo has come. Without a limit, a server that keeps
/// losing echoes would make the subscriptions pile up.
const KEPT_WITHOUT_ECHO: u32 = 16;

/// One reap scan. It may take several pings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReapScan {
    /// The pings whose answers count until the end of the scan.
    kept: Range<u32>,
    /// The first ping that all listed members have received.
    pub(super) timed: u32,
    /// When the members' time to answer began: at the echo of the ping `timed`, or at a later count of their presence channels.
    pub(super) since: Option<Time>,
    /// The first list: the members on the lock channel just before the scan's first ping, by the names of their connections.
    pub(super) listed: Option<Vec<Suspect>>,
    /// The members that have sent a ping or a pong during the scan, sorted.
    pub(super) heard: Vec<MemberId>,
    /// The shared connections that have sent a ping or a pong during the scan, sorted.
    pub(super) shared_ids: Vec<SharedConnectionId>,
    /// The listed members whose time is over.
    pub(super) overdue: Vec<Suspect>,
    /// When the contender asked for the second list.
    pub(super) relisted_at: Time,
    pub(super) step: ScanStep,
    /// How many scans in a row have ended because more members were found.
    pub(super) restarts: u8,
    /// The counts that show whether `listed` lacks a member. `None` once a member is overdue, because members are then taken off
    /// `listed`, which makes the counts useless.
    pub(super) coverage: Option<Coverage>,
}

/// The counts that show whether the first list lacks a member. The list and the scan's first ping are in one pipeline, so each
/// member that the ping has counted has to be on the list, or has to answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Coverage {
    /// How many answers were missing when the scan began. `None` if the server had not counted the members yet.
    missing_before: Option<u64>,
    /// The other members at the first ping.
    counted: u64,
    /// The members that have answered that ping, with their shared connections.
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
    /// The time is over. The contender has asked the server for a count. The reply shows that the server delivers messages.
    Counting,
    /// The server has replied. The contender has asked for the second list.
    Listing,
}

impl ReapScan {
    /// Begins a scan with ping `first`, because this many answers are missing.
    pub(super) fn new(first: u32, missing: Option<u64>) -> Self {
        let coverage = Some(Coverage { missing_before: missing, ..Coverage::default() });
        Self { kept: first..first, timed: first, coverage, ..Self::default() }
    }

    /// Records ping `number`, and returns the pings whose response channels have to stay subscribed: those sent within `span` of
    /// the scan's start. A scan can take hours, so not all can stay, and a slow member answers the oldest pings first.
    pub(super) fn pings(&mut self, number: u32, now: Time, span: Time) -> Range<u32> {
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

    /// Tells whether a silent member is missing on the first list. Answers to the scan's first ping may still be on their way, so
    /// the number of silent members is taken to be at most what it was before the scan.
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

    /// Takes connections off the first list, so that this scan does not reap them.
    pub(super) fn spare(&mut self, is_spared: impl Fn(&Suspect) -> bool) {
        self.listed.iter_mut().for_each(|listed| listed.retain(|suspect| !is_spared(suspect)));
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

/// The hash is for the explorer (`tests/model`), which treats scans that differ only in times and ping numbers as the same.
impl Hash for ReapScan {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.since.is_some(), &self.listed, &self.heard, &self.shared_ids, self.step).hash(hasher);
        (&self.coverage, self.restarts).hash(hasher);
    }
}
