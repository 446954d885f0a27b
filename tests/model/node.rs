//! The Redis node: what each command does.

use crate::book::{DEAD, GONE, UNSTARTED};
use crate::foreign::At;
use crate::message::{Kind, Message};
use crate::steps::Rules;
use crate::world::{Set, World, just};
use portalock::protocol::{Mode, Phase};

impl Rules<'_> {
    /// Runs one command. Returns `true` if the next command belongs to the same pipeline.
    pub fn serve(&self, world: &mut World, who: u8) -> bool {
        let command = world.at_mut(who).commands.pop().expect("the node has no command to run");
        let members = world.subscribers(self.case).count_ones() as u8;
        let stale = command.stale;
        let reply = |kind| Message::new(kind, who).stale(stale).count(members);
        if command.kind.is_ping() && command.m == 1 {
            world.at_mut(who).keeps_reply = false;
        }
        match command.kind {
            Kind::Subscribe => {
                world.at_mut(who).subscribed = true;
                world.at_mut(who).seated = command.n == 1;
                world.at_mut(who).in_line |= command.m == 1;
                world.at_mut(who).keeps_reply = false;
            }
            Kind::SubscribeReply => {
                world.at_mut(who).reply_stale = stale;
                world.at_mut(who).keeps_reply = true;
            }
            Kind::CountJoin => {
                let joined = if self.case.plan(who).is_scout {
                    reply(Kind::Joined).count(1)
                } else if command.n == 1 {
                    reply(Kind::Joined).count(self.writers(world) + 1)
                } else {
                    let line = self.in_line(world);
                    reply(Kind::Joined).beside(line).third(self.writers(world))
                };
                self.deliver(world, who, joined);
            }
            Kind::CountWriters => {
                let count = self.writers(world) + 1;
                self.deliver(world, who, reply(Kind::CountedWriters).count(count));
            }
            Kind::LookForTurn => {
                // It seems to be the turn of the foreign member whenever it is there.
                let seen = u8::from(world.foreign.subscribed);
                self.deliver(world, who, Message::new(Kind::TurnSeen, who).count(seen));
            }
            Kind::PublishWriters => self.publish_writers(world, command, reply(Kind::AskedExact)),
            Kind::Draw => {
                world.tickets += 1;
                world.at_mut(who).ticket = world.tickets;
                self.deliver(world, who, Message::new(Kind::Drawn, who).count(world.tickets));
            }
            Kind::EnterLine => world.at_mut(who).in_line = true,
            Kind::MoveInLine => world.at_mut(who).ticket = command.n,
            Kind::TakeSeat => world.at_mut(who).seated = true,
            Kind::LeaveLine | Kind::DropSeat => {
                if command.kind == Kind::LeaveLine {
                    world.at_mut(who).in_line = false;
                } else {
                    world.at_mut(who).seated = false;
                }
                if command.n == 1 {
                    self.deliver(world, who, Message::new(Kind::Unsubscribed, who));
                }
            }
            Kind::Call => self.call(world, who, command),
            // The question and the answers are one step here. A live member always answers.
            Kind::AskAlive => {
                let lives = |other: u8| {
                    world.subscribers(self.case) & just(other) != 0 && world.at(other).actor != DEAD
                };
                if world.foreign.subscribed || self.case.acquires().any(lives) {
                    self.deliver(world, who, Message::new(Kind::Alive, who));
                }
            }
            Kind::Count => self.deliver(world, who, reply(Kind::Counted)),
            Kind::CountAsk => {
                let asked = reply(Kind::Asked).count(command.n).beside(members);
                self.deliver(world, who, asked);
            }
            Kind::Publish => {
                self.publish_ping(world, command);
                self.keep_receivers(world, who, members + self.case.patterns);
            }
            Kind::PublishExact => {
                self.publish_exact(world, command, reply(Kind::AskedExact));
            }
            Kind::FindMembers => {
                let others = world.subscribers(self.case) & !just(who);
                let before = std::mem::replace(&mut world.acquires[usize::from(who)].found, others);
                if others & !before != 0 {
                    self.deliver(world, who, Message::new(Kind::Found, who));
                }
            }
            Kind::ListMembers => {
                let known = if self.case.unlisted { world.at(who).found } else { !0 };
                let set = world.subscribers(self.case) & known;
                self.deliver(world, who, Message::new(Kind::Rolled, who).listing(set));
            }
            Kind::Kill => self.kill_connection(world, command.who),
            Kind::Answer => self.deliver_answer(world, who, command),
            Kind::Unsubscribe => {
                self.unsubscribe(world, who);
                self.leave_line(world, who);
                self.deliver(world, who, Message::new(Kind::Unsubscribed, who));
            }
            Kind::PublishLeft => {
                self.publish(world, Message::new(Kind::Left, who).count(command.n).third(command.t))
            }
            Kind::Look | Kind::Claim | Kind::Unreserve | Kind::StorePeriod => {
                self.serve_entries(world, who, command);
            }
            delivery => unreachable!("{delivery:?} is not a command"),
        }
        let goes_on = [
            Kind::Subscribe,
            Kind::SubscribeReply,
            Kind::Publish,
            Kind::Unsubscribe,
            Kind::EnterLine,
            Kind::MoveInLine,
            Kind::LeaveLine,
            Kind::TakeSeat,
            Kind::DropSeat,
        ];
        goes_on.contains(&command.kind) && !world.at(who).commands.is_empty()
    }

    /// Calls waiters from the line, in one step.
    fn call(&self, world: &mut World, who: u8, call: Message) {
        let seated = world.acquires.iter().filter(|acquire| acquire.seated).count() as u8;
        let mut line: Vec<_> = self.case.acquires().filter(|who| world.at(*who).in_line).collect();
        line.sort_by_key(|who| world.at(*who).ticket);
        let head = line.first().map_or(0, |who| world.at(*who).ticket);
        let follows = line.iter().any(|other| world.at(*other).ticket + 1 == world.at(who).ticket);
        let calls = seated < call.n && !(follows && call.who == 1);
        line.retain(|who| calls && (head != call.m || world.at(*who).ticket >= call.t));
        let own = line.iter().position(|other| *other == who);
        line.truncate(if call.stale { own.map_or(line.len(), |at| at + 1) } else { 1 });
        // Waiters with the same ticket share its channel.
        for whom in self.case.acquires() {
            let ticket = world.at(whom).ticket;
            if world.at(whom).in_line && line.iter().any(|who| world.at(*who).ticket == ticket) {
                let come = Message::new(Kind::Come, whom).count(ticket);
                self.deliver(world, whom, come.beside(call.m).third(call.t));
            }
        }
        let [first, last] =
            [line.first(), line.last()].map(|it| it.map_or(0, |who| world.at(*who).ticket));
        // A contender that leaves ignores the reply.
        if world.is_active(who) && world.phase(&self.book, who) != Phase::Leaving {
            let reply = Message::new(Kind::Called, head.min(first)).count(seated);
            self.deliver(world, who, reply.beside(first).third(last));
        }
    }

    fn in_line(&self, world: &World) -> u8 {
        world.acquires.iter().filter(|acquire| acquire.in_line).count() as u8
    }

    /// Ends the subscriptions to the line and to the seats.
    pub fn leave_line(&self, world: &mut World, who: u8) {
        let acquire = world.at_mut(who);
        acquire.seated = false;
        acquire.in_line = false;
    }

    pub fn deliver(&self, world: &mut World, who: u8, message: Message) {
        if self.case.deaf_scouts
            && self.case.plan(who).is_scout
            && matches!(message.kind, Kind::Ping | Kind::Pong)
        {
            return;
        }
        let two_streams = self.case.two_streams && message.kind.is_reply();
        let acquire = world.at_mut(who);
        match acquire.actor {
            DEAD => {}
            _ if two_streams => acquire.replies.push(message),
            _ => acquire.inbox.push(message),
        }
    }

    /// Readers do not receive the `left` event of a reader. A scout gets only its echo.
    fn hears(&self, who: u8, message: Message) -> bool {
        if self.case.plan(who).is_scout {
            return message.kind == Kind::Ping && message.who == who;
        }
        message.kind != Kind::Left || !self.reads(who) || !self.reads(message.who)
    }

    pub fn publish(&self, world: &mut World, message: Message) {
        if world.foreign.subscribed && message.kind == Kind::Ping {
            world.foreign.inbox.push(message);
        }
        for who in self.case.acquires() {
            if world.at(who).subscribed && self.hears(who, message) {
                self.deliver(world, who, message);
            }
        }
    }

    fn publish_ping(&self, world: &mut World, command: Message) {
        let Message { who, stale, t, .. } = command;
        world.at_mut(who).pinged = !stale;
        if !stale && world.is_active(who) {
            world.at_mut(who).owed = world.subscribers(self.case) & !just(who);
        }
        self.publish(world, Message::new(Kind::Ping, who).stale(stale).third(t));
    }

    /// The library combines the two replies. In the model the second command contains the first
    /// result.
    fn keep_receivers(&self, world: &mut World, who: u8, receivers: u8) {
        let commands = &mut world.at_mut(who).commands;
        let mut first = true;
        commands.each_mut(|command| {
            if std::mem::take(&mut first) {
                debug_assert_eq!(command.kind, Kind::CountAsk);
                command.n = receivers;
            }
        });
    }

    fn publish_exact(&self, world: &mut World, command: Message, reply: Message) {
        let who = command.who;
        if self.case.refuses_exact {
            let refused = Message::new(Kind::Refused, who).stale(reply.stale);
            return self.deliver(world, who, refused);
        }
        if self.case.reply_first {
            self.deliver(world, who, reply);
        }
        self.publish_ping(world, command);
        if !self.case.reply_first {
            self.deliver(world, who, reply);
        }
    }

    pub fn deliver_answer(&self, world: &mut World, from: u8, answer: Message) {
        if answer.who == self.case.foreign_number() {
            if !answer.stale && world.foreign.at == At::Collect {
                world.foreign.pongs.push(Message::new(Kind::Pong, from).count(answer.n));
            }
            return;
        }
        let to = world.at(answer.who);
        let follows = to.reply_stale == answer.stale || (to.keeps_reply && answer.stale);
        if to.subscribed && follows {
            let pong = Message::new(Kind::Pong, from).stale(answer.stale).count(answer.n);
            self.deliver(world, answer.who, pong.third(answer.t));
        }
    }

    fn reads(&self, who: u8) -> bool {
        self.case.plan(who).wants == Mode::Shared
    }

    /// Counts the members that are not readers of the queue.
    fn writers(&self, world: &World) -> u8 {
        let readers: Set = self.case.acquires().filter(|who| self.reads(*who)).map(just).sum();
        (world.subscribers(self.case) & !readers).count_ones() as u8
    }

    fn publish_writers(&self, world: &mut World, command: Message, reply: Message) {
        let who = command.who;
        if self.case.refuses_exact {
            let refused = Message::new(Kind::Refused, who).stale(reply.stale);
            return self.deliver(world, who, refused);
        }
        let stale = reply.stale;
        world.at_mut(who).pinged = !stale;
        let mut owing = 0;
        let ping = Message::new(Kind::Ping, who).stale(stale).count(1).third(command.t);
        if world.foreign.subscribed {
            world.foreign.inbox.push(ping);
            owing |= just(self.case.foreign_number());
        }
        for to in self.case.acquires() {
            if !world.at(to).subscribed || self.case.plan(to).is_scout {
                continue;
            }
            // The reader receives its own ping on its response channel. If there is a foreign
            // member, the ping goes to all members.
            if !self.reads(to) || to == who || world.foreign.subscribed {
                self.deliver(world, to, ping);
            }
            owing |= if self.reads(to) { 0 } else { just(to) };
        }
        if !stale && world.is_active(who) {
            world.at_mut(who).owed = owing;
        }
        let count = self.writers(world) + 1;
        self.deliver(world, who, reply.count(count));
    }

    fn kill_connection(&self, world: &mut World, connection: u8) {
        for who in self.case.acquires() {
            if self.case.connection(who) == connection && world.at(who).actor != UNSTARTED {
                self.kill(world, who);
            }
        }
    }

    /// Ends a connection. The member may be alive but slow. Then it does not hold any more, and
    /// will learn that. What it does until then is not a fault of the rules.
    fn kill(&self, world: &mut World, who: u8) {
        self.unsubscribe(world, who);
        self.leave_line(world, who);
        self.age(world, who);
        self.is_out(world, who);
        let acquire = world.at_mut(who);
        if acquire.actor != DEAD {
            acquire.actor = GONE;
        }
        acquire.inbox.clear();
        acquire.replies.clear();
        acquire.commands.clear();
        acquire.owed = 0;
        acquire.promised = 0;
    }

    pub fn unsubscribe(&self, world: &mut World, who: u8) {
        world.at_mut(who).subscribed = false;
        world.at_mut(who).reply_stale = false;
        world.at_mut(who).keeps_reply = false;
        for acquire in &mut world.acquires {
            acquire.owed &= !just(who);
        }
    }
}
