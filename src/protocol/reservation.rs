//! The reservation of one hold: an entry on the server that keeps others waiting while the holder's
//! connection is down (section 6).

use super::Time;
use super::id::HolderId;
use super::message::Mode;
use super::mutant::{Mutant, Mutation};
use super::terms::{Terms, drift_in};

/// The entry of one hold.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The id of the member that has acquired the lock. It stays when the holder returns as another member.
    pub id: HolderId,
    /// The mode of the hold.
    pub mode: Mode,
    /// How long the entry lives after a claim.
    pub life: Time,
    /// The part of that which the member's own times and the topology need. The URL may have asked for more.
    pub needed: Time,
    /// The key that says since when the server is the master.
    pub master_key: String,
}

/// What a member asks of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// A new entry, before the join. It is made only if the join is likely to find the lock free.
    Early,
    /// A new entry, after the contender's grant.
    New,
    /// More time for the entry. A server that may have forgotten it makes it again.
    Renewal,
}

/// What the server says to a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// What a reservation demands of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this claim.
    Send(Claim),
    /// Remove the entry.
    Remove,
    /// The hold is certain for a session timeout from this time.
    Confirmed(Time),
    /// Another holder may come back. The contender's grant has to wait.
    Blocked,
    /// Holders of an earlier master may come back for this time.
    Deferred(Time),
    /// The hold is over.
    Ended(End),
}

/// Why a reservation has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// No renewal was confirmed within the session timeout.
    Deadline,
    /// See [`Verdict::Taken`].
    Taken,
    /// See [`Verdict::Gone`].
    Gone,
}

/// The state machine of one reservation, on one connection. Tell it of the join, of the contender's
/// decision and of each answer. Call [`poll`](Self::poll) after that, and at
/// [`next_timer`](Self::next_timer). At most one claim is under way.
#[derive(Debug)]
pub struct Reservation {
    mode: Mode,
    timeout: Time,
    every: Time,
    state: State,
    mutation: Mutation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The contender has not granted the lock.
    Idle,
    /// An early claim was sent at this time.
    Early(Time),
    /// The early claim from this time has made the entry. The contender has not decided yet.
    Ready(Time),
    /// The contender has granted the lock, and there is no entry yet.
    Wanted(Turn),
    /// The server had the entry after this time.
    Kept { confirmed: Time, renewal: Turn },
    /// The entry's removal was sent.
    Removed,
    /// The entry stays until it expires. So the program has its grace.
    Ended,
}

/// The next claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    DueAt(Time),
    SentAt(Time),
}

/// The time between two questions of a member whose grant waits for a reservation. Only one writer
/// asks, but there can be many readers.
pub(super) fn ask_every(mode: Mode) -> Time {
    Time::from_millis(match mode {
        Mode::Exclusive => 22,
        Mode::Shared => 200,
    })
}

/// Returns how long an entry lives, and how long a new master makes none. `overlap` is the time for
/// which a replaced master may still answer its clients as the master.
pub fn reservation_life(terms: Terms, overlap: Time) -> Time {
    let life = terms.reap_after() + overlap;
    life + drift_in(life)
}

impl Reservation {
    /// Returns the reservation of an acquire.
    pub fn new(mode: Mode, terms: Terms, mutation: Mutation) -> Self {
        let timeout = terms.certain_for();
        let every = terms.check_every().unwrap_or(timeout / 4);
        Self { mode, timeout, every, state: State::Idle, mutation }
    }

    /// Makes it that of a holder that returns. Its hold was last confirmed at this time.
    #[must_use]
    pub fn returning(self, confirmed: Time) -> Self {
        Self { state: State::Kept { confirmed, renewal: Turn::DueAt(Time::ZERO) }, ..self }
    }

    /// Tells whether the entry protects a grant.
    pub fn is_kept(&self) -> bool {
        matches!(self.state, State::Kept { .. })
    }

    /// Tells whether the server may have an entry that its holder can remove.
    pub fn may_exist(&self) -> bool {
        !matches!(self.state, State::Idle | State::Wanted(Turn::DueAt(_)) | State::Ended)
    }

    /// Records that the member is about to join. An entry that comes with the join costs no round trip.
    pub fn joins(&mut self, now: Time) -> Option<Step> {
        (self.state == State::Idle).then(|| {
            self.state = State::Early(now);
            Step::Send(Claim::Early)
        })
    }

    /// Records that the join has not led to a grant, or that the contender has given its grant back.
    pub fn waits(&mut self) -> Option<Step> {
        match self.state {
            State::Ready(_) if self.mutation.is(Mutant::KeepEarlyEntry) => None,
            State::Ready(_) | State::Wanted(Turn::SentAt(_)) => self.remove(),
            State::Wanted(Turn::DueAt(_)) => {
                self.state = State::Idle;
                None
            }
            _ => None,
        }
    }

    /// Records the contender's grant.
    pub fn granted(&mut self) {
        self.state = match self.state {
            State::Idle | State::Removed => State::Wanted(Turn::DueAt(Time::ZERO)),
            State::Early(sent) => State::Wanted(Turn::SentAt(sent)),
            State::Ready(sent) => self.kept(sent),
            state => state,
        };
    }

    /// Records that the member gives the lock back, or gives up.
    pub fn remove(&mut self) -> Option<Step> {
        if !self.may_exist() {
            self.state = State::Ended;
            return None;
        }
        let before = std::mem::replace(&mut self.state, State::Removed);
        (before != State::Removed).then_some(Step::Remove)
    }

    /// Stops the renewals, and leaves the entry to a later connection, or to its expiry.
    pub fn abandon(&mut self) {
        self.state = State::Ended;
    }

    /// Brings the next renewal forward.
    pub fn hurry(&mut self) {
        if let State::Kept { renewal: Turn::DueAt(at), .. } = &mut self.state {
            *at = Time::ZERO;
        }
    }

    fn kept(&self, sent: Time) -> State {
        State::Kept { confirmed: sent, renewal: Turn::DueAt(sent + self.every) }
    }

    /// Handles the answer to the latest claim.
    pub fn answered(&mut self, now: Time, verdict: Verdict) -> Option<Step> {
        match self.state {
            State::Early(_) if verdict == Verdict::Void => {
                self.state = State::Early(now);
                Some(Step::Send(Claim::Early))
            }
            State::Early(sent) => {
                self.state =
                    if verdict == Verdict::Kept { State::Ready(sent) } else { State::Idle };
                if let Verdict::TooNew(wait) = verdict { Some(Step::Deferred(wait)) } else { None }
            }
            State::Wanted(Turn::SentAt(sent)) => self.claimed(now, sent, verdict),
            State::Kept { confirmed, renewal: Turn::SentAt(sent) } => {
                self.expire(now).or_else(|| self.renewed(now, (confirmed, sent), verdict))
            }
            _ => None,
        }
    }

    fn claimed(&mut self, now: Time, sent: Time, verdict: Verdict) -> Option<Step> {
        let (pause, step) = match verdict {
            Verdict::Kept => return self.confirm(sent),
            Verdict::Skipped => (Time::ZERO, None),
            Verdict::Void => {
                self.state = State::Wanted(Turn::SentAt(now));
                return Some(Step::Send(Claim::New));
            }
            Verdict::TooNew(wait) => (wait, Some(Step::Deferred(wait))),
            Verdict::Taken | Verdict::Gone | Verdict::Refused => {
                (ask_every(self.mode), Some(Step::Blocked))
            }
        };
        self.state = State::Wanted(Turn::DueAt(now + pause));
        step
    }

    fn renewed(
        &mut self,
        now: Time,
        (confirmed, sent): (Time, Time),
        verdict: Verdict,
    ) -> Option<Step> {
        let pause = match verdict {
            Verdict::Kept if self.mutation.is(Mutant::RenewAtArrival) => return self.confirm(now),
            Verdict::Kept => return self.confirm(sent),
            _ if self.mutation.is(Mutant::AnyAnswerRenews) => return self.confirm(sent),
            Verdict::Taken => return self.end(End::Taken),
            Verdict::Gone | Verdict::TooNew(_) => return self.end(End::Gone),
            Verdict::Skipped | Verdict::Void => Time::ZERO,
            // The server may be loading its data, or moving the key.
            Verdict::Refused => self.every / 8,
        };
        self.state = State::Kept { confirmed, renewal: Turn::DueAt(now + pause) };
        None
    }

    fn confirm(&mut self, sent: Time) -> Option<Step> {
        self.state = self.kept(sent);
        Some(Step::Confirmed(sent))
    }

    fn end(&mut self, why: End) -> Option<Step> {
        self.state = State::Ended;
        Some(Step::Ended(why))
    }

    fn expire(&mut self, now: Time) -> Option<Step> {
        self.confirmed().filter(|confirmed| *confirmed + self.timeout <= now)?;
        self.end(End::Deadline)
    }

    /// Returns the time at which the latest confirmed claim was sent.
    pub fn confirmed(&self) -> Option<Time> {
        if let State::Kept { confirmed, .. } = self.state { Some(confirmed) } else { None }
    }

    /// Returns the time of the next claim, or of the deadline.
    pub fn next_timer(&self) -> Option<Time> {
        let claim = match self.state {
            State::Wanted(Turn::DueAt(at)) | State::Kept { renewal: Turn::DueAt(at), .. } => {
                Some(at)
            }
            _ => None,
        };
        claim.into_iter().chain(self.confirmed().map(|at| at + self.timeout)).min()
    }

    /// Returns what is due.
    pub fn poll(&mut self, now: Time) -> Option<Step> {
        self.next_timer().filter(|at| *at <= now)?;
        self.expire(now).or_else(|| {
            let (turn, claim) = match &mut self.state {
                State::Wanted(turn) => (turn, Claim::New),
                State::Kept { renewal, .. } => (renewal, Claim::Renewal),
                _ => return None,
            };
            *turn = Turn::SentAt(now);
            Some(Step::Send(claim))
        })
    }
}
