//! The way from the contender's grant to its report: the fencing token, the key checks, and a recent confirmation.

use super::deadline::Deadline;
use super::io::{End, Evidence, Failure, KeyCheck, Output, Storage};
use super::state::{Guard, Hold, Period, SignOfLife, State};
use crate::protocol::{Mutant, Phase, Time};

impl Hold {
    /// Takes over the contender, and so the grant, from `before`: the hold on the same shared connection that has just released.
    pub fn succeed(&mut self, before: &Self) {
        if let (Guard::ChecksKeys(own), Guard::ChecksKeys(key_checks)) =
            (&mut self.guard, before.guard)
        {
            *own = key_checks;
        }
        self.outlast(before);
        if let State::Waiting { .. } = self.state {
            self.promote();
        }
    }

    /// Records that another hold of the same contender has ended. Its period may go on, so the member must leave silently.
    pub fn outlast(&mut self, other: &Self) {
        self.period_ends = self.period_ends.max(other.period_ends);
    }

    pub(super) fn joined(&mut self, is_first: bool, seated: bool) {
        if let Guard::ChecksKeys(key_checks) = &mut self.guard {
            key_checks.has_checked = false;
        }
        // A writer with a seat is seldom alone. It checks the keys after its ping, or else after its grant.
        if !seated {
            self.check_keys(Mutant::NoLookAtJoin);
        }
        // A token that is drawn together with the join costs no round trip.
        if is_first && self.needs_token() && self.state == (State::Waiting { has_drawn: false }) {
            self.state = State::Waiting { has_drawn: true };
            self.emit(Output::DrawToken);
        }
    }

    /// Sends a key check. A hold with a reservation needs none, because its claim finds the entries of others.
    pub(super) fn check_keys(&mut self, unless: Mutant) {
        let Guard::ChecksKeys(key_checks) = &mut self.guard else { return };
        key_checks.has_checked = true;
        if !self.mutation.is(unless) {
            key_checks.sent();
            self.emit(Output::CheckKeys);
        }
    }

    /// Takes the grant of the hold's own contender, and sends a key check if there was none since the join.
    pub(super) fn promoted(&mut self) {
        if matches!(self.guard, Guard::ChecksKeys(key_checks) if !key_checks.has_checked) {
            self.check_keys(Mutant::NoLookAtJoin);
        }
        self.promote();
    }

    /// Takes a contender's grant. On a shared connection that may be the contender of another reader that already holds.
    pub fn promote(&mut self) {
        (self.phase, self.blocked_since) = (Phase::Held, None);
        if let Guard::Reserves(reserving) = &mut self.guard {
            reserving.reservation.promote(self.rules.timeouts);
        }
        self.resume();
        self.fail_if_unknown();
    }

    /// Moves on towards reporting the grant. If the hold needs a fencing token and none is on its way, it draws one first.
    pub(super) fn resume(&mut self) {
        self.state = match self.state {
            State::Waiting { has_drawn: true } | State::Drawing => State::Drawing,
            State::Waiting { .. } | State::Withheld if self.needs_token() => {
                self.emit(Output::DrawToken);
                State::Drawing
            }
            granted @ State::Granted(..) => granted,
            _ => State::Granted(None, SignOfLife::None),
        };
    }

    /// Holds back a grant that the program has not been told of. The fencing token is dropped, because the holder that this one
    /// waits for may have a higher token.
    pub(super) fn withhold(&mut self, news: Output) {
        match self.state {
            State::Granted(Some(_), _) | State::Drawing
                if self.mutation.is(Mutant::KeepEarlyToken) => {}
            State::Granted(..) | State::Drawing => {
                self.state = State::Withheld;
                self.emit(news);
            }
            _ => {}
        }
    }

    pub(super) fn keys_checked(&mut self, check: KeyCheck, now: Time) {
        let again_at = self.next_key_check(self.blocked_since.unwrap_or(now), now);
        match &mut self.guard {
            Guard::Reserves(reserving) => {
                return reserving.reservation.keys_checked(check, again_at);
            }
            Guard::ChecksKeys(key_checks) => key_checks.answered(check, now),
        }
        if check == KeyCheck::Void
            && matches!(
                self.state,
                State::Waiting { .. } | State::Drawing | State::Withheld | State::Granted(..)
            )
        {
            return self.ask(now);
        }
        if self.phase != Phase::Held {
            return;
        }
        if check == KeyCheck::Taken {
            self.blocked_since.get_or_insert(now);
            self.withhold(Output::Blocked);
        } else if self.is_blocked() && !self.is_withheld() {
            self.resume();
        }
        self.fail_if_unknown();
    }

    /// Ends the attempt if the server cannot tell whether a period runs. So the program learns why it waits.
    fn fail_if_unknown(&mut self) {
        let is_unknown = matches!(self.guard, Guard::ChecksKeys(key_checks) if key_checks.result() == Some(KeyCheck::Unknown));
        let is_unreported =
            matches!(self.state, State::Drawing | State::Withheld | State::Granted(..));
        if is_unknown && is_unreported && !self.accepts(KeyCheck::Unknown) {
            self.emit(Output::Failed(Failure::Unknown));
            self.end(End::Lost);
        }
    }

    /// Handles the reply to `Output::DrawToken`. A token that was drawn with a join that found other members is dropped: one of
    /// them may get the lock first, with a higher token.
    pub(super) fn take_token(&mut self, token: u64) {
        match self.state {
            State::Drawing => self.state = State::Granted(Some(token), SignOfLife::None),
            State::Waiting { .. } => self.state = State::Waiting { has_drawn: false },
            _ => {}
        }
    }

    /// Reports the grant to the program. If the server's latest answer is old, the member may have been reaped since, so this
    /// asks the server for a sign of life first.
    pub(super) fn report(&mut self, evidence: Evidence, now: Time) {
        let (State::Granted(token, sign), true) = (self.state, self.has_grant()) else { return };
        let of_connection = Deadline::after(evidence.confirmed, self.rules.timeouts);
        if self.rules.timeouts.is_session() {
            let is_late = sign == SignOfLife::Given && of_connection.has_passed(now);
            if is_late {
                self.emit(Output::GiveUpConnection);
            }
            if evidence.is_reapable || is_late && !self.mutation.is(Mutant::KeepReapableConnection)
            {
                return;
            }
        }
        // Ask for a sign of life only once. If that answer is slow too, so is the connection, and no fresher one is possible.
        let is_recent = of_connection.allows_grant(self.rules.unavailable, now);
        if sign == SignOfLife::None && !(is_recent && evidence.is_master) {
            self.state = State::Granted(token, SignOfLife::Asked);
            return self.emit(Output::AskAlive);
        }
        let confirmed = self.reservation().map_or(Some(evidence.confirmed), |own| own.confirmed());
        self.outputs.extend(confirmed.map(Output::Confirmed));
        self.state = State::Held;
        self.emit(Output::Granted(token));
        if let Some(span) = self.rules.period {
            self.begin_period(span, now);
        }
    }

    pub(super) fn begin_period(&mut self, span: Time, now: Time) {
        if self.is_held() && matches!(self.period, Period::Unsent | Period::Inherited) {
            self.period = Period::Sent;
            self.period_ends = self.period_ends.max(Some(now + span));
            self.emit(Output::StorePeriod(span));
        }
    }

    pub(super) fn period_answered(&mut self, is_stored: bool) {
        let storage = match self.guard {
            _ if !is_stored => Storage::Refused,
            Guard::ChecksKeys(key_checks) if key_checks.latest == KeyCheck::Forbidden => {
                Storage::Invisible
            }
            _ => Storage::Stored,
        };
        if !is_stored {
            self.period = Period::Refused;
        }
        self.emit(Output::Period(storage));
    }
}
