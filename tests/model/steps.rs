//! The possible next steps, their results, and the properties that must hold.
//!
//! # The reduction
//!
//! Some acquires have a message to read. The own steps of such an acquire are to read, to stop, or
//! to handle a timer. They change only its inbox, its contender and the end of its command queue.
//! So they commute with every step of the node, which takes commands from the front of that queue
//! and adds to the end of the inbox. They also commute with the steps of all other acquires. No
//! other step enables or disables them, except that the budgets shrink. So they are a persistent
//! set. Reading always ends, so no step is delayed for ever. It is therefore enough to continue
//! with the own steps of one such acquire, reading included.
//!
//! * A crash needs no exploring in such a state. A crash before a message is read differs from one
//!   after it only in the commands that the reading has written. The node may drop exactly these
//!   commands when it notices the crash.
//! * The state is not quiet, so the timers that need a quiet state do not matter. An early timer of
//!   another acquire costs budget. Later it may be free. So this allows more behaviour, not less.
//! * From each state that is left out, reading alone leads to a state that is kept. So if every
//!   acquire can end from each kept state, it can end from each state. Two holders still hold after
//!   reading. A check at a step comes no later than without the reduction, when more members are
//!   still subscribed. If only one of two orders breaks a promise, both members get the lock, and
//!   another check finds that.
//!
//! With two streams this holds only if no message of another acquire can be read before the present
//! one: see `must_read`.
//!
//! `cases::the_reduction_does_not_change_the_result` and the mutants compare the search with and
//! without the reduction.

use portalock::protocol::{Audience, LineAtJoin, Phase, Stop, hold};

use crate::book::{Book, DEAD, Effect, GONE, OUT_OF_TIME, REJOIN, Reaction, Stimulus, UNSTARTED};
use crate::case::Case;
use crate::foreign::{ACTS, Act};
use crate::heir::Heir;
use crate::hold::looked;
use crate::message::{Kind, Message, state_code};
use crate::world::{Acquire, World, just};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The node runs the next command of this connection.
    Serve(u8),
    /// The process reads the next message.
    Read(u8),
    /// The process reads the next reply, if replies have their own stream.
    ReadReply(u8),
    /// The acquire starts.
    Start(u8),
    Release(u8),
    Timeout(u8),
    /// The request gives up, and this heir takes over its contender.
    LeaveTo(u8, Heir),
    /// A timer of [`TIMERS`] fires.
    Timer(u8, u8),
    /// The process of this acquire crashes.
    Crash(u8),
    /// The node notices that the connection has ended.
    Notice(u8),
    /// Another client publishes garbage on the response channel of this acquire.
    Garbage(u8),
    /// Another client publishes the ping of this acquire again.
    PingAgain(u8),
    /// This waiter in the line learns of a counter that is lower (0) or far higher (1).
    Counter(u8, u8),
    /// The foreign member does its next step.
    Foreign(Act),
    /// The hold sends its next claim or look.
    Ask(u8),
    /// The deadline of a hold with a reservation has come.
    Deadline(u8),
    /// The reservation of this acquire expires. Its program has stopped before.
    Expire(u8),
    EndPeriod(u8),
    /// The node answers the next look with an error.
    RefuseLook(u8),
    /// The node wants the next look in another form.
    VoidLook(u8),
}

impl Step {
    pub fn pack(self) -> u16 {
        let (kind, who, timer) = match self {
            Self::Serve(who) => (0, who, 0),
            Self::Read(who) => (1, who, 0),
            Self::Start(who) => (2, who, 0),
            Self::Release(who) => (3, who, 0),
            Self::Timeout(who) => (4, who, 0),
            Self::Timer(who, timer) => (5, who, timer),
            Self::Crash(who) => (6, who, 0),
            Self::Notice(who) => (7, who, 0),
            Self::ReadReply(who) => (8, who, 0),
            Self::Foreign(act) => (9, act as u8, 0),
            Self::Garbage(who) => (10, who, 0),
            Self::PingAgain(who) => (11, who, 0),
            Self::Counter(who, which) => (12, who, which),
            Self::Ask(who) => (13, who, 0),
            Self::Deadline(who) => (13, who, 1),
            Self::Expire(who) => (13, who, 2),
            Self::EndPeriod(who) => (13, who, 3),
            Self::RefuseLook(who) => (13, who, 4),
            Self::VoidLook(who) => (13, who, 5),
            Self::LeaveTo(who, heir) => (14, who, heir.code()),
        };
        kind | u16::from(who) << 4 | u16::from(timer) << 7
    }

    pub fn unpack(bits: u16) -> Self {
        let who = (bits >> 4 & 7) as u8;
        match bits & 15 {
            0 => Self::Serve(who),
            1 => Self::Read(who),
            2 => Self::Start(who),
            3 => Self::Release(who),
            4 => Self::Timeout(who),
            5 => Self::Timer(who, (bits >> 7) as u8),
            6 => Self::Crash(who),
            7 => Self::Notice(who),
            8 => Self::ReadReply(who),
            10 => Self::Garbage(who),
            11 => Self::PingAgain(who),
            12 => Self::Counter(who, (bits >> 7) as u8),
            13 => [
                Self::Ask,
                Self::Deadline,
                Self::Expire,
                Self::EndPeriod,
                Self::RefuseLook,
                Self::VoidLook,
            ][usize::from(bits >> 7)](who),
            14 => Self::LeaveTo(who, Heir::ALL[usize::from(bits >> 7)]),
            _ => Self::Foreign(ACTS[usize::from(who)]),
        }
    }
}

/// The properties that must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    /// Two members that exclude each other never hold at the same time.
    Exclusion,
    /// When a probe is resolved, all members have answered that were counted at the ping and are
    /// still subscribed.
    Heard,
    /// A member does not get the lock before a waiter that it has promised to let go first.
    Promise,
    /// The replies of the node always make sense to a contender.
    Sense,
    /// A contender that no message reaches reaps nobody.
    Echo,
    /// From every state every acquire can end without further failures.
    Progress,
}

#[derive(Clone, Debug)]
pub struct Violation {
    pub property: Property,
    pub what: String,
}

pub fn violated<T>(property: Property, what: String) -> Result<T, Violation> {
    Err(Violation { property, what })
}

/// A possible step, and whether it is an ordinary one. Otherwise it is a failure.
pub type Choice = (Step, bool);

pub struct Rules<'a> {
    pub case: &'a Case,
    pub book: Book<'a>,
}

impl<'a> Rules<'a> {
    pub fn new(case: &'a Case) -> Self {
        Self { case, book: Book::new(case) }
    }

    pub fn choices(&self, world: &World, choices: &mut Vec<Choice>) {
        choices.clear();
        let quiet = world.is_quiet(self.case);
        if self.case.reduced
            && let Some(reader) = self.case.acquires().find(|who| self.must_read(world, *who))
        {
            return self.own_acts(world, reader, quiet, choices);
        }
        for who in self.case.acquires() {
            self.own_acts(world, who, quiet, choices);
            self.other_acts(world, who, choices);
        }
        let acts = self.foreign_acts(world);
        choices.extend(acts.into_iter().map(|act| (Step::Foreign(act), true)));
    }

    /// Tells whether the reduction applies: other steps cannot change what this acquire reads next.
    fn must_read(&self, world: &World, who: u8) -> bool {
        let Acquire { inbox, replies, commands, .. } = world.at(who);
        let settled = !self.case.two_streams
            || !replies.is_empty()
            || !commands.packed().iter().any(|bits| Message::unpack(*bits).kind.wants_reply());
        !inbox.is_empty() && settled
    }

    /// Adds the steps that change only the acquire itself and the end of its command queue.
    fn own_acts(&self, world: &World, who: u8, quiet: bool, choices: &mut Vec<Choice>) {
        let acquire = world.at(who);
        if !acquire.inbox.is_empty() {
            choices.push((Step::Read(who), true));
        }
        if !acquire.replies.is_empty() {
            choices.push((Step::ReadReply(who), true));
        }
        if !world.is_active(who) {
            return;
        }
        let facts = self.book.facts(acquire.actor);
        if facts.phase == Phase::Held && !facts.is_unreported {
            choices.push((Step::Release(who), true));
        }
        let [asks, has_deadline] = facts.hold_armed;
        if world.timeouts > 0 && facts.phase == Phase::Held {
            if facts.is_unreported {
                choices.push((Step::Timeout(who), false));
            }
            if has_deadline {
                choices.push((Step::Deadline(who), false));
            }
        }
        if world.timeouts > 0
            && matches!(
                facts.phase,
                Phase::Joining
                    | Phase::Waiting
                    | Phase::DrawingTicket
                    | Phase::EnteringLine
                    | Phase::InLine
                    | Phase::BackingOff
                    | Phase::BackedOff
            )
        {
            choices.push((Step::Timeout(who), false));
            if facts.armed[OUT_OF_TIME] {
                choices.push((Step::Timer(who, OUT_OF_TIME as u8), false));
            }
        }
        if facts.phase == Phase::InLine && acquire.is_late {
            choices.push((Step::Timeout(who), true));
        }
        self.heir_acts(world, who, choices);
        if facts.armed[REJOIN] {
            choices.push((Step::Timer(who, REJOIN as u8), true));
        }
        if self.case.timerless || !(quiet || world.premature > 0) {
            return;
        }
        for timer in (0..REJOIN).filter(|timer| facts.armed[*timer]) {
            choices.push((Step::Timer(who, timer as u8), quiet));
        }
        if asks {
            choices.push((Step::Ask(who), quiet));
        }
    }

    fn other_acts(&self, world: &World, who: u8, choices: &mut Vec<Choice>) {
        let acquire = world.at(who);
        if !acquire.commands.is_empty() {
            choices.push((Step::Serve(who), true));
        }
        if self.may_start(world, who) {
            choices.push((Step::Start(who), true));
        }
        if self.may_notice(world, who) {
            choices.push((Step::Notice(who), true));
        }
        self.noises(world, who, choices);
        self.entry_acts(world, who, choices);
        let stands_for_its_member = self.case.plan(who).after.is_none();
        if world.crashes > 0 && stands_for_its_member && self.may_crash(world, who) {
            choices.push((Step::Crash(who), false));
        }
    }

    fn noises(&self, world: &World, who: u8, choices: &mut Vec<Choice>) {
        if world.noise == 0 || self.case.refuses_looks {
            return;
        }
        if self.case.other_counter {
            if world.at(who).in_line {
                choices.extend([0, 1].map(|which| (Step::Counter(who, which), false)));
            }
            return;
        }
        if world.at(who).subscribed {
            choices.push((Step::Garbage(who), false));
        }
        if world.at(who).pinged {
            choices.push((Step::PingAgain(who), false));
        }
    }

    fn may_notice(&self, world: &World, who: u8) -> bool {
        let acquire = world.at(who);
        let listens = acquire.subscribed || acquire.seated || acquire.in_line;
        let connected = listens || !acquire.commands.is_empty();
        acquire.actor == DEAD && connected && !self.case.reaped
    }

    /// Tells whether a crash would change anything. It does even after the acquire, while commands
    /// are left.
    fn may_crash(&self, world: &World, who: u8) -> bool {
        let member = self.case.plan(who).member;
        let mut own = self.case.acquires().filter(|who| self.case.plan(*who).member == member);
        own.any(|who| match world.at(who).actor {
            DEAD => false,
            GONE => !world.at(who).commands.is_empty(),
            _ => true,
        })
    }

    fn may_start(&self, world: &World, who: u8) -> bool {
        if world.at(who).actor != UNSTARTED {
            return false;
        }
        let Some(before) = self.case.plan(who).after else { return true };
        let over = world.at(before).actor == GONE && world.at(before).commands.is_empty();
        over || (self.case.overlap && self.is_leaving(world, before))
    }

    fn is_leaving(&self, world: &World, who: u8) -> bool {
        world.at(who).actor == GONE || world.phase(&self.book, who) == Phase::Leaving
    }

    pub fn take(&mut self, world: &mut World, (step, ordinary): Choice) -> Result<(), Violation> {
        match step {
            Step::Serve(who) => {
                while self.serve(world, who) && self.case.one_pipeline {}
                Ok(())
            }
            Step::Notice(who) => {
                self.unsubscribe(world, who);
                self.leave_line(world, who);
                world.at_mut(who).commands.clear();
                Ok(())
            }
            Step::Crash(who) => {
                world.crashes -= 1;
                self.crash(world, self.case.plan(who).member);
                Ok(())
            }
            Step::Start(who) => {
                let reaction = self.book.start(who);
                self.follow(world, who, reaction)
            }
            Step::Read(who) => {
                let message = world.at_mut(who).inbox.pop().expect("the inbox is empty");
                if message.kind == Kind::Pong && !message.stale {
                    world.at_mut(who).owed &= !just(message.who);
                }
                self.put(world, who, Stimulus::Delivery(message))
            }
            Step::ReadReply(who) => {
                let message = world.at_mut(who).replies.pop().expect("there is no reply");
                self.put(world, who, Stimulus::Delivery(message))
            }
            Step::Garbage(who) => {
                world.noise -= 1;
                let stale = world.at(who).reply_stale;
                self.deliver(world, who, Message::new(Kind::Garbage, who).stale(stale));
                Ok(())
            }
            Step::PingAgain(who) => {
                world.noise -= 1;
                self.publish(world, Message::new(Kind::Ping, who).third(self.id_code(world, who)));
                Ok(())
            }
            Step::Counter(who, which) => {
                world.noise -= 1;
                self.deliver(world, who, Message::new(Kind::Counter, who).count(which));
                Ok(())
            }
            Step::Foreign(act) => self.act_foreign(world, act),
            Step::Release(who) => {
                world.entries.at_work &= !just(who);
                self.put(world, who, Stimulus::Stop(Stop::Release))
            }
            Step::Ask(who) => {
                world.premature -= u8::from(!ordinary);
                self.put(world, who, Stimulus::Hold(hold::Timer::Ask))
            }
            Step::Deadline(who) => {
                world.timeouts -= 1;
                self.put(world, who, Stimulus::Hold(hold::Timer::Deadline))
            }
            Step::Expire(who) => {
                world.entries.reservations &= !just(who);
                world.entries.at_work &= !just(who);
                Ok(())
            }
            Step::EndPeriod(who) => {
                world.entries.periods &= !just(who);
                Ok(())
            }
            Step::RefuseLook(who) | Step::VoidLook(who) => {
                let look = if step == Step::VoidLook(who) {
                    hold::KeyCheck::Void
                } else {
                    hold::KeyCheck::Unknown
                };
                world.noise -= 1;
                world.at_mut(who).commands.pop();
                self.deliver(world, who, looked(who, look));
                Ok(())
            }
            Step::LeaveTo(who, heir) => self.leave_to(world, who, heir),
            Step::Timeout(who) => {
                world.timeouts -= u8::from(!ordinary);
                self.put(world, who, Stimulus::Stop(Stop::Timeout))
            }
            Step::Timer(who, timer) => {
                match usize::from(timer) {
                    OUT_OF_TIME => {
                        world.timeouts -= 1;
                        world.at_mut(who).is_late = true;
                    }
                    _ => world.premature -= u8::from(!ordinary),
                }
                self.put(world, who, Stimulus::Timer(timer))
            }
        }
    }

    fn crash(&self, world: &mut World, member: u8) {
        for who in self.case.acquires().filter(|who| self.case.plan(*who).member == member) {
            let acquire = world.at_mut(who);
            acquire.actor = DEAD;
            acquire.inbox.clear();
            acquire.replies.clear();
            acquire.owed = 0;
            acquire.promised = 0;
            self.age(world, who);
            self.is_out(world, who);
        }
    }

    pub fn put(&mut self, world: &mut World, who: u8, stimulus: Stimulus) -> Result<(), Violation> {
        let reaction = self.book.react(world.at(who).actor, who, stimulus);
        self.follow(world, who, reaction)
    }

    /// Carries out the outputs of a contender.
    fn follow(&mut self, world: &mut World, who: u8, reaction: Reaction) -> Result<(), Violation> {
        let next = reaction.next;
        world.at_mut(who).actor = next;
        if reaction.resolves && world.at(who).owed != 0 && self.case.watches(Property::Heard) {
            let owed = world.at(who).owed;
            return violated(
                Property::Heard,
                format!("#{who} resolved its probe without the answers of {owed:#b}"),
            );
        }
        for at in self.book.effects(&reaction) {
            self.carry_out(world, who, self.book.effect(at))?;
        }
        if reaction.resolves || self.book.facts(next).phase != Phase::Waiting {
            world.at_mut(who).owed = 0;
        }
        Ok(())
    }

    fn carry_out(&self, world: &mut World, who: u8, effect: Effect) -> Result<(), Violation> {
        match effect {
            Effect::Join { seated, count, line } => {
                // The contender comes back. Messages that are on their way belong to the time
                // before.
                self.age(world, who);
                let subscribe = Message::new(Kind::Subscribe, who).count(seated.into());
                world
                    .at_mut(who)
                    .commands
                    .push(subscribe.beside((line == LineAtJoin::Keep).into()));
                if let Some(audience) = count {
                    self.write_to(
                        world,
                        who,
                        Kind::CountJoin,
                        (audience == Audience::Writers).into(),
                    );
                }
                if line == LineAtJoin::Leave {
                    self.write(world, who, &[Kind::LeaveLine]);
                }
            }
            Effect::Count => self.write(world, who, &[Kind::Count]),
            Effect::CountWriters => self.write(world, who, &[Kind::CountWriters]),
            Effect::LookForTurn => self.write(world, who, &[Kind::LookForTurn]),
            Effect::ListMembers => self.write(world, who, &[Kind::ListMembers]),
            Effect::Kill(whom) if self.case.deaf_scouts && self.case.plan(who).is_scout => {
                return violated(Property::Echo, format!("#{who} reaps #{whom} without an echo"));
            }
            Effect::Kill(whom) => {
                world.at_mut(who).commands.push(Message::new(Kind::Kill, whom));
            }
            Effect::OpenResponse => {
                self.age(world, who);
                self.write(world, who, &[Kind::SubscribeReply]);
            }
            Effect::Ask { drops, kind } => self.ask(world, who, kind, drops),
            Effect::Answer { to, stale, state } => {
                let answer = Message::new(Kind::Answer, to).stale(stale).count(state);
                self.answer(world, who, answer.third(self.id_code(world, who)));
            }
            Effect::Granted => return self.granted(world, who),
            Effect::Leave { known, keeps_seat, keeps_line } => {
                self.is_out(world, who);
                world.at_mut(who).has_left = true;
                self.write(world, who, &[Kind::Unsubscribe]);
                if keeps_line {
                    self.write(world, who, &[Kind::EnterLine]);
                }
                if known {
                    self.write_with_id(world, who, Kind::PublishLeft);
                }
                if keeps_seat {
                    self.write(world, who, &[Kind::TakeSeat]);
                }
            }
            Effect::Command(command) => world.at_mut(who).commands.push(command),
            Effect::Reported => return self.reported(world, who),
            Effect::Gone => {}
            Effect::Broken(_) if !self.case.watches(Property::Sense) => {}
            Effect::Broken(why) => return violated(Property::Sense, format!("#{who}: {why}")),
        }
        Ok(())
    }

    fn write(&self, world: &mut World, who: u8, kinds: &[Kind]) {
        for kind in kinds {
            world.at_mut(who).commands.push(Message::new(*kind, who));
        }
    }

    fn write_to(&self, world: &mut World, who: u8, kind: Kind, n: u8) {
        world.at_mut(who).commands.push(Message::new(kind, who).count(n));
    }

    fn write_with_id(&self, world: &mut World, who: u8, kind: Kind) {
        let command = Message::new(kind, who).third(self.id_code(world, who));
        world.at_mut(who).commands.push(command);
    }

    fn id_code(&self, world: &World, who: u8) -> u8 {
        self.book.facts(world.at(who).actor).id_code
    }

    fn ask(&self, world: &mut World, who: u8, kind: Kind, drops: bool) {
        let ping = Message::new(kind, who).beside(drops.into()).third(self.id_code(world, who));
        world.at_mut(who).owed = u8::MAX;
        world.at_mut(who).commands.push(ping);
        if kind == Kind::Publish {
            self.write(world, who, &[Kind::CountAsk]);
        }
    }

    /// Marks all messages of the contender's pings as stale.
    pub fn age(&self, world: &mut World, who: u8) {
        let of_ping = |kind| {
            use Kind::*;
            matches!(kind, SubscribeReply | Publish | CountAsk | PublishExact | PublishWriters)
                || kind == Answer
                || matches!(kind, Ping | Asked | AskedExact | Refused)
        };
        for acquire in &mut world.acquires {
            for queue in [&mut acquire.inbox, &mut acquire.replies, &mut acquire.commands] {
                queue.each_mut(|m| m.stale |= m.who == who && of_ping(m.kind));
            }
        }
        for queue in [&mut world.foreign.inbox, &mut world.foreign.answers] {
            queue.each_mut(|m| m.stale |= m.who == who);
        }
        let own = world.at_mut(who);
        own.reply_stale = own.subscribed;
        own.pinged = false;
        own.inbox.each_mut(|m| m.stale |= matches!(m.kind, Kind::Pong | Kind::Garbage));
    }

    fn answer(&self, world: &mut World, who: u8, answer: Message) {
        let Message { who: to, stale, n: state, .. } = answer;
        let to_foreign = to == self.case.foreign_number();
        if !(to_foreign && stale) {
            world.at_mut(who).commands.push(answer);
        }
        if to_foreign || self.case.plan(to).is_scout {
            return;
        }
        let waiting = state == state_code(portalock::protocol::State::Waiting);
        let id_of = |who| self.book.id(who, self.id_code(world, who));
        let lower = id_of(to) < id_of(who);
        let unserved = world.is_active(to)
            && matches!(world.phase(&self.book, to), Phase::Joining | Phase::Waiting);
        let before_it_left = stale && world.at(to).has_left;
        if waiting && lower && unserved && !before_it_left && self.case.conflict(who, to) {
            world.at_mut(who).promised |= just(to);
        }
    }

    fn granted(&self, world: &mut World, who: u8) -> Result<(), Violation> {
        let promised = world.at(who).promised;
        if promised != 0 && self.case.watches(Property::Promise) {
            let what =
                format!("#{who} overtakes {promised:#b}, to which it has promised to give way");
            return violated(Property::Promise, what);
        }
        self.is_out(world, who);
        let holds =
            |other: &u8| world.is_active(*other) && world.phase(&self.book, *other) == Phase::Held;
        let beside = |other: &u8| *other != who && self.case.conflict(who, *other) && holds(other);
        if self.conflicts(world, who) && self.case.watches(Property::Exclusion) {
            return violated(
                Property::Exclusion,
                format!("#{who} holds beside the foreign member"),
            );
        }
        match self.case.acquires().find(beside) {
            Some(other) if self.case.watches(Property::Exclusion) => {
                violated(Property::Exclusion, format!("#{who} holds beside #{other}"))
            }
            _ => Ok(()),
        }
    }

    /// Ends the wait of an acquire: it owes nothing to other members, and they owe nothing to it.
    pub fn is_out(&self, world: &mut World, who: u8) {
        world.at_mut(who).promised = 0;
        for acquire in &mut world.acquires {
            acquire.promised &= !just(who);
        }
    }
}
