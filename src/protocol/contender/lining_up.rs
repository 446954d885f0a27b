//! How a contender goes from the lock channel into the [`Line`](super::line::Line), and back.

use super::io::{Output, Timer};
use super::line::Waiter;
use super::stage::Stage;
use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::id::Ticket;
use crate::protocol::message::{Audience, Come, Counter, Mode};
use crate::protocol::mutant::Mutant;

impl Contender {
    /// Returns the own ticket, if the contender has drawn one.
    pub fn ticket(&self) -> Option<Ticket> {
        self.line.ticket
    }

    /// Tells whether the contender is on the lock channel, or leaving it, although it has a place in the line.
    pub fn is_visiting(&self) -> bool {
        self.line.is_visiting()
    }

    /// Returns whom [`Output::AskAlive`] asks, and the ticket or the block on whose channel they answer.
    pub fn liveness_check(&self) -> Option<(Audience, Ticket)> {
        self.line.question()
    }

    /// Records when a liveness check that had to wait in the send queue has reached the server. Pass `None` while it waits, so
    /// that this time does not count as silence of the members.
    pub fn liveness_check_sent(&mut self, at: Option<Time>) {
        self.line.time_question_from(at.unwrap_or(Time::MAX));
    }

    /// Tells whether a newcomer has to go into the line. Readers stay on the lock channel. They often
    /// come in groups, and a whole group gets the lock at once.
    pub(super) fn finds_a_line(&self, writers: u64, line: u64) -> bool {
        let is_crowded = writers > u64::from(self.timing.seats());
        let has_waiters = line > 0 && !self.is_mutant(Mutant::JumpLine);
        let is_new = self.number == 0 && !self.line.is_overdue() && !self.is_abandoned;
        is_new && self.wants == Mode::Exclusive && (is_crowded || has_waiters)
    }

    /// Leaves the lock channel, and draws a ticket meanwhile. A contender that has answered a ping is
    /// `known` to other members.
    pub(super) fn go_to_line(&mut self, known: bool) {
        self.outputs.extend([Output::MetLine(true), Output::LeaveForLine { known }]);
        self.stage = Stage::EnteringLine { has_drawn: self.ticket().is_some() };
        self.outputs.extend(self.ticket().is_none().then_some(Output::DrawTicket));
    }

    pub(super) fn on_drawn(&mut self, now: Time, ticket: Option<Ticket>) {
        match &mut self.stage {
            // The acquire has drawn this ticket before its join, while it waited for other lock objects of its client to leave.
            Stage::Joining { .. } if self.number == 0 => self.line.ticket = ticket,
            Stage::EnteringLine { has_drawn: has_drawn @ false } => {
                *has_drawn = true;
                self.line.ticket = ticket;
            }
            Stage::DrawingTicket => {
                if self.round_trip.is_zero() {
                    self.round_trip = now.saturating_sub(self.begun_at);
                }
                self.line.ticket = ticket;
                self.enter_line(now);
            }
            _ => {}
        }
    }

    /// Enters the line, now that the contender is off the lock channel.
    pub(super) fn enter_line(&mut self, now: Time) {
        if self.ticket().is_none() {
            return self.come(now, Come::UNCALLED);
        }
        let Self { timing, gives_up_at, .. } = *self;
        let gives_up_at = if timing.non_blocking { Some(Time::ZERO) } else { gives_up_at };
        let waiter = Waiter { unavailable: timing.unavailable, gives_up_at, jitter: self.jitter() };
        self.stage = Stage::InLine;
        self.line.enter(now, waiter, &mut self.outputs);
        self.forget_call_if(Mutant::EnterLineUnseen);
    }

    pub(super) fn on_counter(&mut self, now: Time, counter: Counter) {
        if !self.is_mutant(Mutant::IgnoreCounter) {
            self.line.on_counter(now, counter, &mut self.outputs);
            self.forget_call_if(Mutant::MoveUnseen);
        }
    }

    /// Takes a seat, joins the lock channel, calls the next waiter, and pings. A waiter from the line is seldom alone on the
    /// channel, so it pings without waiting for the count of its join.
    pub(super) fn come(&mut self, now: Time, come: Come) {
        // The contender needs a higher id than the waiters with lower tickets, even if the clocks differ. Members that were on
        // the lock channel before its id was drawn stay ahead, too.
        let after = self.line.follow(come, &mut self.outputs);
        if self.id <= after {
            self.id = self.id.just_after(after);
        }
        self.join();
        self.line.has_joined(now, self.id, &mut self.outputs);
        self.wait(now);
    }

    /// Joins without a seat, to reap silent members. Under overload the waiters reach the seats just before they give up, so only
    /// a newcomer has the time for that. A visit ends when all members have answered, or with the visitor's call.
    pub(super) fn visit(&mut self, now: Time) {
        self.line.visit(&mut self.outputs);
        self.join();
        self.wait(now);
    }

    /// Returns the time of a timer of the line.
    pub(super) fn due_in_line(&self, timer: Timer) -> Option<Time> {
        let fault = match timer {
            Timer::Look => Mutant::NeverLook,
            Timer::LivenessCheck => Mutant::NeverCheckLiveness,
            Timer::Visit => Mutant::NeverVisit,
            Timer::Call => Mutant::NeverPassOver,
            _ => return self.line.due(timer),
        };
        self.line.due(timer).filter(|_| !self.is_mutant(fault))
    }

    pub(super) fn forget_call_if(&mut self, fault: Mutant) {
        if self.is_mutant(fault) {
            self.outputs.retain(|output| !matches!(output, Output::Call(_)));
        }
    }
}
