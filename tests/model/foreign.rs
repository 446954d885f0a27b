//! One member of portalocker 4.4 or 4.1, modelled on what these versions do on the wire.
//!
//! It has two threads. The worker thread answers the pings in their order, with the mode at the
//! moment of reading. The answer reaches the node later. The main thread runs one round trip after
//! the other. If a reply changes what the worker answers, running the command and reading its reply
//! are two steps.

use portalock::protocol::{ForeignStanding, HolderId, Mode, Phase, Standing};

use crate::case::Case;
use crate::message::{Kind, Message, Queue};
use crate::steps::{Property, Rules, Violation, violated};
use crate::world::{World, just};

/// A version of portalocker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Elects once, and does not check again. Does not send `elected`.
    V41,
    /// Sends `elected`, gives way to other elected members, and confirms its own promotion with a
    /// second probe.
    V44,
}

#[derive(Clone, Copy)]
pub struct ForeignMember {
    pub version: Version,
    pub wants: Mode,
    pub id: HolderId,
}

/// The next action of the main thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum At {
    /// Subscribe. The member sleeps between two attempts.
    #[default]
    Away,
    /// Count the members. The member may sleep before.
    Count,
    /// Read the count.
    SeeCount,
    /// Subscribe to a response channel.
    Open,
    /// Ping.
    Ping,
    /// Wait for answers.
    Collect,
    /// Count the members again.
    CountAgain,
    /// Decide: all members have answered, and the count is the same.
    Decide,
    /// Decide without all answers.
    DecideBlind,
    /// Confirm the promotion.
    Confirm,
    Held,
    /// Unsubscribe and then sleep. The worker thread has ended.
    Leave,
    /// Unsubscribe for good. The worker thread has ended.
    Release,
    Done,
}

const ATS: [At; 14] = [
    At::Away,
    At::Count,
    At::SeeCount,
    At::Open,
    At::Ping,
    At::Collect,
    At::CountAgain,
    At::Decide,
    At::DecideBlind,
    At::Confirm,
    At::Held,
    At::Leave,
    At::Release,
    At::Done,
];

const PENDING: u8 = 0;
const SHARED: u8 = 1;
const EXCLUSIVE: u8 = 2;
/// A flag in an answer, beside the mode: the member is elected.
const ELECTED: u8 = 4;
/// A flag in an answer: the field `elected` is missing.
const UNTOLD: u8 = 8;
/// A flag in a record: the member has answered.
const HEARD: u8 = 16;

/// The answers come from at most two portalock members and from the foreign member itself.
const RECORDS: usize = 4;

#[derive(Clone, Copy, Default)]
pub struct Foreign {
    pub at: At,
    pub subscribed: bool,
    pub mode: u8,
    pub elected: bool,
    confirming: bool,
    expected: u8,
    /// By the number of the acquire. The foreign member is the last one.
    records: [u8; RECORDS],
    /// The pings that the worker thread has not read.
    pub inbox: Queue,
    /// The answers that the node has not run.
    pub answers: Queue,
    /// The answers to the latest ping that the main thread has not read.
    pub pongs: Queue,
}

/// The possible next steps of the foreign member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Act {
    Main,
    Answer,
    ServeAnswer,
    GiveUp,
}

pub const ACTS: [Act; 4] = [Act::Main, Act::Answer, Act::ServeAnswer, Act::GiveUp];

impl Foreign {
    pub fn is_quiet(&self) -> bool {
        use At::*;
        let rests = matches!(self.at, Away | Count | Collect | Confirm | Held | Done);
        rests && [&self.inbox, &self.answers, &self.pongs].iter().all(|queue| queue.is_empty())
    }

    fn code(&self) -> u8 {
        self.mode | if self.elected { ELECTED } else { 0 }
    }

    fn heard(&self) -> u8 {
        self.records.iter().filter(|record| **record & HEARD != 0).count() as u8
    }

    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let flags = [self.subscribed, self.elected, self.confirming];
        let flags = flags.iter().fold(self.mode, |bits, flag| bits << 1 | u8::from(*flag));
        bytes.extend_from_slice(&[self.at as u8, flags, self.expected]);
        bytes.extend_from_slice(&self.records);
        for queue in [&self.inbox, &self.answers, &self.pongs] {
            bytes.push(queue.packed().len() as u8);
            bytes.extend(
                queue.packed().iter().flat_map(|bits| bits.to_le_bytes().into_iter().take(3)),
            );
        }
    }

    pub fn decode(mut take: impl FnMut() -> u8) -> Self {
        let mut foreign = Self { at: ATS[usize::from(take())], ..Self::default() };
        let flags = take();
        foreign.confirming = flags & 1 != 0;
        foreign.elected = flags & 2 != 0;
        foreign.subscribed = flags & 4 != 0;
        foreign.mode = flags >> 3;
        foreign.expected = take();
        foreign.records = [take(), take(), take(), take()];
        for queue in [&mut foreign.inbox, &mut foreign.answers, &mut foreign.pongs] {
            for _ in 0..take() {
                queue.push_packed(u32::from_le_bytes([take(), take(), take(), 0]));
            }
        }
        foreign
    }
}

/// Returns the answer of a portalock member in the form in which portalocker reads it.
pub fn code_of(holds: Option<Mode>, elected: Option<bool>) -> u8 {
    let mode = match holds {
        None => PENDING,
        Some(Mode::Shared) => SHARED,
        Some(Mode::Exclusive) => EXCLUSIVE,
    };
    mode | match elected {
        None => UNTOLD,
        Some(true) => ELECTED,
        Some(false) => 0,
    }
}

impl ForeignMember {
    /// Returns the answer of the foreign member in the form in which portalock reads it.
    pub fn standing(&self, code: u8) -> Standing {
        let told = (self.version == Version::V44).then_some(code & ELECTED != 0);
        Standing::Foreign(match code & 3 {
            PENDING => ForeignStanding::Pending { elected: told },
            SHARED => ForeignStanding::Shared,
            _ => ForeignStanding::Exclusive,
        })
    }
}

impl Case {
    /// Returns the number of the foreign member in messages and sets.
    pub fn foreign_number(&self) -> u8 {
        self.plans.len() as u8
    }
}

impl Rules<'_> {
    pub fn foreign_acts(&self, world: &World) -> Vec<Act> {
        let Some(foreign_member) = self.case.foreign_member else { return Vec::new() };
        let foreign = &world.foreign;
        let mut acts = Vec::new();
        let works = !matches!(foreign.at, At::Leave | At::Release);
        if works && !foreign.inbox.is_empty() {
            acts.push(Act::Answer);
        }
        if !foreign.answers.is_empty() {
            acts.push(Act::ServeAnswer);
        }
        match foreign.at {
            At::Done => {}
            At::Collect => {
                if !foreign.pongs.is_empty() {
                    acts.push(Act::Main);
                }
                let changed = self.count(world) != foreign.expected;
                if world.is_quiet(self.case) || (changed && foreign_member.version == Version::V44)
                {
                    acts.push(Act::GiveUp);
                }
            }
            At::Confirm => {
                acts.push(Act::Main);
                if world.is_quiet(self.case) {
                    acts.push(Act::GiveUp);
                }
            }
            _ => acts.push(Act::Main),
        }
        acts
    }

    fn count(&self, world: &World) -> u8 {
        world.subscribers(self.case).count_ones() as u8
    }

    pub fn act_foreign(&self, world: &mut World, act: Act) -> Result<(), Violation> {
        let foreign_member = self.case.foreign_member.expect("the case has a foreign member");
        match act {
            Act::Answer => {
                let code = world.foreign.code();
                if let Some(ping) = world.foreign.inbox.pop() {
                    let answer = Message::new(Kind::Answer, ping.who).stale(ping.stale);
                    world.foreign.answers.push(answer.count(code));
                }
            }
            Act::ServeAnswer => {
                if let Some(answer) = world.foreign.answers.pop() {
                    self.deliver_answer(world, self.case.foreign_number(), answer);
                }
            }
            Act::GiveUp if world.foreign.at == At::Confirm => demote(&mut world.foreign),
            Act::GiveUp => world.foreign.at = At::DecideBlind,
            Act::Main => return self.main(world, foreign_member),
        }
        Ok(())
    }

    fn main(&self, world: &mut World, foreign_member: ForeignMember) -> Result<(), Violation> {
        let count = self.count(world);
        let foreign = &mut world.foreign;
        match foreign.at {
            At::Away => {
                foreign.subscribed = true;
                foreign.confirming = false;
                foreign.mode = if foreign_member.wants == Mode::Shared { SHARED } else { PENDING };
                foreign.at = At::Count;
            }
            At::Count => {
                foreign.expected = count;
                foreign.at = At::SeeCount;
            }
            At::SeeCount if foreign.expected > 1 => foreign.at = At::Open,
            At::SeeCount if foreign_member.wants == Mode::Shared => return self.hold(world),
            At::SeeCount => {
                foreign.mode = EXCLUSIVE;
                return self.promoted(world, foreign_member);
            }
            At::Open => {
                foreign.records = [0; RECORDS];
                foreign.pongs.clear();
                let changed = count != foreign.expected && foreign_member.version == Version::V44;
                foreign.at = if changed { At::DecideBlind } else { At::Ping };
            }
            At::Ping => {
                foreign.at = At::Collect;
                self.age_foreign(world);
                self.publish(world, Message::new(Kind::Ping, self.case.foreign_number()));
            }
            At::Collect => {
                if let Some(pong) = foreign.pongs.pop() {
                    let who = usize::from(pong.who).min(RECORDS - 1);
                    foreign.records[who] = pong.n | HEARD;
                }
                if foreign.heard() >= foreign.expected {
                    foreign.at = At::CountAgain;
                }
            }
            At::CountAgain => {
                let same = count == foreign.expected;
                foreign.at = if same { At::Decide } else { At::DecideBlind };
            }
            At::Decide if foreign.confirming => return self.confirmed(world, foreign_member),
            At::Decide => return self.decide(world, foreign_member),
            At::DecideBlind if foreign.confirming => foreign.at = At::Confirm,
            At::DecideBlind if foreign.elected => foreign.at = At::Count,
            At::DecideBlind => foreign.at = At::Leave,
            At::Confirm if count <= 1 => return self.hold(world),
            At::Confirm => {
                foreign.confirming = true;
                foreign.expected = count;
                foreign.at = At::Open;
            }
            At::Held => foreign.at = At::Release,
            At::Leave | At::Release => {
                let done = foreign.at == At::Release;
                foreign.at = if done { At::Done } else { At::Away };
                self.leave_foreign(world);
            }
            At::Done => {}
        }
        Ok(())
    }

    fn leave_foreign(&self, world: &mut World) {
        self.age_foreign(world);
        world.foreign.subscribed = false;
        world.foreign.inbox.clear();
        for acquire in &mut world.acquires {
            acquire.owed &= !just(self.case.foreign_number());
        }
    }

    /// Marks the answers to earlier pings as stale. They have no receiver any more.
    fn age_foreign(&self, world: &mut World) {
        let number = self.case.foreign_number();
        for acquire in &mut world.acquires {
            for queue in [&mut acquire.inbox, &mut acquire.commands] {
                queue.each_mut(|m| {
                    m.stale |= m.who == number && matches!(m.kind, Kind::Ping | Kind::Answer);
                });
            }
            // These answers have no effect any more. Without this the queue would grow for ever,
            // because the foreign member may ping again and again while a process stands still.
            acquire.commands.retain(|m| m.who != number || m.kind != Kind::Answer);
        }
        for queue in [&mut world.foreign.inbox, &mut world.foreign.answers] {
            queue.each_mut(|m| m.stale |= m.who == number);
        }
        world.foreign.pongs.clear();
    }

    fn promoted(&self, world: &mut World, foreign_member: ForeignMember) -> Result<(), Violation> {
        match foreign_member.version {
            Version::V41 => self.hold(world),
            Version::V44 => {
                world.foreign.at = At::Confirm;
                Ok(())
            }
        }
    }

    fn hold(&self, world: &mut World) -> Result<(), Violation> {
        world.foreign.at = At::Held;
        let beside = self.case.acquires().find(|who| {
            world.is_active(*who)
                && world.phase(&self.book, *who) == Phase::Held
                && self.conflicts(world, *who)
        });
        match beside {
            Some(other) if self.case.watches(Property::Exclusion) => {
                violated(Property::Exclusion, format!("the foreign member holds beside #{other}"))
            }
            _ => Ok(()),
        }
    }

    /// Tells whether the foreign member holds in a mode that conflicts with this acquire.
    pub fn conflicts(&self, world: &World, who: u8) -> bool {
        let wants = self.case.foreign_member.map(|foreign_member| foreign_member.wants);
        world.foreign.at == At::Held
            && wants.is_some_and(|wants| !wants.admits(self.case.plan(who).wants))
    }

    /// Returns the records of the other members, and for each one whether its id is lower.
    fn others(&self, world: &World, foreign_member: ForeignMember) -> Vec<(u8, bool)> {
        let acquires = self.case.acquires();
        let record = |who: u8| (world.foreign.records[usize::from(who)], who);
        acquires
            .map(record)
            .filter(|(record, _)| record & HEARD != 0)
            .map(|(record, who)| (record, self.case.plan(who).id < foreign_member.id))
            .collect()
    }

    fn decide(&self, world: &mut World, foreign_member: ForeignMember) -> Result<(), Violation> {
        let others = self.others(world, foreign_member);
        let any = |mode: u8| others.iter().any(|(record, _)| record & 3 == mode);
        if foreign_member.wants == Mode::Shared {
            let all_shared = others.iter().all(|(record, _)| record & 3 == SHARED);
            if all_shared {
                return self.hold(world);
            }
            world.foreign.at = At::Leave;
            return Ok(());
        }
        let lowest = !others.iter().any(|(record, lower)| record & 3 == PENDING && *lower);
        let newer = foreign_member.version == Version::V44;
        let told = others.iter().any(|(record, _)| newer && record & ELECTED != 0);
        let forfeits = others.iter().any(|(record, lower)| {
            let untold = record & 3 == PENDING && record & UNTOLD != 0;
            record & 3 == EXCLUSIVE || (*lower && (record & ELECTED != 0 || untold))
        });
        let foreign = &mut world.foreign;
        let was_elected = newer && foreign.elected;
        let elected = if was_elected { !forfeits } else { !any(EXCLUSIVE) && !told && lowest };
        foreign.elected = elected;
        foreign.at = if elected { At::Count } else { At::Leave };
        let waits = any(SHARED) || (was_elected && !lowest);
        if elected && !waits {
            foreign.mode = EXCLUSIVE;
            return self.promoted(world, foreign_member);
        }
        Ok(())
    }

    fn confirmed(&self, world: &mut World, foreign_member: ForeignMember) -> Result<(), Violation> {
        let others = self.others(world, foreign_member);
        let demotes = others.iter().any(|(record, lower)| {
            record & 3 == SHARED || (record & 3 == EXCLUSIVE && (*lower || record & UNTOLD != 0))
        });
        let unsure = others.iter().any(|(record, lower)| record & 3 == PENDING && *lower);
        if demotes {
            demote(&mut world.foreign);
        } else if unsure {
            world.foreign.at = At::Confirm;
        } else {
            return self.hold(world);
        }
        Ok(())
    }
}

fn demote(foreign: &mut Foreign) {
    foreign.mode = PENDING;
    foreign.elected = false;
    foreign.confirming = false;
    foreign.at = At::Leave;
}
