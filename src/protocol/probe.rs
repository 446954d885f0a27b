//! One ping and its answers.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use super::Time;
use super::id::MemberId;
use super::message::Audience;

/// The state of the latest ping.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// Answers may be missing. The box keeps the enum small.
    Open(Box<Open>),
    /// All members that were counted at the ping have answered.
    Resolved {
        /// The time of the last answer.
        at: Time,
    },
}

impl Default for Probe {
    fn default() -> Self {
        Self::Resolved { at: Time::ZERO }
    }
}

/// A ping that is not resolved yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Open {
    /// The time of the ping, or of the latest answer.
    pub(super) at: Time,
    /// How long to wait for the next answer before the next ping.
    pub(super) patience: Duration,
    /// The members that have to answer.
    pub(super) audience: Audience,
    /// Whether the own ping has come back on the lock channel. The roster is valid from then on.
    pub(super) echoed: bool,
    /// How many other members have to answer. `None` until the server has replied.
    pub(super) expected: Option<u64>,
    /// How many members the server counted.
    pub(super) members: u64,
    /// The members that have answered, sorted.
    pub(super) answered: Vec<MemberId>,
    /// The members that have sent `left` since the ping came back, sorted. A later count may be
    /// lower by this many members.
    pub(super) left: Vec<MemberId>,
}

impl Open {
    pub(super) fn new(at: Time, patience: Duration, audience: Audience) -> Self {
        Self { at, patience, audience, ..Self::default() }
    }

    /// Tells whether the server has executed the ping. Until then no member owes an answer.
    pub(super) fn is_delivered(&self) -> bool {
        self.echoed || self.expected.is_some()
    }

    /// Records an answer. Each member counts once.
    pub(super) fn heard(&mut self, now: Time, id: MemberId) {
        if let Err(at) = self.answered.binary_search(&id) {
            self.answered.insert(at, id);
            // Each answer restarts the wait, so that the ping is not repeated while many members
            // are still answering.
            self.at = now;
        }
    }

    /// Records that a member has left.
    pub(super) fn left(&mut self, id: MemberId) {
        if let Err(at) = self.left.binary_search(&id) {
            self.left.insert(at, id);
        }
    }

    /// Tells whether a new count shows that a member has gone without a `left` event.
    pub(super) fn misses_somebody(&self, members: u64) -> bool {
        members + (self.left.len() as u64) < self.members
    }

    /// Tells whether all missing answers are those of members that have sent `left` since the ping.
    /// Such answers can take long: a member that has released its lock reads the ping only with its
    /// next acquire, or after a while.
    pub(super) fn awaits_only_leavers(&self) -> bool {
        let silent = self.left.iter().filter(|id| self.answered.binary_search(id).is_err()).count();
        let heard = (self.answered.len() + silent) as u64;
        silent > 0 && self.expected.is_some_and(|expected| heard >= expected)
    }

    /// Returns how many answers are missing, if the server has counted the members.
    pub(super) fn missing(&self) -> Option<u64> {
        Some(self.expected?.saturating_sub(self.answered.len() as u64))
    }

    pub(super) fn is_complete(&self) -> bool {
        let heard = self.answered.len() as u64;
        self.echoed && self.expected.is_some_and(|expected| heard >= expected)
    }
}

/// The hash is for the explorer (`tests/model`), which treats states that differ only in their
/// times as the same state.
impl Hash for Probe {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self {
            Probe::Open(open) => {
                (1u8, open.echoed, open.expected, open.members, &open.answered).hash(hasher);
                (&open.left, open.audience).hash(hasher);
            }
            Probe::Resolved { .. } => 2u8.hash(hasher),
        }
    }
}
