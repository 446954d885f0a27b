//! The [`HoldMachine`] beside a contender. It gets its inputs in the order in which the session
//! gives them.

use std::time::Duration;

use portalock::protocol::hold::{Evidence, Input, KeyCheck, Output, Rules, Timer};
use portalock::protocol::{Claim, HoldMachine, HoldTimeouts, Timing, Uptime, Verdict};

use crate::book::Effect;
use crate::case::{Case, Guard};
use crate::message::{Kind, Message};

/// In the order of their codes in messages.
pub const CLAIMS: [Claim; 3] = [Claim::Early, Claim::New, Claim::Renewal];
const VERDICTS: [Verdict; 4] = [Verdict::Kept, Verdict::Taken, Verdict::Gone, Verdict::Skipped];
const LOOKS: [KeyCheck; 4] = [KeyCheck::Clear, KeyCheck::Taken, KeyCheck::Unknown, KeyCheck::Void];

/// The model has no time. So each confirmation is recent, and a deadline comes only as a step.
const EVIDENCE: Evidence =
    Evidence { confirmed: Uptime::ZERO, is_reapable: false, is_master: true };

/// Returns the hold of an acquire, if the case has holds.
pub fn of(case: &Case, who: u8, timing: Timing) -> Option<HoldMachine> {
    let guard = case.guard(who)?;
    let rules = Rules {
        mode: case.plan(who).wants,
        timeouts: HoldTimeouts::session(Duration::from_secs(10), Duration::from_secs(1)),
        unavailable: timing.unavailable,
        check_interval: timing.check_interval,
        reserves: guard.reserves(),
        fencing: false,
        has_periods: guard.has_period(),
        period: guard.has_period().then_some(Duration::from_secs(60)),
    };
    Some(HoldMachine::new(rules))
}

impl Guard {
    pub fn reserves(self) -> bool {
        matches!(self, Self::Reservation | Self::Both)
    }

    pub fn has_period(self) -> bool {
        matches!(self, Self::Period | Self::Both)
    }
}

pub fn looked(who: u8, look: KeyCheck) -> Message {
    Message::new(Kind::KeysChecked, who).count(code(&LOOKS, &look))
}

pub fn claimed(who: u8, verdict: Verdict) -> Message {
    Message::new(Kind::Claimed, who).count(code(&VERDICTS, &verdict))
}

fn code<T: PartialEq>(all: &[T], one: &T) -> u8 {
    all.iter().position(|its| its == one).expect("the model knows it") as u8
}

/// Returns the input for a message, if it is for the hold.
pub fn input(message: Message) -> Option<Input> {
    match message.kind {
        Kind::KeysChecked => Some(Input::KeysChecked(LOOKS[usize::from(message.n)])),
        Kind::Claimed => Some(Input::Claimed(VERDICTS[usize::from(message.n)])),
        _ => None,
    }
}

/// Tells which of its timers are set: for the next question, and the deadline.
pub fn armed(hold: &HoldMachine) -> [bool; 2] {
    [Timer::Ask, Timer::Deadline].map(|timer| hold.due(timer).is_some())
}

/// Gives a hold an input, and adds what it does.
pub fn tell(hold: &mut HoldMachine, input: Input, who: u8, effects: &mut Vec<Effect>) {
    hold.handle(Uptime::ZERO, input);
    let command = |kind, n| Effect::Command(Message::new(kind, who).count(n));
    while let Some(output) = hold.next_output() {
        effects.extend(match output {
            Output::CheckKeys => Some(command(Kind::Look, 0)),
            Output::Claim(claim) => Some(command(Kind::Claim, code(&CLAIMS, &claim))),
            Output::Unreserve => Some(command(Kind::Unreserve, 0)),
            Output::StorePeriod(_) => Some(command(Kind::StorePeriod, 0)),
            Output::Granted(_) => Some(Effect::Reported),
            Output::DrawToken | Output::AskAlive | Output::GiveUpConnection => {
                unreachable!("the model has neither tokens nor time")
            }
            _ => None,
        });
    }
}

/// Does what the session does at the end of a read, and at a timer that is due at once.
pub fn catch_up(hold: &mut HoldMachine, who: u8, effects: &mut Vec<Effect>) {
    while let Some(timer) = hold.timer_due(Uptime::ZERO) {
        tell(hold, Input::Timer(timer), who, effects);
    }
    if hold.has_grant() {
        tell(hold, Input::CaughtUp(EVIDENCE), who, effects);
    }
}
