//! The inputs and outputs of a [`Hold`](super::Hold).

use std::sync::Arc;

use crate::protocol::contender::{self, Phase};
use crate::protocol::{HoldTimeouts, HolderId, Mode, Mutant, Mutation, Time};

/// What a hold goes by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Rules {
    /// The mode in which it wants the lock.
    pub mode: Mode,
    /// The times by which it holds.
    pub timeouts: HoldTimeouts,
    /// See [`Timing::unavailable`](crate::protocol::Timing::unavailable).
    pub unavailable: Time,
    /// A member that waits for an entry learns within this time that it is gone.
    pub check_interval: Time,
    /// Whether it has a reservation. Otherwise it looks for those of others.
    pub reserves: bool,
    /// Whether an exclusive grant needs a fencing token.
    pub fencing: bool,
    /// Whether its job runs once in a period. Then it needs the server's word that there is none.
    pub has_periods: bool,
    /// The length of a period that begins with the grant.
    pub period: Option<Time>,
}

/// The entry of a reservation on the server.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The id of the member that has acquired the lock. It stays when the holder returns as another member.
    pub id: HolderId,
    /// The mode of the hold.
    pub mode: Mode,
    /// How long the entry lives after a claim.
    pub life: Time,
    /// The part of that which the member's own times and the topology need. The URL, or sentinels behind a plain one, may ask for more.
    pub needed: Time,
    /// The key that says since when the server is the master.
    pub master_key: String,
    /// The terms in which masters have confirmed it.
    pub term: EntryTerm,
}

/// In which terms masters have confirmed an entry.
#[derive(Clone, Debug, Default)]
pub enum EntryTerm {
    /// In none yet.
    #[default]
    None,
    /// In one.
    First(Arc<str>),
    /// In several. This is the latest one.
    Later(Arc<str>),
}

impl Entry {
    /// Notes that a master has confirmed it in this term. `is_held` says that the program has had the grant before.
    pub fn confirm_in(&mut self, term: &str, is_held: bool) {
        self.term = match &self.term {
            EntryTerm::First(known) | EntryTerm::Later(known) if **known == *term => return,
            _ if is_held => EntryTerm::Later(term.into()),
            _ => EntryTerm::First(term.into()),
        };
    }

    /// Returns the term in which the lock needs no pause after this hold. A writer that has held it since an earlier term
    /// proves that nobody else can return.
    pub fn ends_pause_of(&self, mutation: Mutation) -> Option<&str> {
        let is_alone = self.mode == Mode::Exclusive || mutation.is(Mutant::ReaderEndsPause);
        if let (EntryTerm::Later(term), true) = (&self.term, is_alone) { Some(term) } else { None }
    }

    /// Returns the only term in which another connection may remove it, if there is one. When the pause at the new master
    /// has ended, the entry at the old one has to outlive that master's authority.
    pub fn removable_in(&self, mutation: Mutation) -> Option<&str> {
        self.ends_pause_of(mutation).filter(|_| !mutation.is(Mutant::RemoveAtOldMaster))
    }
}

/// One entry among the reservations of a lock.
#[derive(Clone, Debug)]
pub struct StoredEntry {
    /// The name of the lock, with its prefix.
    pub channel: String,
    /// The mode of the hold.
    pub mode: Mode,
    /// The id of the holder that has made it.
    pub holder: String,
    /// Whether it is a period, and not a reservation.
    pub is_period: bool,
}

/// What has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// The contender is in this phase. This comes before the inputs for its outputs.
    Phase(Phase),
    /// The first join is about to be sent. A claim that goes before it costs no round trip.
    Starts,
    /// The contender has sent a join.
    Joined {
        /// Whether it has not pinged yet.
        is_first: bool,
        /// Whether it has a seat.
        seated: bool,
    },
    /// The contender has sent a ping.
    Pinged,
    /// The contender has granted the lock.
    Promoted,
    /// A holder has returned, and the contender gives its grant back.
    Yields,
    /// The program has released the lock or given up. The commands of the leave come next.
    Leaves,
    /// The reply to [`Output::CheckKeys`].
    KeysChecked(KeyCheck),
    /// The reply to [`Output::Claim`].
    Claimed(Verdict),
    /// The reply to [`Output::DrawToken`].
    Token(u64),
    /// The reply to [`Output::AskAlive`].
    Alive,
    /// The reply to [`Output::StorePeriod`]: whether the server has stored it.
    PeriodStored(bool),
    /// All that has arrived is read, and the connection still stands.
    CaughtUp(Evidence),
    /// The program wants a period of this length, unless the hold has one.
    BeginPeriod(Time),
    /// The job has not started, and the removal of its period is sent.
    PeriodUnused,
    /// The program wants to know whether its reservation still stands.
    Verify,
    /// The hold has to go by these shorter times from now on.
    Shorten(HoldTimeouts),
    /// The time of a timer has come.
    Timer(Timer),
}

impl Input {
    /// Returns the input that goes before the commands for this output of a contender in this phase.
    pub fn before(output: &contender::Output, phase: Phase) -> Option<Self> {
        use contender::Output::{DropSeat, Leave, LeaveLine};
        let leaves = matches!(output, Leave | LeaveLine { .. } | DropSeat { .. });
        (leaves && phase == Phase::Leaving).then_some(Self::Leaves)
    }

    /// Returns the input that follows them.
    pub fn after(output: &contender::Output) -> Option<Self> {
        match *output {
            contender::Output::Join { number, seated } => {
                Some(Self::Joined { is_first: number == 0, seated })
            }
            contender::Output::Ask { .. } => Some(Self::Pinged),
            contender::Output::Granted => Some(Self::Promoted),
            _ => None,
        }
    }
}

/// What the connection knows at the end of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Evidence {
    /// Its [confirmed time](crate::protocol::Confirmation::confirmed).
    pub confirmed: Time,
    /// Whether a waiter may have decided to reap it.
    pub is_reapable: bool,
    /// Whether the server has recently shown that it is the master.
    pub is_master: bool,
}

/// What a key check has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KeyCheck {
    /// No entry excludes the member.
    Clear,
    /// A reservation or a period does.
    Taken,
    /// The server cannot tell now: it is loading its data, or moving the keys to another node.
    Unknown,
    /// The server never tells this user.
    Forbidden,
    /// The server needs the question in another form. It is repeated at once.
    Void,
}

/// What a member asks of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Claim {
    /// A new entry, before the join. It is made only if the join is likely to find the lock free.
    Early,
    /// A new entry, after the contender's grant.
    New,
    /// More time for the entry. A server that may have forgotten it makes it again.
    Renewal,
}

/// What the server says to a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// The entry is there, for its full life.
    Kept,
    /// Another holder's entry excludes it.
    Taken,
    /// The entry has expired or was removed.
    Gone,
    /// The server has started, or has become master, too recently. It makes new entries after this time.
    TooNew(Time),
    /// The server has done nothing, because the join will not find the lock free.
    Skipped,
    /// The claim has gone by wrong facts about the server. It is repeated at once, which also undoes it.
    Void,
    /// The server has answered with an error.
    Refused,
}

/// The timers of a hold. If two are due, the first of this list comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The deadline of a hold with a reservation. The health checks of the connection watch that of any other.
    Deadline,
    /// Send the next claim, or the next key check.
    Ask,
}

/// Why a hold ends from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum End {
    /// The server has confirmed the leave, or nobody waits for that.
    Left,
    /// The connection does not carry it any more. With a reservation the holder can return on another one.
    Disconnected,
    /// It is over for good. Its reservation stays until it expires.
    Lost,
}

/// What the caller has to do, or to tell the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// Ask whether an entry excludes the member.
    CheckKeys,
    /// Send this claim.
    Claim(Claim),
    /// Remove the entry of the reservation.
    Unreserve,
    /// Draw a fencing token.
    DrawToken,
    /// Ask the server for a sign of life.
    AskAlive,
    /// Store a period of this length.
    StorePeriod(Time),
    /// Take back the time that renewals have given the key of a period.
    TrimPeriod,
    /// Even a new answer was too old to tell whether a waiter reaps the connection. It has to end.
    GiveUpConnection,

    /// The grant has to wait, because an entry excludes it.
    Blocked,
    /// The grant has to wait for a holder that has returned, or for the end of a pause.
    Withheld,
    /// A new master makes no reservation for this time, unless it gets evidence.
    Deferred(Time),
    /// The hold has this confirmed time.
    Confirmed(Time),
    /// The program holds the lock, with this fencing token.
    Granted(Option<u64>),
    /// The holder is back.
    Returned,
    /// The reservation stood after this time.
    Verified(Time),
    /// What has become of the period.
    Period(Storage),
    /// The hold ends by itself. Its [`Ended`](Self::Ended) follows.
    Failed(Failure),
    /// The hold is over, or leaves something behind.
    Ended(Ending),
}

/// What the server has done with a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Storage {
    /// It keeps the period.
    Stored,
    /// It has stored the period, but shows none to this user. So only the membership keeps other such clients out.
    Invisible,
    /// It has refused the command.
    Refused,
}

/// Why a hold ends by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Failure {
    /// No renewal was confirmed within the session timeout.
    Deadline,
    /// See [`Verdict::Taken`].
    Taken,
    /// See [`Verdict::Gone`].
    Gone,
    /// See [`KeyCheck::Unknown`].
    Unknown,
}

/// What the end of a hold means for the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ending {
    /// The attempt has failed before its grant.
    Failed,
    /// The lock was held, and is lost.
    Lost,
    /// The lock is still held by its reservation.
    Away,
    /// The member has left.
    Departed,
    /// The lock was released, but the server has not confirmed that it was held until then.
    Unconfirmed,
    /// The server may still have the reservation, which another connection has to remove.
    Orphaned,
}
