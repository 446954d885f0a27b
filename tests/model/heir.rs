//! A waiter on a shared connection gives up, and the next request takes over its contender.
//!
//! The heir goes on under the number of the same acquire. If it has to join as a newcomer, that
//! acquire gets another id. So each ping, pong and `left` event says which id its sender had (see
//! `Book::id`).
//!
//! An heir has the guard of its member, because either all locks of a shared connection have
//! reservations or none has.
//!
//! The model has no fencing tokens. So a grant passes on only in cases without holds, and there at
//! any time before the release.

use portalock::protocol::{Arrived, Time};

use crate::book::Stimulus;
use crate::message::Kind;
use crate::steps::{Choice, Rules, Step, Violation};
use crate::world::World;

/// The most heirs of one acquire.
pub const MAX_HEIRS: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heir {
    /// 1 for the first heir of an acquire.
    pub number: u8,
}

impl Heir {
    pub const ALL: [Self; MAX_HEIRS as usize] = [Self { number: 1 }, Self { number: 2 }];

    /// The hash of a contender leaves out when earlier requests came, so those times must not
    /// matter. Zero is after none of them.
    pub const ARRIVED: Arrived = Arrived { at: Time::ZERO, round_trip: Time::ZERO };

    /// Returns its index in [`ALL`](Self::ALL).
    pub fn code(self) -> u8 {
        self.number - 1
    }
}

impl Rules<'_> {
    /// Adds the heirs that may take over now. Giving up is a failure, as each timeout is.
    pub fn heir_acts(&self, world: &World, who: u8, choices: &mut Vec<Choice>) {
        let acquire = world.at(who);
        let may_leave_to = self.book.facts(acquire.actor).may_leave_to;
        for (heir, is_allowed) in Heir::ALL.into_iter().zip(may_leave_to) {
            if is_allowed && heir.number == acquire.heirs + 1 {
                choices.push((Step::LeaveTo(who, heir), false));
            }
        }
    }

    pub fn leave_to(&mut self, world: &mut World, who: u8, heir: Heir) -> Result<(), Violation> {
        let acquire = world.at_mut(who);
        acquire.heirs = heir.number;
        acquire.is_late = false;
        // The answer to a claim goes to the request that has sent it. That to a key check goes to
        // the heir.
        acquire.commands.each_mut(|command| command.stale |= command.kind == Kind::Claim);
        acquire.inbox.retain(|message| message.kind != Kind::Claimed);
        acquire.replies.retain(|message| message.kind != Kind::Claimed);
        self.put(world, who, Stimulus::LeaveTo(heir))
    }
}
