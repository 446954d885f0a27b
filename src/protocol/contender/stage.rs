//! The stages of an acquire. Each stage has only the data that it needs.

use std::hash::{Hash, Hasher};

use super::inheritance::Knowledge;
use super::io::Phase;
use super::reap_scan::{ReapScan, ScanStep};
use crate::protocol::Time;
use crate::protocol::holder_query::HolderQuery;
use crate::protocol::id::{HolderId, MemberId};
use crate::protocol::message::Mode;
use crate::protocol::probe::Probe;

#[derive(Clone, Debug)]
pub(super) enum Stage {
    /// A non-blocking acquire has not joined yet, and asks whether a member holds the lock.
    AskingHolder {
        /// The question whether a member holds the lock. `None` until the server has counted the
        /// members: with many readers, the question asks only a sample of them to answer.
        query: Option<HolderQuery>,
        /// When the acquire stops waiting for a holder to answer, and joins the lock channel.
        joins_at: Option<Time>,
    },
    /// The join pipeline is under way.
    Joining {
        /// Whether a ping has come since the subscription.
        heard_ping: bool,
    },
    /// The contender is on the lock channel and waits. The value is boxed, because a holder has
    /// none, and there may be many holders.
    Waiting(Box<Waiting>),
    /// The contender is leaving the lock channel, and goes into the line.
    EnteringLine {
        /// Whether the server has replied to the draw of a ticket.
        has_drawn: bool,
    },
    /// The contender is off the lock channel, and waits for its ticket.
    DrawingTicket,
    /// The contender is off the lock channel, until the line lets it come.
    InLine,
    /// The contender has sent the commands to leave the lock channel, and waits for the server's
    /// confirmation. It will join again.
    BackingOff(Rejoin),
    /// The contender is off the lock channel, because it backs off for a foreign member.
    BackedOff(Absence),
    /// The contender is on the lock channel, and holds the lock.
    Held(Holding),
    /// The leave pipeline is under way.
    Leaving {
        /// The mode in which the contender held the lock until now.
        held: Option<Mode>,
    },
    /// The contender has left the lock channel for good.
    Gone,
}

/// The data of a waiter on the lock channel.
#[derive(Clone, Debug, Default)]
pub(super) struct Waiting {
    pub(super) probe: Probe,
    pub(super) knowledge: Knowledge,
    /// The time of the waiter's first ping.
    pub(super) since: Time,
    /// The time of the first ping that some members have not answered.
    pub(super) asked_since: Time,
    /// Since when answers are overdue: the time limit of a delivered ping has passed, and some
    /// members are silent.
    pub(super) late_since: Option<Time>,
    /// When another reader last pinged for its reap scan.
    pub(super) scan_heard_at: Option<Time>,
    /// For a reader: how many other readers wait, by the latest count. `readers_ahead` is the
    /// lowest count that it has seen, and so an upper limit for the waiting readers that came
    /// before it.
    pub(super) other_readers: u32,
    pub(super) readers_ahead: Option<u32>,
    /// A random number below 65,536, which keeps waiters from acting at the same moment.
    pub(super) lot: u32,
    /// The number of repeated pings since `asked_since`.
    pub(super) repeats: u32,
    /// Whether any ping of this wait has been answered by all members. If so, the waiter knows
    /// which connection each member uses, except for foreign members.
    pub(super) has_met_all: bool,
    /// The reap scan, if one is under way.
    pub(super) reap_scan: Option<Box<ReapScan>>,
    /// The earliest time for the next notes about silent members.
    pub(super) next_notes: Time,
    /// The foreign readers that have answered the latest ping. `None` before the first answers.
    pub(super) foreign_readers: Option<Vec<MemberId>>,
    /// How often the waiter has repeated its ping early, because the only missing pongs were those
    /// of members that had left. `HURRIES` limits this number. It is reset when all members have
    /// answered.
    pub(super) hurries: u32,
    /// When the waiter first repeated a ping early, because members had left while it waited for
    /// their answers. The reap scan is also timed from here, or constant coming and going could put
    /// it off for ever.
    pub(super) hurried_since: Option<Time>,
    /// Whether the latest ping may have missed a member, so that its answers must not lead to a
    /// grant. Since that ping, a foreign member has pinged, or a holder has returned, or a rival
    /// ahead has pinged before an echo that may be late.
    pub(super) needs_new_ping: bool,
    pub(super) counted_at: Time,
    /// The last change in the queue: a member left, or all members had answered.
    pub(super) queue_changed_at: Time,
    /// The time of the latest ping of a member ahead. Its ping checks all members, so this waiter
    /// can skip its own check.
    pub(super) checked_at: Time,
}

impl Waiting {
    pub(super) fn new(now: Time, probe: Probe, lot: u32) -> Self {
        Self { probe, since: now, asked_since: now, lot, ..Self::default() }
    }

    /// Records that all members have answered, which ends any reap scan.
    pub(super) fn resolve(&mut self, now: Time) {
        self.probe = Probe::Resolved { at: now };
        self.has_met_all = true;
        self.late_since = None;
        self.scan_heard_at = None;
        self.reap_scan = None;
        self.repeats = 0;
        self.hurries = 0;
        self.hurried_since = None;
        self.counted_at = now;
        self.queue_changed_at = now;
    }

    /// Tells whether the reap scan waits for a reply of the server.
    pub(super) fn is_about_to_reap(&self) -> bool {
        self.reap_scan.as_ref().is_some_and(|scan| scan.step != ScanStep::Waiting)
    }

    pub(super) fn is_resolved(&self) -> bool {
        matches!(self.probe, Probe::Resolved { .. })
    }
}

/// How a contender comes back to the lock channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejoin {
    /// At once, with this id. A higher id than before puts the contender after the members that
    /// came before it.
    As(HolderId),
    /// After a foreign member has had time to take the lock.
    Later(Option<ForeignTurn>),
}

/// A contender that backs off: it is off the lock channel for a foreign member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Absence {
    pub(super) since: Time,
    pub(super) counted_at: Time,
    pub(super) turn: Option<ForeignTurn>,
}

impl Absence {
    /// Returns the state of a contender that asks, before its first join, whether waiters are
    /// backing off for foreign members.
    pub(super) fn before_join() -> Self {
        let turn = ForeignTurn { until: Time::MAX, of: ForeignMembers::BeforeJoin };
        Self { since: Time::ZERO, counted_at: Time::ZERO, turn: Some(turn) }
    }

    pub(super) fn is_before_join(&self) -> bool {
        self.turn.is_some_and(|turn| turn.of == ForeignMembers::BeforeJoin)
    }
}

/// The turn of foreign members: the time for which the lock channel is left to them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ForeignTurn {
    /// The latest time until which the waiters stay off the lock channel for the foreign members.
    pub(super) until: Time,
    pub(super) of: ForeignMembers,
}

/// The foreign members whose turn it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ForeignMembers {
    /// Members of a portalocker newer than 3.2 come to the lock channel again and again, and leave
    /// it between two attempts.
    OnChannel,
    /// The waiters back off for a member of portalocker 3.2 or older, which waits without joining
    /// the lock channel. `was_empty` says that the channel has been seen empty since. The next
    /// member on it is then that foreign member, or has come in its place. The waiters stop backing
    /// off when it leaves.
    OffChannel { was_empty: bool },
    /// Before its first join, the contender has found other waiters backing off for foreign members
    /// of the kind `OnChannel`. It stays off the lock channel too, and joins when those waiters do.
    BeforeJoin,
}

impl ForeignTurn {
    /// Tells whether the contender has to stay off the lock channel for longer, so that foreign
    /// members can get the lock. `members` is the latest count of the channel's subscribers.
    pub(super) fn lasts(&mut self, now: Time, members: u64) -> bool {
        if now >= self.until {
            return false;
        }
        match &mut self.of {
            ForeignMembers::OffChannel { was_empty } if members == 0 => *was_empty = true,
            ForeignMembers::OffChannel { was_empty: true } => self.until = now,
            ForeignMembers::OffChannel { .. }
            | ForeignMembers::OnChannel
            | ForeignMembers::BeforeJoin => {}
        }
        true
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Holding {
    /// Whether the holder has offered a turn to the foreign members.
    pub(super) offered_turn: bool,
    /// The number of the latest verification.
    pub(super) verify: u32,
    /// When a writer last pinged this holder, or else the time of the grant.
    pub(super) asked_at: Time,
}

impl Stage {
    pub(super) fn phase(&self) -> Phase {
        match self {
            Self::Joining { .. } => Phase::Joining,
            Self::Waiting(_) => Phase::Waiting,
            Self::EnteringLine { .. } => Phase::EnteringLine,
            Self::AskingHolder { .. } | Self::DrawingTicket => Phase::DrawingTicket,
            Self::InLine => Phase::InLine,
            Self::BackingOff(_) => Phase::BackingOff,
            Self::BackedOff(_) => Phase::BackedOff,
            Self::Held(_) => Phase::Held,
            Self::Leaving { .. } => Phase::Leaving,
            Self::Gone => Phase::Gone,
        }
    }
}

/// The hash is for the explorer (`tests/model`), which treats stages that differ only in their
/// times as the same.
impl Hash for Stage {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.phase().hash(hasher);
        match self {
            Self::AskingHolder { query, joins_at } => (query, joins_at.is_some()).hash(hasher),
            Self::Joining { heard_ping } => heard_ping.hash(hasher),
            Self::Waiting(waiting) => {
                (waiting.needs_new_ping, &waiting.probe, &waiting.reap_scan).hash(hasher);
                (&waiting.foreign_readers, waiting.hurries, waiting.has_met_all).hash(hasher);
            }
            Self::EnteringLine { has_drawn } => has_drawn.hash(hasher),
            Self::BackingOff(Rejoin::As(id)) => id.hash(hasher),
            Self::Leaving { held } => held.hash(hasher),
            Self::BackedOff(absence) => absence.is_before_join().hash(hasher),
            Self::BackingOff(Rejoin::Later(_))
            | Self::DrawingTicket
            | Self::InLine
            | Self::Held(_)
            | Self::Gone => {}
        }
    }
}
