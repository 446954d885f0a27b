//! The data of a [`Hold`], and what others may ask of it.
//!
//! ```text waiting --grant--> drawing --token--> granted --report--> held --release--> releasing --> ended
//!                     ^   |                |                ^  |                              ^
//!       entry is gone |   | an entry is    |   entry stands |  +---- deadline, entry lost ----+
//!                     |   v in the way     |                |
//!                    withheld <------------+            returning (on a new connection)
//! ```

use std::collections::VecDeque;

use super::deadline::Deadline;
use super::io::{KeyCheck, Output, Rules, Timer};
use super::key_checks::{PendingKeyChecks, next_key_check};
use super::reservation::{AT_ONCE, Reservation};
use crate::protocol::{Mode, Mutant, Mutation, Phase, Time};

/// The state machine of one hold on one connection, from its acquire to its end.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Hold {
    pub(super) rules: Rules,
    pub(super) state: State,
    /// The phase of the contender through which the hold waits or holds.
    pub(super) phase: Phase,
    pub(super) guard: Guard,
    /// Since when the hold's grant has waited for an entry.
    pub(super) blocked_since: Option<Time>,
    pub(super) period: Period,
    /// The end of the latest period of any hold by the same contender. `None` if none has had one.
    pub(super) period_ends: Option<Time>,
    pub(super) mutation: Mutation,
    pub(super) outputs: VecDeque<Output>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum State {
    /// The hold waits for the contender's grant.
    Waiting {
        /// Whether a token was drawn with the join. It is valid only if the join finds no other member.
        has_drawn: bool,
    },
    /// The contender has granted the lock, and the fencing token is on its way.
    Drawing,
    /// The contender has granted the lock, but an entry stands in the way.
    Withheld,
    /// The hold has the grant, with this fencing token. The program has not been told yet.
    Granted(Option<u64>, SignOfLife),
    /// The lock was held on another connection. The hold waits for the server to confirm that the reservation still stands.
    Returning,
    /// The program knows that it holds the lock.
    Held,
    /// The acquire has given up before its grant, and the member is leaving.
    GivingUp,
    /// The program has released the lock, and the member is leaving.
    Releasing,
    /// The program knows that the hold has ended.
    Ended,
}

/// Whether the server has confirmed after the grant that the member is still there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum SignOfLife {
    None,
    Asked,
    Given,
}

/// How a hold finds the entries of other holds: by key checks, or by the claims for its own reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Guard {
    ChecksKeys(PendingKeyChecks),
    Reserves(Reserving),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Reserving {
    pub(super) reservation: Reservation,
    /// When the program asked for a verification. Only a renewal that is sent after this time answers it.
    pub(super) verifying: Option<Time>,
    /// Whether the fencing token may be from before the return of an earlier holder.
    pub(super) has_early_token: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Period {
    /// This connection has not sent a period for the hold.
    Unsent,
    /// This connection has sent the period, so the server may have it.
    Sent,
    /// The holder has returned, and the server may have a period from its earlier connection.
    Inherited,
    Refused,
}

impl Guard {
    fn reserving(reservation: Reservation) -> Self {
        Self::Reserves(Reserving { reservation, verifying: None, has_early_token: false })
    }
}

impl Hold {
    /// Returns the hold of an acquire.
    pub fn new(rules: Rules, mutation: Mutation) -> Self {
        let guard = if rules.reserves {
            Guard::reserving(Reservation::Idle)
        } else {
            Guard::ChecksKeys(PendingKeyChecks::NEW)
        };
        Self {
            rules,
            state: State::Waiting { has_drawn: false },
            phase: Phase::Joining,
            guard,
            blocked_since: None,
            period: Period::Unsent,
            period_ends: None,
            mutation,
            outputs: VecDeque::new(),
        }
    }

    /// Turns a new hold into that of a holder that returns on a new connection. Its reservation was last confirmed at this time.
    #[must_use]
    pub fn returning(self, confirmed: Time) -> Self {
        let guard = Guard::reserving(Reservation::Kept { confirmed, renewal: AT_ONCE });
        Self {
            state: State::Returning,
            phase: Phase::Held,
            guard,
            period: Period::Inherited,
            ..self
        }
    }

    /// Removes and returns the next output.
    pub fn next_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the latest [`Input::Phase`](super::Input::Phase).
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the time of this timer, if it is set.
    pub fn due(&self, timer: Timer) -> Option<Time> {
        match (timer, self.guard) {
            (Timer::Deadline, _) => self.deadline().map(Deadline::at),
            (Timer::Ask, Guard::Reserves(Reserving { reservation, .. })) => reservation.due(),
            (Timer::Ask, Guard::ChecksKeys(key_checks)) => {
                let is_blocked =
                    self.phase == Phase::Held && key_checks.result() == Some(KeyCheck::Taken);
                // Without `blocked_since` the answer is from before the grant, and may be out of date. So check again at once.
                let at = |since| self.next_key_check(since, key_checks.answered_at);
                is_blocked.then(|| self.blocked_since.map_or(Time::ZERO, at))
            }
        }
    }

    /// Returns the time of the next timer.
    pub fn next_timer(&self) -> Option<Time> {
        [Timer::Deadline, Timer::Ask].into_iter().filter_map(|timer| self.due(timer)).min()
    }

    /// Returns the timer to handle now, if one is due.
    pub fn timer_due(&self, now: Time) -> Option<Timer> {
        let is_due = |timer: &Timer| self.due(*timer).is_some_and(|at| at <= now);
        [Timer::Deadline, Timer::Ask].into_iter().find(is_due)
    }

    /// Tells whether [`Input::CaughtUp`](super::Input::CaughtUp) may report a grant.
    pub fn has_grant(&self) -> bool {
        matches!(self.state, State::Granted(_, SignOfLife::None | SignOfLife::Given))
            && self.phase == Phase::Held
            && !self.is_withheld()
    }

    /// Tells whether the contender's grant does not count yet. Other members take it for a holder all the same.
    pub fn is_withheld(&self) -> bool {
        let counts = match self.guard {
            Guard::ChecksKeys(key_checks) => {
                key_checks.result().is_some_and(|check| self.accepts(check))
            }
            Guard::Reserves(Reserving { reservation, .. }) => reservation.confirmed().is_some(),
        };
        self.phase == Phase::Held && !counts && !self.mutation.is(Mutant::GrantUnreserved)
    }

    /// Tells whether the grant is known to be held back, and does not merely wait for a reply of the server.
    pub fn is_blocked(&self) -> bool {
        self.state == State::Withheld
    }

    /// Tells whether the hold still waits for the server to accept or block its claim for a new entry. Until then the acquire
    /// must not report that others come first: the server may be in a pause, in which the member ahead does not hold either.
    pub fn awaits_verdict(&self) -> bool {
        matches!(self.reservation(), Some(Reservation::Early(_) | Reservation::Wanted(_)))
            && !self.mutation.is(Mutant::RefuseUndecided)
    }

    /// Tells whether the program knows that it holds the lock.
    pub fn is_held(&self) -> bool {
        self.state == State::Held
    }

    /// Tells whether the holder has returned on a new connection, and waits for the server to confirm its reservation.
    pub fn is_returning(&self) -> bool {
        self.state == State::Returning
    }

    /// Tells whether the program has released the lock, and the member is leaving.
    pub fn is_releasing(&self) -> bool {
        self.state == State::Releasing
    }

    /// Tells whether the program knows that the hold has ended.
    pub fn has_ended(&self) -> bool {
        self.state == State::Ended
    }

    /// Tells whether the hold needs the fencing token that is being drawn.
    pub fn awaits_token(&self) -> bool {
        matches!(self.state, State::Waiting { has_drawn: true } | State::Drawing)
    }

    /// Tells whether the server may have the hold's reservation.
    pub fn may_have_entry(&self) -> bool {
        self.reservation().is_some_and(Reservation::may_exist)
    }

    /// Tells whether the member must send neither a pong nor a `left` with its id, because it leaves an entry behind. The waiters
    /// then count one member too few, ping again and repeat their key checks. Otherwise they would overlook the entry.
    pub fn is_silent(&self, now: Time) -> bool {
        let leaves_reservation = self.rules.reserves && self.has_ended();
        let leaves_period = self.phase != Phase::Held && Some(now) < self.period_ends;
        (leaves_reservation || leaves_period) && !self.mutation.is(Mutant::LeaveAloud)
    }

    /// Tells whether `other` can share the contender's grant without a key check of its own.
    pub fn vouches_for(&self, other: &Self) -> bool {
        !matches!(self.guard, Guard::ChecksKeys(PendingKeyChecks { latest: KeyCheck::Unknown, .. }))
            || other.accepts(KeyCheck::Unknown)
    }

    /// Tells whether `other` can take over the lock without a new join. After a period it cannot: its last key check has not seen
    /// that period. And its own period would name the same member, so a late removal of the earlier period could delete it.
    pub fn can_pass_to(&self, other: &Self) -> bool {
        self.vouches_for(other)
            && (self.period_ends.is_none() || self.mutation.is(Mutant::PassInPeriod))
    }

    /// Tells whether this answer lets a grant count. A lock without periods needs no keys, and has to work while the server
    /// cannot show them.
    pub(super) fn accepts(&self, check: KeyCheck) -> bool {
        match check {
            KeyCheck::Clear | KeyCheck::Forbidden => true,
            KeyCheck::Taken | KeyCheck::Void => false,
            KeyCheck::Unknown => !self.rules.has_periods || self.mutation.is(Mutant::UnknownIsFree),
        }
    }

    pub(super) fn needs_token(&self) -> bool {
        self.rules.fencing && self.rules.mode == Mode::Exclusive
    }

    pub(super) fn reservation(&self) -> Option<Reservation> {
        if let Guard::Reserves(reserving) = self.guard { Some(reserving.reservation) } else { None }
    }

    pub(super) fn deadline(&self) -> Option<Deadline> {
        Some(Deadline::after(self.reservation()?.confirmed()?, self.rules.timeouts))
    }

    pub(super) fn next_key_check(&self, since: Time, answered: Time) -> Time {
        next_key_check(self.rules.mode, self.rules.check_interval, since, answered)
    }

    pub(super) fn emit(&mut self, output: Output) {
        self.outputs.push_back(output);
    }
}
