//! Reservations and periods on the node, and the property that they keep.

use portalock::protocol::hold::KeyCheck;
use portalock::protocol::{Claim, Verdict};

use crate::hold::{self, CLAIMS};
use crate::message::{Kind, Message};
use crate::steps::{Choice, Property, Rules, Step, Violation, violated};
use crate::world::{Set, World, just};

/// Each is a set of acquires.
#[derive(Clone, Copy, Default)]
pub struct Entries {
    pub reservations: Set,
    pub periods: Set,
    /// Only for checks: the holds with a reservation whose program may be at work. That outlasts a
    /// connection and a deadline.
    pub at_work: Set,
}

impl Rules<'_> {
    /// Returns those of these acquires that exclude `who`.
    fn rivals(&self, set: Set, who: u8) -> Set {
        let excludes = |other: &u8| *other != who && self.case.conflict(who, *other);
        set & self.case.acquires().filter(excludes).map(just).sum::<Set>()
    }

    pub fn serve_entries(&self, world: &mut World, who: u8, command: Message) {
        let Entries { reservations, periods, .. } = world.entries;
        let is_taken = self.rivals(reservations | periods, who) != 0;
        match command.kind {
            Kind::Look => {
                let look = if is_taken { KeyCheck::Taken } else { KeyCheck::Clear };
                self.deliver(world, who, hold::looked(who, look));
            }
            Kind::Claim => {
                let is_crowded = self.rivals(world.subscribers(self.case), who) != 0;
                let verdict = match CLAIMS[usize::from(command.n)] {
                    Claim::Renewal if reservations & just(who) != 0 => Verdict::Kept,
                    _ if is_taken => Verdict::Taken,
                    Claim::Renewal => Verdict::Gone,
                    Claim::Early if is_crowded => Verdict::Skipped,
                    Claim::Early | Claim::New => Verdict::Kept,
                };
                world.entries.reservations &= !just(who);
                world.entries.reservations |= if verdict == Verdict::Kept { just(who) } else { 0 };
                // A stale claim is that of a request that has left its contender to an heir.
                if !command.stale {
                    self.deliver(world, who, hold::claimed(who, verdict));
                }
            }
            Kind::Unreserve => world.entries.reservations &= !just(who),
            Kind::StorePeriod => world.entries.periods |= just(who),
            other => unreachable!("{other:?} is not about entries"),
        }
    }

    /// Adds what the node may do by itself.
    pub fn entry_acts(&self, world: &World, who: u8, choices: &mut Vec<Choice>) {
        let Some(guard) = self.case.guard(who) else { return };
        let (Entries { reservations, periods, at_work }, acquire) = (world.entries, world.at(who));
        let is_over = !world.is_active(who) && acquire.commands.is_empty();
        // Only a member that has left in good order has removed its entry.
        let may_expire = at_work & just(who) != 0 || self.case.crashes + self.case.premature > 0;
        if is_over && may_expire && (reservations | at_work) & just(who) != 0 {
            choices.push((Step::Expire(who), true));
        }
        if periods & just(who) != 0 {
            choices.push((Step::EndPeriod(who), true));
        }
        let looks = acquire.commands.peek().is_some_and(|command| command.kind == Kind::Look);
        if looks && guard.has_period() && world.noise > 0 {
            choices.extend([(Step::RefuseLook(who), false), (Step::VoidLook(who), false)]);
        }
    }

    /// Checks a grant that a hold reports to its program.
    pub fn reported(&self, world: &mut World, who: u8) -> Result<(), Violation> {
        let Entries { periods, at_work, .. } = world.entries;
        if self.case.guard(who).is_some_and(|guard| guard.reserves()) {
            world.entries.at_work |= just(who);
        }
        match (self.rivals(at_work, who), self.rivals(periods, who)) {
            _ if !self.case.watches(Property::Exclusion) => Ok(()),
            (0, 0) => Ok(()),
            (0, others) => {
                violated(Property::Exclusion, format!("#{who} holds in the period of {others:#b}"))
            }
            (others, _) => violated(
                Property::Exclusion,
                format!("#{who} holds while {others:#b} may be at work"),
            ),
        }
    }
}
