//! On a shared connection, the next request can take over the contender of a request that gives up. That request is its *heir*.
//!
//! Under overload, each request reaches the front of its connection's queue just before it gives up. It has no time to join and
//! ping, so without heirs the lock would lie free, and no reap scan would ever finish.
//!
//! An heir gets the place in the queue only if that hardly changes the order. Otherwise it only waits for the answers to the open
//! ping, and then joins as a newcomer if it would overtake anybody. Exclusion does not depend on any of this: other members see
//! one waiter that stays.

use std::hash::{Hash, Hasher};

use super::inheritance::{Arrived, Heir, Knowledge};
use super::io::{Output, Phase};
use super::line::step_of;
use super::stage::{Rejoin, Stage};
use super::{Contender, HolderId, MemberId, Mode, Mutant, SharedConnectionId, Time};
use crate::protocol::message::Front;

impl Contender {
    /// Tells whether `next`, which waits on the same shared connection, can take over when the present request gives up. If not,
    /// this contender has to leave, and `next` has to join by itself. A grant passes on only if the program has not got it, which
    /// the caller has to check.
    pub fn may_leave_to(&self, next: &Self, arrived: Arrived) -> bool {
        if self.wants != next.wants || self.is_mutant(Mutant::NeverInherit) {
            return false;
        }
        match &self.stage {
            Stage::Leaving { .. } | Stage::Gone => false,
            // The heir would sit out the rest of a back-off, although the foreign member may have gone.
            Stage::BackingOff(Rejoin::Later(_)) | Stage::BackedOff(_) => false,
            // A member may be silent, and somebody has to stay and find out. A routine ping is no reason to hold `next` up.
            Stage::Waiting(waiting) if !waiting.is_resolved() => {
                !waiting.has_met_all || self.is_scanning()
            }
            Stage::Waiting(_) | Stage::Held(_) => {
                self.may_leave_place(next, arrived) && !self.inheritance.bars(next.id)
            }
            _ => self.may_leave_place(next, arrived),
        }
    }

    /// Goes on waiting for `next`, with its timing. Call this only if [`may_leave_to`](Self::may_leave_to) allows it.
    pub fn leave_to(&mut self, next: &Self, arrived: Arrived) {
        let has_place = self.may_leave_place(next, arrived) && !self.inheritance.is_barred();
        self.inheritance.heir =
            Some(Heir { id: next.id, ticket: next.ticket(), came_at: arrived.at, has_place });
        if self.is_resolved() && self.is_mutant(Mutant::HeirChangesId) {
            self.id = next.id;
        }
        self.timing = next.timing;
        self.timeout = next.timeout;
        self.reported_place = None;
        let knowledge = if self.is_mutant(Mutant::HeirNeverAsks) {
            Knowledge::Own
        } else {
            Knowledge::Inherited
        };
        self.line.replace_waiter(self.waiter(), knowledge);
        if let Some(waiting) = self.waiting_mut() {
            waiting.knowledge = knowledge;
        }
    }

    /// Tells whether the present request has taken this contender over from an earlier one.
    pub fn serves_heir(&self) -> bool {
        self.inheritance.has_passed_on()
    }

    /// Tells whether a new heir is known to have to wait: for silent members, or for the end of an earlier request's ping.
    pub(crate) fn keeps_heir_waiting(&self) -> bool {
        self.suspects_silence() || self.inheritance.is_barred()
    }

    /// Returns the time of progress for a reply of the server, if an heir needs that reply to learn whether the lock is free. An
    /// acquire may go on for one step after its latest progress. The time is never after the timeout, so the steps cannot add up.
    pub(crate) fn progress_of_heir(&self, now: Time) -> Option<Time> {
        self.is_catching_up().then(|| self.gives_up_at().map_or(now, |end| end.min(now)))
    }

    /// Tells whether an heir has yet to get the reply to a question of its own. See [`Knowledge`].
    pub(super) fn is_catching_up(&self) -> bool {
        match &self.stage {
            Stage::Waiting(waiting) => waiting.knowledge != Knowledge::Own,
            Stage::InLine => self.line.is_catching_up(),
            Stage::Joining { .. }
            | Stage::EnteringLine { .. }
            | Stage::DrawingTicket
            | Stage::BackingOff(_) => self.serves_heir(),
            _ => false,
        }
    }

    /// The place passes on while the requests come in quick succession, and no holder is known. Behind a holder, each request has
    /// time to join by itself. A try has no place to keep.
    fn may_leave_place(&self, next: &Self, arrived: Arrived) -> bool {
        if self.timing.non_blocking || next.timing.non_blocking {
            return false;
        }
        if self.is_mutant(Mutant::InheritAnyPlace) {
            return true;
        }
        let step = step_of(arrived.round_trip);
        let (gap, age) = self.inheritance.gap_and_age(arrived.at);
        gap <= step && self.line.may_pass_on(age, step) && !self.roster.has_queue_holder()
    }

    /// Hashes what decides about heirs, for the explorer. The explorer chooses the arrival of each heir so that no stored time
    /// matters. Only a contender on a shared connection has heirs.
    pub(super) fn hash_inheritance<H: Hasher>(&self, hasher: &mut H) {
        if self.shared_id.is_none() || matches!(self.phase(), Phase::Leaving | Phase::Gone) {
            return;
        }
        (&self.inheritance, self.roster.has_queue_holder()).hash(hasher);
        self.line.hash_for_heirs(hasher);
        // Only a writer's first join can lead into the line. Without an heir, the other fields show which join this is.
        let is_anew = match self.phase() {
            Phase::BackingOff => self.inheritance.is_first_join(self.number + 1),
            Phase::Joining => self.number > 0 && self.inheritance.is_first_join(self.number),
            _ => false,
        };
        is_anew.hash(hasher);
        // A reader cannot pass on its grant until the other readers that hold have left.
        if self.is_held() && self.wants == Mode::Shared {
            self.roster.hash(hasher);
        }
    }

    /// Records another waiter on the lock channel, which an heir may not be allowed to pass.
    pub(super) fn note_barrier(&mut self, id: HolderId, shared_id: Option<SharedConnectionId>) {
        if self.shared_id.is_some() && shared_id.is_none() && id > self.id {
            self.inheritance.add_barrier(id);
        }
    }

    /// Decides about an heir without a place, once all members have answered. If it overtakes nobody, it stays: a later waiter
    /// could take the lock while the heir joins again. A writer first asks who waits in the line.
    pub(super) fn settle_place(&mut self, now: Time) {
        if self.heir_would_overtake() {
            self.start_anew(now);
        } else if self.wants == Mode::Shared {
            self.inheritance.keep_place();
        } else if !self.line.awaits_reply() {
            self.line.count(now, &mut self.outputs);
            self.reported_place = None;
            self.outputs.push_back(Output::Unqueued);
        }
    }

    /// Finishes [`settle_place`](Self::settle_place) with the reply to its question. A server that refuses calls has no line.
    pub(super) fn settle_place_by(&mut self, now: Time, front: Option<Front>) {
        let Some(heir) = self.inheritance.heir else { return };
        let is_counted = self.line.has_counted() && !self.line.awaits_reply();
        if !is_counted || !self.is_resolved() || !self.inheritance.is_barred() {
            return;
        }
        if !self.heir_would_overtake() && front.is_none_or(|front| heir.precedes(front)) {
            self.inheritance.keep_place();
        } else {
            self.start_anew(now);
        }
    }

    /// Tells whether the heir would overtake a waiter on the lock channel if it kept the place.
    fn heir_would_overtake(&self) -> bool {
        let Some(heir) = self.inheritance.heir else { return false };
        let [place, heir] = [self.id, heir.id].map(MemberId::Hex);
        self.roster.has_waiter_between(&place, &heir, self.wants)
            || self.is_mutant(Mutant::HeirAlwaysRejoins)
    }

    /// Gives up the place and the seat of an earlier request. The heir joins as a newcomer, with its own id and ticket.
    fn start_anew(&mut self, now: Time) {
        let Some(heir) = self.inheritance.start_anew(self.number + 1) else { return };
        self.back_off(Rejoin::As(heir.id));
        if self.has_seat() {
            self.outputs.push_back(Output::DropSeat { confirm: false });
        }
        self.line.exit(now, false, &mut self.outputs);
        self.line.ticket = heir.ticket;
        self.joins_at(now);
        self.reported_place = None;
        self.outputs.push_back(Output::Unqueued);
    }
}
