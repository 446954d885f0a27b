//! Turns answers and messages of the server into inputs of the contender.

use std::time::Instant;

use super::priority::Trigger;
use super::{Membership, databases};
use crate::base::error::Error;
use crate::base::loss::LossReason;
use crate::connection::session::context::Context;
use crate::connection::session::events::{RequestEvent, WaitChange};
use crate::connection::session::usage::Usage;
use crate::protocol::hold::{self, End, KeyCheck};
use crate::protocol::wire;
use crate::protocol::{
    Asker, Audience, Event, Input, Names, Phase, Ping, ReplyTo, Standing, State, Stop, Ticket,
    Timer,
};
use crate::redis::resp::{self, rule};
use crate::redis::server::{Lane, Priority, RespStream};
use crate::redis::transport::Transport;

impl Membership {
    /// Joins the lock channel. No other membership on this connection may still be joining, waiting or holding.
    pub(in crate::connection::session) fn join_now<T: Transport>(&mut self, cx: &mut Context<T>) {
        self.contender.joins_at(self.time(cx.now));
        self.tell_phase(cx);
        if self.usage == Usage::Reserving && cx.stream.is_ready_for(&self.owner.names) {
            self.tell(None, hold::Input::Starts, cx);
            self.carry_out(Trigger::Other, cx);
            // The claim has been sent, and its entry keeps others waiting. So the join must not wait in the send queue.
            return cx.stream.expedite(&Lane::of(&self.owner.names), cx.now);
        }
        if self.usage == Usage::Reserving && self.phase() == Phase::Joining {
            self.request.put_off_claim(true);
        }
        let trigger = if self.usage == Usage::Returning { Trigger::Other } else { Trigger::Start };
        self.carry_out(trigger, cx);
    }

    /// Removes the commands that begin this attempt from the send queue. Returns `false` if they are already sent.
    pub(in crate::connection::session) fn withdraw_commands<T: Transport>(
        &self,
        stream: &mut RespStream<T>,
    ) -> bool {
        stream.withdraw(&Lane::of(&self.owner.names), Priority::Join, self.owner.serial)
    }

    /// Ends the request if its first join is still in the send queue, and removes that join. Returns whether it did.
    pub(in crate::connection::session) fn withdraw<T: Transport>(
        &mut self,
        stream: &mut RespStream<T>,
    ) -> bool {
        let is_withdrawn = self.joins_first() && self.withdraw_commands(stream);
        if is_withdrawn {
            self.request.depart();
        }
        is_withdrawn
    }

    /// Passes an input to the contender and carries out its outputs.
    pub(in crate::connection::session) fn handle<T: Transport>(
        &mut self,
        input: Input,
        cx: &mut Context<T>,
    ) {
        let trigger = if let Input::Timer(_) = input { Trigger::Timer } else { Trigger::Other };
        self.feed(cx.now, input);
        self.carry_out(trigger, cx);
    }

    /// Like [`handle`](Self::handle), for an input from a message on `channel`. A ping on the lock channel is marked as such,
    /// because only there can it come from a reap scan.
    pub(in crate::connection::session) fn handle_message<T: Transport>(
        &mut self,
        channel: &[u8],
        input: Input,
        cx: &mut Context<T>,
    ) {
        self.feed(cx.now, input);
        let is_scanned = channel == self.owner.names.channel().as_bytes();
        self.carry_out(if is_scanned { Trigger::LockChannel } else { Trigger::Other }, cx);
    }

    pub(super) fn feed(&mut self, now: Instant, input: Input) {
        self.report_wait(&input);
        if let Input::Ping(ping) = &input {
            self.writer_signs.note(&ping.asker, self.contender.timing().unavailable, now);
        }
        let (was_scanning, was_resolved) =
            (self.contender.is_scanning(), self.contender.is_resolved());
        let suspected = self.contender.suspects_silence();
        self.contender.handle(self.time(now), input);
        if self.contender.suspects_silence() != suspected {
            self.report_cause(RequestEvent::Waits(WaitChange::Scanning(!suspected)));
        }
        if self.contender.is_scanning() != was_scanning {
            self.reset_search();
        }
        if !matches!(self.phase(), Phase::Joining | Phase::Waiting) {
            self.clients.clear();
        } else if self.contender.is_resolved() && !was_resolved {
            self.clients.retain(|member, _| self.contender.knows(*member));
        }
        if self.joined.is_none() && !self.joins_first() {
            self.joined = Some(now);
        }
    }

    /// Tells the request that another acquire has pinged it, or why it still waits. This has to run before the contender gets the
    /// input, which may end the wait.
    fn report_wait(&mut self, input: &Input) {
        let event = match input {
            Input::Ping(Ping { asker: Asker::Member { id, .. }, .. }) if *id == self.id() => return,
            Input::Ping(ping) if ping.asker != Asker::Observer => RequestEvent::Met,
            _ if self.contender.phase() != Phase::Waiting => return,
            Input::Timer(Timer::AskAgain) if self.contender.awaits_delivery() => return,
            Input::Timer(Timer::AskAgain | Timer::ReapScan) => {
                RequestEvent::Waits(WaitChange::Unanswered)
            }
            Input::Event(Event::Left(_)) => RequestEvent::Waits(WaitChange::Freed),
            _ => return,
        };
        self.report_cause(event);
    }

    /// Ends the request and leaves the channels, because the server does not serve the lock any more.
    pub(in crate::connection::session) fn revoke<T: Transport>(
        &mut self,
        reason: LossReason,
        error: &Error,
        cx: &mut Context<T>,
    ) {
        self.request.end(End::Disconnected, reason, error);
        self.handle(Input::Stop(Stop::Cancel), cx);
    }

    /// Passes on the ticket from [`draw_early`](Self::draw_early). The membership still waits for its turn to join.
    pub(in crate::connection::session) fn drawn_early<T: Transport>(
        &mut self,
        ticket: Option<Ticket>,
        cx: &mut Context<T>,
    ) {
        self.keep_counter(ticket, cx);
        self.contender.handle(self.time(cx.now), Input::Drawn(ticket));
    }

    fn keep_counter<T: Transport>(&self, drawn: Option<Ticket>, cx: &mut Context<T>) {
        let Some(drawn) = drawn else { return };
        self.send(Priority::Urgent, cx, |commands| {
            commands.look_for_strays(&self.owner.names, drawn)
        });
    }

    /// The input for the contender that an answer of the server stands for, if there is one.
    pub(in crate::connection::session) fn take_answer<T: Transport>(
        &mut self,
        answer: resp::Answer,
        cx: &mut Context<T>,
    ) -> Option<Input> {
        use resp::Answer;
        // These replies are steps between the contender's grant and the hold's. They count as progress of the server, not as
        // waiting for other members.
        if matches!(
            answer,
            Answer::KeysChecked(Ok(KeyCheck::Clear)) | Answer::Alive | Answer::Token(_)
        ) && self.phase() == Phase::Held
        {
            self.joined = Some(cx.now);
        }
        // If there are other members, send the postponed claim now, to learn whether they only wait for a pause to end. A member
        // that is alone claims with its grant.
        if let Answer::Joined { members, line, .. } = answer
            && self.request.put_off_claim(false)
            && (members > 1 || line > 0)
        {
            self.tell(None, hold::Input::Starts, cx);
        }
        Some(match answer {
            // In a cluster, a count of zero means that the slot has just moved away. With RESP2, the other socket reports that.
            Answer::Joined { members: 0, .. } if self.owner.names.slot().is_some() => return None,
            Answer::Joined { members: 2.., .. } if self.usage == Usage::Returning => {
                self.ask_for_rivals(cx);
                return None;
            }
            Answer::Free { writers } => {
                self.keys_checked(Ok(KeyCheck::Clear), cx);
                Input::Joined { members: 1, writers, line: 0 }
            }
            Answer::KeysChecked(check) => {
                self.keys_checked(check, cx);
                return None;
            }
            Answer::Joined { members, writers, line } => Input::Joined { members, writers, line },
            Answer::Ticket(ticket) => {
                self.keep_counter(ticket, cx);
                Input::Drawn(ticket)
            }
            Answer::Called(front) => Input::Called(front),
            Answer::Counted(members) => Input::Counted { members, audience: Audience::All },
            Answer::CountedWriters(members) => {
                Input::Counted { members, audience: Audience::Writers }
            }
            Answer::Turn(waiters) => Input::TurnSeen { waiters },
            Answer::Pinged(number, count) => Input::Asked { number, count },
            Answer::PingedWriters { number, count, other_readers } => {
                self.contender.note_other_readers(other_readers);
                Input::Asked { number, count }
            }
            Answer::ExactRefused(number, words) => {
                self.report_refusal(rule::SCRIPT, &words);
                Input::ExactRefused { number }
            }
            Answer::NotAtomic(number) => Input::ExactRefused { number },
            Answer::Clients(list) => return self.listed(list, cx),
            Answer::NoListById => return self.not_listed_by_id(),
            Answer::Followed(followed) => return self.followed(&followed),
            Answer::Noted { is_old } => return self.noted(is_old),
            Answer::Left => Input::Unsubscribed,
            Answer::Token(token) => {
                self.tell(None, hold::Input::Token(token), cx);
                return None;
            }
            Answer::Killed(count) => {
                self.killed(count);
                return None;
            }
            Answer::Entries(entries) => {
                self.request.listed(&entries.unwrap_or_default(), self.wants(), cx.now);
                return None;
            }
            Answer::Alive => {
                self.contender.liveness_check_sent(Some(self.time(cx.now)));
                self.tell(None, hold::Input::Alive, cx);
                self.confirm_abandoned(cx.stream.answered_from());
                return None;
            }
            Answer::Met(announced) => {
                self.meet(announced);
                return None;
            }
            Answer::Claimed(..) | Answer::Unreserved(..) | Answer::Period { .. } => return None,
            Answer::Nothing | Answer::Counts(_) | Answer::Reply(_) | Answer::InLine(..) => {
                return None;
            }
        })
    }

    /// Reports that the server refuses a command. `rule` is the ACL rule that would allow it.
    pub(super) fn report_refusal(&mut self, rule: &str, words: &str) {
        let what = format!("what the rule {rule} allows: {words}");
        self.report_cause(RequestEvent::Waits(WaitChange::Hindered(what.into())));
    }

    /// Turns a message into an input of the contender. Returns `None` for a message that is not part of the protocol.
    pub(in crate::connection::session) fn read(
        &self,
        channel: &[u8],
        payload: &[u8],
        legacy: u32,
    ) -> Option<Input> {
        let names = &self.owner.names;
        if channel == names.channel().as_bytes() {
            return wire::read_ping(names, payload).map(Input::Ping);
        }
        if channel == names.events().as_bytes() {
            return wire::read_event(payload).map(Input::Event);
        }
        let ReplyTo::Token(token) = names.reply_to(std::str::from_utf8(channel).ok()?) else {
            return None;
        };
        if self.contender.holder_query() == Some(token) {
            return is_of_holder(payload).then_some(Input::HolderAnswered);
        }
        if Names::is_of_writers(token) {
            let event = || wire::read_event(payload).map(Input::Event);
            return wire::read_ping(names, payload).map(Input::Ping).or_else(event);
        }
        if Names::is_line(token) {
            if let Some(counter) = wire::read_counter(payload) {
                return Some(Input::Counter(counter));
            }
            let ping = wire::read_ping(names, payload)?;
            return (ping.asker == Asker::Observer).then_some(Input::Ping(ping));
        }
        if let Some(ticket) = Names::ticket_of(token) {
            let own = self.contender.ticket()?;
            if ticket != own {
                return (ticket == own.block(1) && is_alive(payload)).then_some(Input::Alive);
            }
            let come = wire::read_come(payload).map(Input::Come);
            let come = come.or_else(|| wire::read_wait(payload).map(Input::Follows));
            let sign = || if is_of_holder(payload) { Input::HolderAnswered } else { Input::Alive };
            return come.or_else(|| is_alive(payload).then(sign));
        }
        let number = self.contender.number_of(token)?;
        if let (Phase::Held, Some(number)) = (self.contender.phase(), wire::read_health(payload)) {
            return Some(Input::Healthy { number });
        }
        // A reader's own ping to the writers comes back on the channel on which other members answer.
        let own = |ping: &Ping| matches!(ping.asker, Asker::Member { id, .. } if id == self.id());
        if let Some(ping) = wire::read_ping(names, payload).filter(own) {
            return Some(Input::Ping(ping));
        }
        let wire::Pong { record, holder_info, .. } = wire::read_pong(payload, legacy);
        databases::compare(names.channel(), self.database, holder_info.db);
        Some(Input::Pong { number, record })
    }
}

/// Whether this pong proves that its sender holds the lock. A foreign member's pong never does: it is the same while it waits.
fn is_of_holder(payload: &[u8]) -> bool {
    let standing = wire::read_pong(payload, 0).record.standing;
    matches!(standing, Standing::Queue { state: State::Held, .. }) && !wire::is_withheld(payload)
}

/// Whether this answer shows that a member on the lock channel is alive and stays there.
fn is_alive(payload: &[u8]) -> bool {
    // Waiters of an earlier release send other messages to the line's channels. Those are no sign of life.
    if payload.starts_with(br#"{"line":"#) {
        return false;
    }
    let standing = wire::read_pong(payload, 0).record.standing;
    !matches!(standing, Standing::Queue { state: State::Leaving, .. })
}
