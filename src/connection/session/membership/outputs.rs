//! Carries out the outputs of the contender: commands to the server, and events for the request.

use std::time::Instant;

use super::Membership;
use super::priority::{self, Trigger};
use crate::connection::session::context::Context;
use crate::connection::session::events::RequestEvent;
use crate::connection::session::fault::Fault;
use crate::protocol::{
    Answer, Asker, Audience, Event, HolderId, Input, Mode, Mutant, Name, Names, Output, Phase,
    Ping, ReplyTo, State, Ticket, hold, wire,
};
use crate::redis::resp::{Commands, Members};
use crate::redis::server::{Count, Priority};
use crate::redis::transport::Transport;

impl Membership {
    /// Carries out all outputs of the contender.
    pub(super) fn carry_out<T: Transport>(&mut self, trigger: Trigger, cx: &mut Context<T>) {
        self.tell_phase(cx);
        let Some(first) = self.next_output(cx.now) else { return };
        (self.database, self.client_id) = (cx.stream.database(), cx.stream.client_id());
        let mut commands = cx.stream.commands(&self.owner.names);
        if self.phase() == Phase::Waiting && self.contender.is_standby(self.time(cx.now)) {
            self.put_off_role(&mut commands);
        }
        let mut next = Some(first);
        let (mut has_joined, mut priority) = (false, Priority::Poll);
        while let Some(output) = next {
            has_joined |= matches!(output, Output::Join { .. });
            priority = priority.min(priority::of_output(&output, trigger));
            match output {
                Output::AskAlive if !cx.stream.has_room() => {
                    // The ping has to wait in the send queue, and that time must not count as silence of the members. So the
                    // liveness check is timed from the reply to a `PING` that follows it.
                    self.ask_alive_channel(&mut commands);
                    commands.alive();
                    self.contender.liveness_check_sent(None);
                }
                Output::Count(audience)
                    if self.contender.is_resolved()
                        || self.contender.is_scanning() && cx.stream.is_shared() =>
                {
                    cx.stream.counting.add(Count {
                        owner: self.owner.clone(),
                        audience,
                        role_age: commands.role_age,
                    });
                }
                output => {
                    if matches!(output, Output::LeaveLine { .. }) && cx.stream.is_resp2() {
                        self.tell_successor(&mut commands);
                    }
                    if let Some(input) = hold::Input::before(&output, self.phase()) {
                        self.tell_within(&mut commands, input, cx);
                    }
                    let after = hold::Input::after(&output);
                    // A member that leaves an entry behind stays silent, so that others check the keys again. After a refused
                    // leave it has to answer, or the asker would reap the connection. That is safe: such an asker checks the keys
                    // after the entry was stored.
                    let is_silent = matches!(output, Output::Pong { .. } | Output::Leave)
                        && !self.is_leave_refused
                        && self.request.hold.is_silent(cx.stream.timeline.time(cx.now));
                    self.perform(output, trigger, is_silent, cx.now, &mut commands);
                    if let Some(input) = after {
                        self.tell_within(&mut commands, input, cx);
                    }
                }
            }
            next = self.next_output(cx.now);
        }
        if has_joined && cx.stream.needs_echo_test() {
            commands.test_echo(self.presence_channel());
        }
        cx.stream.queue_as(priority, &mut commands, cx.now, &self.owner);
        cx.stream.keep(commands);
    }

    /// Tells the next waiter in the line this member's id, before this member leaves the line for a seat. With RESP2, a round
    /// trip passes between that leave and this member's own call. Another member could call the next waiter meanwhile, which with
    /// a slower clock would pick a lower id and go first.
    fn tell_successor(&self, commands: &mut Commands) {
        if let (Phase::Waiting, Some(own)) = (self.phase(), self.contender.ticket())
            && !self.contender.is_visiting()
            && !self.mutation().is(Mutant::SuccessorUntold)
        {
            commands.tell_successor(&self.owner.names, own, self.contender.id());
        }
    }

    /// The next output of the contender. If there is none, but the list cache has shown new members, the contender is told of
    /// them first.
    fn next_output(&mut self, now: Instant) -> Option<Output> {
        let next = self.contender.next_output();
        if next.is_none() && self.take_news() {
            self.feed(now, Input::Found);
            return self.contender.next_output();
        }
        next
    }

    pub(super) fn tell_phase<T: Transport>(&mut self, cx: &mut Context<T>) {
        if self.request.hold.phase() != self.phase() {
            self.tell(None, hold::Input::Phase(self.phase()), cx);
        }
    }

    /// Lets these commands rely on an earlier answer about the server's role, because no grant is likely to follow them.
    fn put_off_role(&mut self, commands: &mut Commands) {
        (commands.role_age, self.needs_role) = (self.contender.timing().unavailable, true);
    }

    fn perform(
        &mut self,
        output: Output,
        trigger: Trigger,
        is_silent: bool,
        now: Instant,
        commands: &mut Commands,
    ) {
        if matches!(output, Output::Join { .. } | Output::DropSeat { .. } | Output::Gone)
            && std::mem::take(&mut self.marks_turn)
        {
            commands.drop_response(self.owner.names.turn());
        }
        let names = &self.owner.names;
        match output {
            Output::Join { seated, .. } => self.join(seated, commands),
            Output::TakeSeat => {
                // The member pings next, and from then on has to hear when others leave. So subscribe to the events too.
                commands.subscribe(&[names.seats(), names.events().into()]);
                (self.has_seat, self.follows_events) = (true, true);
            }
            Output::DropSeat { confirm } => commands.leave_line(&[names.seats()], confirm),
            Output::LeaveForLine { known } => {
                commands.leave(&self.channels());
                self.clear_name(commands);
                // The leave has also ended a visitor's subscriptions in the line. Renew them in the same batch, or a call could
                // skip it.
                if self.is_visitor {
                    commands.subscribe(&self.line_channels());
                }
                if known {
                    self.say_left(self.id(), commands);
                }
            }
            Output::DrawTicket => commands.draw_ticket(names),
            Output::EnterLine => commands.subscribe(&self.line_channels()),
            Output::MoveInLine { from } => {
                commands.leave_line(&names.line_channels(from), false);
                commands.subscribe(&self.line_channels());
            }
            Output::LeaveLine { confirm } => commands.leave_line(&self.line_channels(), confirm),
            Output::Call(call) => commands.call(names, self.contender.ticket(), call),
            Output::AskAlive => self.ask_alive_channel(commands),
            Output::AskHolder(token) => {
                commands.open_response(names.token_channel(token));
                self.ask_as_observer(Audience::All, token, commands);
            }
            Output::StopAskingHolder(token) => commands.drop_response(names.token_channel(token)),
            Output::Ask { number, exact, subscribe, drop, audience } => {
                self.ask(number, exact, subscribe, audience, now, commands);
                self.needs_role = !commands.role_age.is_zero();
                self.responses(drop).for_each(|old| commands.drop_response(old));
            }
            Output::ListMembers => self.list_members(now, commands),
            Output::FindMembers => self.find_members(now, commands),
            Output::CheckPresence(shared) => self.check_presence(shared, commands),
            Output::Note { suspect, limit } => self.note(suspect, limit, commands),
            Output::Reap(suspect) => self.kill(suspect, commands),
            Output::Count(Audience::All) => commands.count(Members::Now, names.channel()),
            Output::Count(Audience::Writers) => {
                commands.count_writers(
                    Members::Now,
                    names.channel().into(),
                    names.mode_channel(Mode::Shared),
                );
            }
            Output::LookForTurn => commands.look_for_turn(names),
            Output::Pong { .. } if is_silent => {}
            Output::Pong { to, answer } => {
                // A visitor hides its ticket. Other members would take it for a called waiter, and have the next waiter follow
                // it.
                let hides_ticket = self.is_visitor && trigger == Trigger::LockChannel;
                let ticket = self.contender.ticket().filter(|_| !hides_ticket);
                let (channel, payload) =
                    (names.response_channel(&to), self.pong(answer, ticket, now));
                match to {
                    ReplyTo::Token(_) => commands.pong(
                        channel,
                        &payload,
                        (trigger == Trigger::LockChannel).then(|| self.timeouts.reap_after()),
                    ),
                    // A ping can name any channel, even one on which this user may not publish.
                    ReplyTo::Name(_) => commands.pong_elsewhere(channel, &payload),
                }
            }
            // The acquire is not told here: the hold decides whether the contender's grant counts.
            Output::Granted => {
                self.joined = Some(now);
                if std::mem::take(&mut self.is_waiting_reader) {
                    commands.drop_response(names.waiting_readers());
                }
            }
            Output::Queued { ahead } => {
                self.is_queued = true;
                self.request.tell_place(ahead, self.request.is_undecided(now));
            }
            Output::Unqueued => {
                self.joined = Some(now);
                self.request.unqueue();
            }
            Output::MetLine(line) => self.request.notify(RequestEvent::MetLine(line)),
            Output::MetCrowd(crowd) => self.request.notify(RequestEvent::MetCrowd(crowd)),
            Output::Leave => {
                self.leave(is_silent, commands);
                self.marks_turn |= self.contender.gives_turn();
            }
            Output::BackOff { until } => {
                let until = self.epoch.checked_add(until).unwrap_or(now);
                self.request.notify(RequestEvent::BackOff(until));
            }
            Output::OfferTurn => {
                let turn = wire::write_event(Event::Turn);
                commands.offer_turn(names.turn_key(), names.events(), &turn);
            }
            Output::Gone => self.request.depart(),
            Output::Verify { number } => {
                self.check(number, commands);
                self.verifying.push_back((number, now));
            }
            Output::Verified { number } => self.verified(number),
            Output::Broken(why) => self.fault = Some(Fault::of_server(why)),
        }
    }

    /// Notes that a verification has come back. Earlier ones will not come any more.
    fn verified(&mut self, number: u32) {
        if let Some(at) = self.verifying.iter().position(|(sent, _)| *sent == number) {
            self.verified = self.verifying.drain(..=at).next_back().map(|(_, sent)| sent);
        }
    }

    fn join(&mut self, seated: bool, commands: &mut Commands) {
        // Follow the events from the start in two cases. On a shared connection, further requests may hold through this
        // membership, so it has to know which other members still wait. And a writer with a seat is about to ping.
        self.follows_events = seated || self.contender.shared_id().is_some();
        self.has_seat = seated;
        self.is_visitor = self.contender.is_visiting();
        self.has_untold_join = true;
        self.is_waiting_reader = false;
        let names = &self.owner.names;
        // Other members take a connection with this name for a member that is on the lock channel, or about to join
        // it.
        if self.contender.shared_id().is_none() {
            commands.set_name(names.client_name(self.contender.id()));
        }
        let channels = self.channels();
        match self.contender.wants() {
            // A waiter from the line needs no count with its join: it pings at once, and the ping counts the members.
            _ if self.phase() == Phase::Waiting => commands.subscribe(&channels),
            Mode::Exclusive => {
                commands.join(&channels, names.mode_channel(Mode::Shared), names.line())
            }
            Mode::Shared => commands.join_readers(&channels),
        }
    }

    /// Removes the name of a connection that is not on the lock channel any more.
    fn clear_name(&self, commands: &mut Commands) {
        if self.contender.shared_id().is_none() {
            commands.clear_name();
        }
    }

    /// Tells the other members that this one has left. Only writers need to know when a reader leaves, because readers
    /// do not wait for each other.
    fn say_left(&self, id: HolderId, commands: &mut Commands) {
        let names = &self.owner.names;
        let farewell = wire::write_event(Event::Left(id));
        match self.contender.wants() {
            Mode::Exclusive => commands.say_left(names.events().into(), &farewell),
            Mode::Shared => commands.say_left(names.mode_channel(Mode::Exclusive), &farewell),
        }
    }

    /// Sends a liveness check: a ping as an observer. The pongs come to the channel of this waiter's ticket, or of its block of
    /// tickets.
    fn ask_alive_channel(&self, commands: &mut Commands) {
        if let Some((asked, ticket)) = self.contender.liveness_check() {
            self.ask_as_observer(asked, Names::ticket_token(ticket), commands);
        }
    }

    fn ask_as_observer(&self, asked: Audience, token: u128, commands: &mut Commands) {
        let names = &self.owner.names;
        let ping = Ping::new(ReplyTo::Token(token), Asker::Observer, Audience::All);
        let channel = match asked {
            Audience::All => names.channel(),
            Audience::Writers => &names.mode_channel(Mode::Exclusive).to_string(),
        };
        commands.ask_members(channel, &wire::write_ping(names, &ping));
    }

    fn leave(&mut self, is_silent: bool, commands: &mut Commands) {
        let mut channels = self.channels();
        channels.extend(self.earlier_mode.map(|mode| self.owner.names.mode_channel(mode)));
        commands.leave(&channels);
        self.say_left(if is_silent { HolderId::NOBODY } else { self.id() }, commands);
        // RESP2 allows no `CLIENT SETNAME` on a connection with subscriptions. So a writer that backs off has left its seat too,
        // and takes it again after its name is cleared.
        self.clear_name(commands);
        if self.has_seat && self.contender.phase() == Phase::BackingOff {
            commands.subscribe(&[self.owner.names.seats()]);
        }
        if self.contender.gives_turn() {
            commands.subscribe(&[self.owner.names.turn()]);
        }
    }

    fn line_channels(&self) -> Vec<Name<'_>> {
        let ticket = self.contender.ticket();
        ticket.into_iter().flat_map(|ticket| self.owner.names.line_channels(ticket)).collect()
    }

    /// The channels of a member: the lock channel, the channel of its mode, and the channels for answers to its pings.
    /// Also the presence channel, and those of the events, the seats, the waiting readers and the line while it needs them.
    fn channels(&self) -> Vec<Name<'_>> {
        let names = &self.owner.names;
        let mode_channel = names.mode_channel(self.contender.wants());
        let mut channels = Vec::with_capacity(6);
        channels.extend([names.channel().into(), mode_channel]);
        channels.extend(self.responses(self.contender.open_pings()));
        channels.push(self.presence_channel());
        channels.extend(self.follows_events.then(|| Name::from(names.events())));
        channels.extend(self.has_seat.then(|| names.seats()));
        channels.extend(self.is_waiting_reader.then(|| names.waiting_readers()));
        if self.is_visitor {
            channels.extend(self.line_channels());
        }
        channels
    }

    fn ask(
        &mut self,
        number: u32,
        exact: bool,
        subscribe: bool,
        audience: Audience,
        now: Instant,
        commands: &mut Commands,
    ) {
        let mut channels = Vec::new();
        // A member that pings has to hear from then on when others leave.
        if !std::mem::replace(&mut self.follows_events, true) {
            channels.push(self.owner.names.events().into());
        }
        if audience == Audience::Writers && !std::mem::replace(&mut self.is_waiting_reader, true) {
            channels.push(self.owner.names.waiting_readers());
        }
        if !channels.is_empty() {
            commands.subscribe(&channels);
        }
        if subscribe {
            commands.open_response(self.response(number));
        }
        let names = &self.owner.names;
        let (id, wants) = (self.contender.id(), self.contender.wants());
        let reply_to = ReplyTo::Token(self.contender.reply_to(number));
        let (shared_id, ticket) = (self.contender.shared_id(), self.contender.ticket());
        let asker = Asker::Member { id, wants, shared_id, ticket };
        let scans_for_readers = wants == Mode::Shared && self.contender.is_scanning();
        let is_brief =
            self.is_visitor || scans_for_readers && self.contender.is_brief(self.time(now));
        let payload = wire::write_ping(names, &Ping { reply_to, asker, audience, is_brief });
        let payload = wire::with_client(payload, self.client_id);
        match audience {
            Audience::Writers => {
                let waiting = if self.mutation().is(Mutant::RelyOnHolders) {
                    names.mode_channel(Mode::Shared)
                } else {
                    names.waiting_readers()
                };
                commands.ping_writers(number, names, self.response(number), waiting, &payload);
            }
            Audience::All if exact => commands.exact_ping(number, names.channel(), &payload),
            Audience::All => commands.ping(number, names.channel(), &payload),
        }
    }

    fn check(&self, number: u32, commands: &mut Commands) {
        let response = self.response(self.contender.ping_number());
        commands.check_health(response, &wire::write_health(number));
    }

    fn pong(&self, answer: Answer, ticket: Option<Ticket>, now: Instant) -> Vec<u8> {
        let (id, wants) = (self.contender.id(), self.contender.wants());
        let waits = answer.state == State::Waiting;
        let ticket = ticket.filter(|_| waits);
        let shared_id = self.contender.shared_id();
        let sender = (id, wants, shared_id, ticket);
        let holder_info =
            wire::HolderInfo { db: Some(self.database), ..self.request.holder_info(now) };
        let pong = match self.contender.phase() {
            Phase::InLine => wire::write_pong_in_line(sender, &holder_info),
            _ if self.request.hold.is_withheld() => {
                wire::write_pong_withheld(sender, answer, &holder_info)
            }
            _ if self.request.observer.is_gate() => {
                wire::as_gate(wire::write_pong(sender, answer, &holder_info))
            }
            _ => wire::write_pong(sender, answer, &holder_info),
        };
        wire::with_client(pong, self.client_id)
    }
}
