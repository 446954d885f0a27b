//! The state machine of one acquire. It begins when the client joins the lock channel, and ends
//! when the client has left it.

mod asking;
mod counting;
mod foreign;
mod holding;
mod io;
mod line;
mod lining_up;
mod order;
mod reap_scan;
mod reaping;
mod scan_schedule;
mod stage;
mod state;
#[cfg(test)]
mod tests;
mod timers;
mod trying;

use std::collections::VecDeque;

use super::Time;
use super::holder_query::HolderQuery;
use super::id::{HolderId, MemberId, ReplyTo};
use super::message::{Answer, Asker, Audience, Event, Mode, Ping, Standing, State};
use super::mutant::Mutant;
use super::names::Names;
use super::roster::Blocked;
use stage::{Absence, Comeback, ForeignMembers, Holding, Stage};

pub use io::{Input, KnownBy, Output, Phase, Stop, Suspect, Timer, Timing};
pub use state::Contender;

impl Contender {
    /// Returns the next output, the oldest first. The caller has to take all outputs after each input.
    pub fn next_output(&mut self) -> Option<Output> {
        let next = self.outputs.pop_front();
        if next.is_none() && self.is_held() {
            // A holder has few outputs, and there may be many holders. So free the memory.
            self.outputs = VecDeque::new();
        }
        next
    }

    /// Returns the earliest timer and its time.
    pub fn next_timer(&self) -> Option<(Time, Timer)> {
        let armed = self.timers().iter().filter_map(|timer| Some((self.due(*timer)?, *timer)));
        armed.min_by_key(|(at, _)| *at)
    }

    /// Handles an input that happened at `now`.
    pub fn handle(&mut self, now: Time, input: Input) {
        let delayed = self.delayed_asker.take_if(|_| matches!(input, Input::Pong { .. }));
        match input {
            Input::Joined { members, writers, line } => self.on_joined(now, members, writers, line),
            Input::Drawn(ticket) => self.on_drawn(now, ticket),
            Input::Come(come) if self.phase() == Phase::InLine => self.come(now, come),
            Input::Come(_) if self.is_visiting() && self.waiting().is_some() => {
                self.go_to_line(true)
            }
            Input::Come(_) => {}
            Input::Called(_) if self.phase() == Phase::Gone => {}
            Input::Follows(id) => self.line.note_member(id),
            Input::Counter(counter) => self.on_counter(now, counter),
            Input::Alive => self.line.on_alive(now, false, &mut self.outputs),
            Input::HolderAnswered if self.phase() == Phase::InLine => {
                self.line.on_alive(now, true, &mut self.outputs);
            }
            Input::HolderAnswered => self.on_holder_answered(),
            Input::Called(front) => {
                let come = self.line.on_reply(now, front, &mut self.outputs);
                come.into_iter().for_each(|come| self.come(now, come));
            }
            Input::Ping(ping) => self.on_ping(now, ping),
            Input::Pong { number, record } => self.on_pong(now, number, record),
            Input::Event(Event::Turn) => self.give_turn(now, ForeignMembers::OnChannel),
            Input::Event(Event::Left(id)) => {
                let id = MemberId::Hex(id);
                let is_ahead = self.roster.is_ahead(&id, &MemberId::Hex(self.id));
                if let Some(waiting) = self.waiting_mut().filter(|_| is_ahead) {
                    waiting.queue_changed_at = now;
                }
                self.left(id);
            }
            Input::Asked { number, count } => self.on_ping_counted(now, number, count),
            Input::ExactRefused { number } => self.on_exact_refused(now, number),
            Input::Listed(list) => self.on_members_listed(now, list),
            Input::ListAsked(at) => self.on_list_asked(at),
            Input::Found => self.on_found(now),
            Input::Absent(absent) => self.on_absent(now, &absent),
            Input::LongSilent(suspect) => self.on_long_silent(suspect),
            Input::Healthy { number } => self.on_healthy(number),
            Input::Verify => self.verify(),
            Input::Counted { members, audience } => self.on_counted(now, members, audience),
            Input::TurnSeen { waiters } => self.on_turn_seen(now, waiters),
            Input::Timer(timer) => self.on_timer(now, timer),
            Input::Stop(_) => self.leave(now),
            Input::Unsubscribed => self.on_unsubscribed(now),
        }
        if let Some((id, wants)) = delayed.map(|asker| *asker) {
            self.roster.overwrite(MemberId::Hex(id), waiting(wants));
        }
        self.decide(now);
    }

    fn join(&mut self) {
        if matches!(self.stage, Stage::BackingOff(_) | Stage::BackedOff(_)) && self.has_seat() {
            self.outputs.push_back(Output::DropSeat { confirm: false });
        }
        self.number += 1;
        self.kept_pings.clear();
        self.stage = Stage::Joining { heard_ping: false };
        self.forget_members();
        self.outputs.push_back(Output::Join { number: self.number, seated: self.has_seat() });
    }

    fn on_joined(&mut self, now: Time, members: u64, writers: u64, line: u64) {
        let Stage::Joining { heard_ping } = self.stage else {
            return;
        };
        if members == 0 {
            return self.broken("the server counts no subscriber, but this client is subscribed");
        }
        if self.number == 0 {
            self.round_trip = now.saturating_sub(self.begun_at);
        }
        let is_alone = members == 1 && (!heard_ping || self.is_mutant(Mutant::AloneDespitePing));
        if self.is_trying_writer() && (members > 2 || line > 0) {
            self.outputs.push_back(Output::MetCrowd(true));
        }
        match self.finds_a_line(writers, line) {
            true => self.go_to_line(heard_ping),
            false if is_alone && !self.only_reaps() => self.grant(now),
            false => self.wait(now),
        }
    }

    fn on_ping(&mut self, now: Time, ping: Ping) {
        if let (Stage::Held(holding), Asker::Member { wants: Mode::Exclusive, .. }) =
            (&mut self.stage, &ping.asker)
        {
            holding.asked_at = now;
        }
        match ping.asker {
            Asker::Member { id, .. } if id == self.id => return self.on_echo(now, &ping),
            Asker::Member { id, wants, shared_id, .. } => {
                self.note_life(&MemberId::Hex(id), shared_id);
                self.note_asker(now, id, wants);
                self.note_scan_of_other(now, &ping);
                if wants == Mode::Exclusive && !ping.is_brief {
                    self.line.note_member(id);
                }
            }
            Asker::Observer => {
                if let ReplyTo::Token(token) = ping.reply_to
                    && HolderQuery::of_token(token).is_some_and(|query| !self.answers(query))
                {
                    return;
                }
            }
            Asker::Foreign => {
                self.waiting_mut().into_iter().for_each(|waiting| waiting.needs_new_ping = true)
            }
        }
        let is_foreign = ping.asker == Asker::Foreign;
        // A reader ignores a ping that is meant only for writers. Its sender is a reader, and readers do not block each other.
        let matters = ping.audience == Audience::All || self.wants == Mode::Exclusive;
        if !matters {
            return;
        }
        if let Stage::Joining { heard_ping } = &mut self.stage {
            *heard_ping = true;
        }
        // A leaving member does not answer a liveness check from the line. When many writers come at once, most members are on
        // their way into the line, and their answers would hide that the holder is silent.
        let is_of_line = ping.asker == Asker::Observer
            && matches!(ping.reply_to, ReplyTo::Token(to) if Names::ticket_of(to).is_some());
        let is_of_use = |answer: &Answer| !is_of_line || answer.state != State::Leaving;
        if let Some(answer) = self.answer(is_foreign).filter(is_of_use) {
            let to = ping.reply_to.clone();
            self.outputs.push_back(Output::Pong { to, answer });
        }
        if is_foreign {
            self.heard_foreign(now, &ping.reply_to);
        }
    }

    /// Records the sender of a ping before the pong is sent (rule 3). The pong promises to let a lower id go first.
    fn note_asker(&mut self, now: Time, id: HolderId, wants: Mode) {
        let is_ahead = id < self.id;
        match &mut self.stage {
            Stage::Joining { .. } => {}
            Stage::Waiting(waiting) if is_ahead => waiting.checked_at = now,
            Stage::Waiting(_) => {}
            // A holder gives way to no member. But waiters of other clients may come before waiters
            // on the holder's own connection.
            Stage::Held(_) if self.shared_id.is_some() => {}
            _ => return,
        }
        if self.is_mutant(Mutant::ForgetAsker) {
            return;
        }
        if self.is_mutant(Mutant::PingOverwritesPong) {
            self.delayed_asker = Some(Box::new((id, wants)));
            return;
        }
        self.roster.note(MemberId::Hex(id), waiting(wants));
        if let Some(id_at_epoch) = self.clock_before(now, id) {
            self.roster.note_early(MemberId::Hex(id), MemberId::Hex(id_at_epoch));
        }
    }

    fn answer(&self, foreign: bool) -> Option<Answer> {
        let (state, holds) = match self.stage {
            Stage::Joining { .. } | Stage::Waiting(_) => (State::Waiting, None),
            Stage::Held(_) => (State::Held, Some(self.wants)),
            Stage::Leaving { .. } | Stage::BackingOff(_)
                if self.is_mutant(Mutant::LeaveInSilence) =>
            {
                return None;
            }
            Stage::Leaving { held } => (State::Leaving, held),
            Stage::BackingOff(_) => (State::Leaving, None),
            // A contender on its way into the line has not asked any member, and promises nothing. It only answers because a
            // probe may have counted it.
            Stage::EnteringLine { .. } => (State::Leaving, None),
            // In the line, the only pings that arrive are those of observers.
            Stage::InLine => (State::Waiting, None),
            Stage::AskingHolder { .. }
            | Stage::DrawingTicket
            | Stage::BackedOff(_)
            | Stage::Gone => return None,
        };
        Some(if foreign {
            self.answer_to_foreign(state, holds)
        } else {
            Answer { state, holds, elected: Some(false) }
        })
    }

    /// Returns the answer to a foreign member.
    ///
    /// A foreign member compares the number of answers with the number of members. A queue member
    /// may join, answer and leave while another one has not answered yet. The foreign member does
    /// not notice that. So the whole queue answers like one holder. A waiter, or a member that
    /// gives up, says that the lock is held as long as another member holds, may hold by now, or
    /// has not answered.
    ///
    /// Such an answer has no `elected`. So it also stops a foreign member that has already promoted
    /// itself and only pings again to confirm that.
    fn answer_to_foreign(&self, state: State, holds: Option<Mode>) -> Answer {
        let next = state == State::Waiting
            && self.is_resolved()
            && self.waiters_ahead() == 0
            && !self.roster.has_queue_holder();
        match holds {
            None if next => Answer { state, holds, elected: Some(true) },
            None if self.is_mutant(Mutant::PendingToForeign) => {
                Answer { state, holds, elected: Some(false) }
            }
            None => Answer { state, holds: Some(Mode::Exclusive), elected: None },
            Some(_) => Answer { state, holds, elected: None },
        }
    }

    /// Grants the lock once all members have answered and none is ahead, or backs off for a foreign member (rules 4 and 7). This
    /// runs after every input.
    fn decide(&mut self, now: Time) {
        if !self.has_heard_all(now) {
            return;
        }
        if self.only_reaps() {
            return if self.is_abandoned { self.leave(now) } else { self.go_to_line(true) };
        }
        let blocked = self.blocked();
        if blocked == Blocked::No {
            let is_stale = self.waiting().is_some_and(|waiting| waiting.needs_new_ping);
            return if is_stale { self.ask(now) } else { self.grant(now) };
        }
        self.tell_place(self.waiters_ahead());
        if blocked == Blocked::ByForeign {
            self.back_off(Comeback::Later(None));
        }
    }

    /// Tells whether the contender is on the lock channel only to find silent members. It is then never granted the lock.
    fn only_reaps(&self) -> bool {
        self.is_abandoned || self.line.is_visiting()
    }

    fn tell_place(&mut self, ahead: usize) {
        if self.reported_place != Some(ahead) {
            self.reported_place = Some(ahead);
            self.outputs.push_back(Output::Queued { ahead });
        }
    }

    fn blocked(&self) -> Blocked {
        let barges = self.is_mutant(Mutant::ReadersBarge) && self.wants == Mode::Shared;
        if barges && !self.roster.holds(Mode::Exclusive) {
            return Blocked::No;
        }
        self.roster.blocked(&MemberId::Hex(self.id), self.wants)
    }

    fn grant(&mut self, now: Time) {
        self.stage = Stage::Held(Holding { asked_at: now, ..Holding::default() });
        if self.shared_id.is_none() {
            self.forget_members();
        }
        self.outputs.push_back(Output::Granted);
    }

    fn leave(&mut self, now: Time) {
        let was_wasted = match &self.stage {
            _ if self.is_mutant(Mutant::WasteSeats) => false,
            Stage::Waiting(waiting) => !waiting.has_met_all && waiting.next_notes.is_zero(),
            stage => matches!(stage, Stage::Joining { .. }),
        };
        match self.stage {
            Stage::AskingHolder { .. } => {
                self.outputs.extend(self.holder_query().map(Output::StopAskingHolder));
                return self.gone();
            }
            Stage::Held(_) => self.leave_channel(Some(self.wants)),
            Stage::Joining { .. } | Stage::Waiting(_) => self.leave_channel(None),
            // The lock channel is being left already.
            Stage::BackingOff(_) | Stage::EnteringLine { .. } => {
                self.stage = Stage::Leaving { held: None };
                let confirm = false;
                self.outputs.extend(self.has_seat().then_some(Output::DropSeat { confirm }));
                self.outputs.extend(self.is_visiting().then_some(Output::LeaveLine { confirm }));
            }
            Stage::BackedOff(_) if self.has_seat() => {
                self.stage = Stage::Leaving { held: None };
                self.outputs.push_back(Output::DropSeat { confirm: true });
            }
            Stage::InLine if self.line.is_standing() => {
                self.stage = Stage::Leaving { held: None };
                self.outputs.push_back(Output::LeaveLine { confirm: true });
            }
            Stage::BackedOff(_) | Stage::DrawingTicket | Stage::InLine => {
                self.line.exit(now, false, &mut self.outputs);
                return self.gone();
            }
            Stage::Leaving { .. } | Stage::Gone => return,
        }
        self.line.exit(now, was_wasted, &mut self.outputs);
        self.forget_call_if(Mutant::ForgetToCall);
    }

    fn has_seat(&self) -> bool {
        self.line.is_seated()
    }

    fn leave_channel(&mut self, held: Option<Mode>) {
        self.stage = Stage::Leaving { held };
        self.forget_members();
        self.outputs.push_back(Output::Leave);
    }

    /// Leaves the lock channel and comes back later (rule 7). A foreign writer probes again before
    /// it holds. While a waiter stays on the channel, that probe never succeeds.
    fn back_off(&mut self, back: Comeback) {
        self.stage = Stage::BackingOff(back);
        self.outputs.push_back(Output::Leave);
    }

    fn on_unsubscribed(&mut self, now: Time) {
        match self.stage {
            Stage::Leaving { .. } => self.gone(),
            Stage::BackingOff(Comeback::As(id)) => {
                self.id = id;
                self.join();
            }
            Stage::BackingOff(Comeback::Later(turn)) => {
                self.stage = Stage::BackedOff(Absence { since: now, counted_at: now, turn });
            }
            Stage::EnteringLine { has_drawn: true } => self.enter_line(now),
            Stage::EnteringLine { has_drawn: false } => self.stage = Stage::DrawingTicket,
            Stage::DrawingTicket | Stage::InLine | Stage::BackedOff(_) | Stage::Gone => {}
            _ => self.broken("the server has ended the subscription to the lock channel"),
        }
    }

    fn gone(&mut self) {
        self.stage = Stage::Gone;
        self.outputs.push_back(Output::Gone);
    }

    fn broken(&mut self, why: &'static str) {
        self.stage = Stage::Gone;
        self.outputs.push_back(Output::Broken(why));
    }

    fn waiters_ahead(&self) -> usize {
        self.roster.waiters_ahead(&MemberId::Hex(self.id))
    }

    /// Returns the place in the queue, from 1. A reader that asks only the writers does not count readers ahead, which it may
    /// know from a reap scan. It would not notice if they died, so it cannot leave it to them to watch the writer.
    fn place(&self) -> u32 {
        let mut ahead = self.waiters_ahead();
        if self.asks_only_writers() {
            ahead -= self.roster.readers_ahead(&MemberId::Hex(self.id));
        }
        u32::try_from(ahead).unwrap_or(u32::MAX).saturating_add(1)
    }
}

fn waiting(wants: Mode) -> Standing {
    let state = State::Waiting;
    Standing::Queue { wants, state }
}
