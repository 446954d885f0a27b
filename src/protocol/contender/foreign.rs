//! Turns for foreign members that wait off the lock channel (rule 7).
//!
//! portalocker 3.2 and older wait off the lock channel, and ping it now and then. They get the lock
//! only when the channel is empty. The channel of a busy lock is never empty. So some of their
//! pings mean that it is their turn. A waiter that hears such a ping leaves the channel for a
//! while. All members hear the same pings, so they all leave together.
//!
//! Later versions come to the lock channel and ask all members there. That fails if anybody joins
//! or leaves meanwhile. In a crowd somebody always does. So a holder that hears such a ping offers
//! a turn to the foreign members. The server allows that only every few seconds.

use super::io::Output;
use super::stage::{Comeback, ForeignMembers, ForeignTurn, Stage};
use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::id::ReplyTo;
use crate::protocol::message::Mode;

impl Contender {
    /// Tells whether this ping of a foreign member means that it is its turn. The names of these
    /// response channels end in a random decimal number. So about half of the pings count as a turn.
    fn is_turn(reply_to: &ReplyTo) -> bool {
        match reply_to {
            ReplyTo::Name(name) => {
                name.bytes().last().is_some_and(|last| (b'1'..=b'5').contains(&last))
            }
            // This ping comes from a portalocker newer than 3.2, whose turn begins with `Event::Turn`.
            ReplyTo::Token(_) => false,
        }
    }

    /// Returns how long a foreign member may take to look again and get the lock. It waits 0.1 s
    /// for an answer, and then sleeps for its check interval. Both times vary by half.
    fn turn_lasts(&self) -> Time {
        self.timing.check_interval / 4 * 9
    }

    /// Handles the ping of a foreign member: the contender backs off if it is the member's turn.
    pub(super) fn heard_foreign(&mut self, now: Time, reply_to: &ReplyTo) {
        if Self::is_turn(reply_to) {
            return self.give_turn(now, ForeignMembers::OffChannel { was_empty: false });
        }
        if let (ReplyTo::Token(_), Stage::Held(holding)) = (reply_to, &mut self.stage)
            && !std::mem::replace(&mut holding.offered_turn, true)
        {
            self.outputs.push_back(Output::OfferTurn);
        }
    }

    /// Finds out which foreign readers cannot hold. A reader of portalocker says the same whether it
    /// holds or waits. But it leaves the lock channel between two attempts, and no attempt succeeds
    /// while a writer is there. So only a reader that has answered two pings in a row may hold.
    pub(super) fn refuse_late_readers(&mut self) {
        let Stage::Waiting(waiting) = &mut self.stage else { return };
        if self.wants == Mode::Shared {
            return;
        }
        let present: Vec<_> = self.roster.foreign_readers().cloned().collect();
        let before = waiting.foreign_readers.replace(present);
        if let Some(before) = before {
            self.roster.refuse_readers_except(&before);
        }
    }

    /// Handles the count of the waiters that back off for foreign members. With none, there is no turn, and the contender joins.
    pub(super) fn on_turn_seen(&mut self, now: Time, waiters: u64) {
        self.counting = false;
        let until = now.saturating_add(self.turn_lasts());
        let Stage::BackedOff(absence) = &mut self.stage else { return };
        absence.counted_at = now;
        if let Some(turn) = &mut absence.turn {
            turn.until = turn.until.min(until);
        }
        if waiters == 0 {
            self.come_back(now);
        }
    }

    /// Tells whether the contender is leaving the lock channel for a turn of foreign members. The caller then has to subscribe to
    /// [`Names::turn`](crate::protocol::Names::turn) until the next join, so that newcomers see the turn.
    pub fn gives_turn(&self) -> bool {
        let of = |turn: &ForeignTurn| turn.of == ForeignMembers::OnChannel;
        matches!(&self.stage, Stage::BackingOff(Comeback::Later(Some(turn))) if of(turn))
    }

    /// Joins the lock channel, for the first time or again.
    pub(super) fn come_back(&mut self, now: Time) {
        match &self.stage {
            Stage::BackedOff(absence) if absence.is_before_join() => {
                self.begun_at = now;
                self.join_first();
            }
            _ => self.join(),
        }
    }

    /// Leaves the lock channel to the foreign members for a while.
    pub(super) fn give_turn(&mut self, now: Time, of: ForeignMembers) {
        if self.timing.non_blocking {
            return;
        }
        let until = now.saturating_add(self.turn_lasts());
        match self.stage {
            Stage::Waiting(_) => {
                self.back_off(Comeback::Later(Some(ForeignTurn { until, of })));
                self.outputs.push_back(Output::BackOff { until });
            }
            Stage::Held(_) => self.outputs.push_back(Output::BackOff { until }),
            _ => {}
        }
    }
}
