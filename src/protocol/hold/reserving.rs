//! What a hold makes of the answers to its claims (section 6).

use super::io::{Claim, End, Failure, Output, Verdict};
use super::reservation::{ASK_IN_PAUSE, AT_ONCE, ClaimOrCheck, Reservation, Schedule};
use super::state::{Guard, Hold, State};
use crate::protocol::{HoldTimeouts, Mutant, Phase, Time};

impl Hold {
    fn set_reservation(&mut self, reservation: Reservation) {
        if let Guard::Reserves(reserving) = &mut self.guard {
            reserving.reservation = reservation;
        }
    }

    pub(super) fn claim_early(&mut self, now: Time) {
        if self.phase == Phase::Joining && self.reservation() == Some(Reservation::Idle) {
            self.set_reservation(Reservation::Early(now));
            self.emit(Output::Claim(Claim::Early));
        }
    }

    /// Removes an entry for which the contender has no grant.
    pub(super) fn unreserve_if_waiting(&mut self) {
        let Guard::Reserves(reserving) = &mut self.guard else { return };
        let is_early = matches!(reserving.reservation, Reservation::Ready(_));
        let keeps = matches!(self.phase, Phase::Joining | Phase::Held)
            || is_early && self.mutation.is(Mutant::KeepEarlyEntry);
        if !keeps && reserving.reservation.demote() {
            self.emit(Output::Unreserve);
        }
    }

    /// Sends the claim or the key check that is due.
    pub(super) fn ask(&mut self, now: Time) {
        let question = match &mut self.guard {
            Guard::Reserves(reserving) => reserving.reservation.ask(now),
            Guard::ChecksKeys(key_checks) => {
                key_checks.sent();
                Some(ClaimOrCheck::CheckKeys)
            }
        };
        self.outputs.extend(question.map(|question| match question {
            ClaimOrCheck::Claim(claim) => Output::Claim(claim),
            ClaimOrCheck::CheckKeys => Output::CheckKeys,
        }));
    }

    pub(super) fn verify(&mut self, now: Time) {
        if let Guard::Reserves(reserving) = &mut self.guard {
            reserving.verifying = Some(now);
            reserving.reservation.hurry();
        }
    }

    pub(super) fn shorten(&mut self, timeouts: HoldTimeouts) {
        if let Guard::Reserves(reserving) = &mut self.guard
            && timeouts.certain_for() < self.rules.timeouts.certain_for()
        {
            self.rules.timeouts = timeouts;
            reserving.reservation.hurry();
        }
    }

    pub(super) fn claimed(&mut self, verdict: Verdict, now: Time) {
        let Guard::Reserves(reserving) = &mut self.guard else { return };
        reserving.has_early_token |= matches!(verdict, Verdict::Void | Verdict::TooNew(_))
            && reserving.reservation.confirmed().is_none();
        match reserving.reservation {
            Reservation::Early(sent) => self.claimed_early(verdict, sent, now),
            Reservation::Wanted(Schedule::SentAt(sent)) => self.claimed_new(verdict, sent, now),
            Reservation::Kept { renewal: Schedule::SentAt(sent), .. } => {
                self.renewed(verdict, sent, now)
            }
            _ => {}
        }
    }

    fn claimed_early(&mut self, verdict: Verdict, sent: Time, now: Time) {
        self.set_reservation(match verdict {
            Verdict::Void => Reservation::Early(now),
            Verdict::Kept => Reservation::Ready(sent),
            _ => Reservation::Idle,
        });
        match verdict {
            Verdict::Void => self.emit(Output::Claim(Claim::Early)),
            Verdict::TooNew(wait) => self.emit(Output::Deferred(wait)),
            _ => self.unreserve_if_waiting(),
        }
    }

    fn claimed_new(&mut self, verdict: Verdict, sent: Time, now: Time) {
        match verdict {
            Verdict::Kept => self.confirm(sent),
            Verdict::Skipped => self.set_reservation(Reservation::Wanted(AT_ONCE)),
            // The void claim may have made an entry. Repeat it right away, or a leave in between would not remove that entry.
            Verdict::Void => self.ask(now),
            Verdict::TooNew(wait) => {
                let again = now + wait.min(ASK_IN_PAUSE);
                self.set_reservation(Reservation::Wanted(Schedule::DueAt(again)));
                self.emit(Output::Deferred(wait));
                self.withhold(Output::Withheld);
            }
            Verdict::Taken | Verdict::Gone | Verdict::Refused => {
                let since = *self.blocked_since.get_or_insert(now);
                self.set_reservation(Reservation::Blocked(Schedule::DueAt(
                    self.next_key_check(since, now),
                )));
                self.withhold(Output::Blocked);
            }
        }
    }

    fn renewed(&mut self, verdict: Verdict, sent: Time, now: Time) {
        match verdict {
            _ if self.deadline().is_some_and(|deadline| deadline.has_passed(now)) => {
                self.fail(Failure::Deadline);
            }
            Verdict::Kept if self.mutation.is(Mutant::RenewAtArrival) => self.confirm(now),
            Verdict::Kept => self.confirm(sent),
            _ if self.mutation.is(Mutant::AnyAnswerRenews) => self.confirm(sent),
            Verdict::Taken => self.fail(Failure::Taken),
            Verdict::Gone | Verdict::TooNew(_) => self.fail(Failure::Gone),
            Verdict::Skipped | Verdict::Void | Verdict::Refused => {
                if let Guard::Reserves(reserving) = &mut self.guard {
                    reserving.reservation.renew_again(verdict, self.rules.timeouts, now);
                }
            }
        }
    }

    /// Records that the claim sent at `sent` has succeeded, and resumes a grant or a return that waited for that.
    fn confirm(&mut self, sent: Time) {
        let Guard::Reserves(reserving) = &mut self.guard else { return };
        reserving.reservation = Reservation::kept(sent, self.rules.timeouts);
        let drops_token = std::mem::take(&mut reserving.has_early_token)
            && !self.mutation.is(Mutant::KeepEarlyToken);
        match self.state {
            State::Granted(Some(_), _) | State::Drawing if drops_token => {
                self.state = State::Withheld;
                self.resume();
            }
            State::Withheld => self.resume(),
            State::Returning | State::Held => {
                if reserving.verifying.take().is_some_and(|asked| asked > sent) {
                    reserving.reservation.hurry();
                }
                self.emit(Output::Confirmed(sent));
                if std::mem::replace(&mut self.state, State::Held) == State::Returning {
                    self.emit(Output::Returned);
                }
                self.emit(Output::Verified(sent));
            }
            _ => {}
        }
    }

    pub(super) fn fail(&mut self, why: Failure) {
        self.emit(Output::Failed(why));
        self.end(End::Lost);
    }
}
