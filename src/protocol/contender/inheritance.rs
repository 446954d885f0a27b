//! On a shared connection, the next request can take over the contender of a request that gives up. That request is its *heir*.
//!
//! Under overload, each request reaches the front of its connection's queue just before it gives up. It has no time to join and
//! ping, so without heirs the lock would lie free, and no reap scan would ever finish.
//!
//! An heir gets the place in the queue only if that hardly changes the order. Otherwise it only waits for the answers to the open
//! ping, and then joins as a newcomer. Exclusion does not depend on any of this: other members see one waiter that stays.

use std::hash::{Hash, Hasher};

use super::io::{Output, Phase};
use super::line::step_of;
use super::stage::Comeback;
use super::{Contender, HolderId, Mode, Mutant, SharedConnectionId, Ticket, Time};

/// Decides whether the present request may use the place in the queue that an earlier request has taken.
#[derive(Clone, Debug, Default)]
pub(super) struct Inheritance {
    /// `None` while the contender serves the request that took the place.
    heir: Option<Heir>,
    /// When the request that took the place came to the connection.
    taken_at: Time,
    /// The lowest id of the later waiters that have a connection of their own. Such a waiter has no heirs, so if heirs could
    /// pass it, shared connections would get all grants.
    barrier: Option<HolderId>,
    /// The number of the ping after the latest join as a newcomer.
    first_ping: u32,
}

#[derive(Clone, Copy, Debug)]
struct Heir {
    /// The id and the ticket with which the request would have joined by itself.
    id: HolderId,
    ticket: Option<Ticket>,
    came_at: Time,
    /// Whether the request has inherited the place, and not only the open ping.
    has_place: bool,
}

/// When a request came to a shared connection, in the time of the contender that it may inherit.
#[derive(Clone, Copy, Debug)]
pub struct Arrived {
    /// The time of its arrival.
    pub at: Time,
    /// The time of a round trip to the server, or zero if that is unknown.
    pub round_trip: Time,
}

impl Inheritance {
    /// Tells whether the present request may not use the place, and has to join as a newcomer.
    pub(super) fn is_barred(&self) -> bool {
        self.heir.is_some_and(|heir| !heir.has_place || self.bars(heir.id))
    }

    /// Tells whether an heir with this id would pass a waiter that has a connection of its own.
    fn bars(&self, id: HolderId) -> bool {
        self.barrier.is_some_and(|barrier| id > barrier)
    }

    /// Tells whether the join before ping `number` is that of a newcomer, which has to respect the line.
    pub(super) fn is_first_join(&self, number: u32) -> bool {
        number == self.first_ping
    }

    fn latest_came_at(&self) -> Time {
        self.heir.map_or(self.taken_at, |heir| heir.came_at)
    }
}

/// The hash is for the explorer (`tests/model`), and leaves out the times and the number of the ping.
impl Hash for Inheritance {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.heir.map(|heir| (heir.id, heir.ticket, heir.has_place)).hash(hasher);
        self.barrier.hash(hasher);
    }
}

impl Contender {
    /// Tells whether `next`, which waits on the same shared connection, can take over when the present request gives up. If not,
    /// this contender has to leave, and `next` has to join by itself. A grant passes on only if the program has not got it, which
    /// the caller has to check.
    pub fn may_leave_to(&self, next: &Self, arrived: Arrived) -> bool {
        if self.wants != next.wants || self.is_mutant(Mutant::NeverInherit) {
            return false;
        }
        match self.phase() {
            Phase::Leaving | Phase::Gone => false,
            Phase::Held => self.may_leave_place(next, arrived) && !self.inheritance.bars(next.id),
            Phase::Waiting if !self.is_resolved() => true,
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
        // Further heirs may follow, so the wait has no known end.
        self.gives_up_at = None;
        self.line.replace_waiter(self.waiter());
        self.reported_place = None;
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
        let gap = arrived.at.saturating_sub(self.inheritance.latest_came_at());
        let age = arrived.at.saturating_sub(self.inheritance.taken_at);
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
            let barrier = &mut self.inheritance.barrier;
            *barrier = Some(barrier.map_or(id, |earlier| earlier.min(id)));
        }
    }

    /// Gives up the place and the seat of an earlier request. The heir joins as a newcomer, with its own id and ticket.
    pub(super) fn start_anew(&mut self, now: Time) {
        let Some(heir) = self.inheritance.heir else { return };
        self.back_off(Comeback::As(heir.id));
        if self.has_seat() {
            self.outputs.push_back(Output::DropSeat { confirm: false });
        }
        self.line.exit(now, false, &mut self.outputs);
        self.line.ticket = heir.ticket;
        self.inheritance = Inheritance {
            taken_at: heir.came_at,
            first_ping: self.number + 1,
            ..Inheritance::default()
        };
    }
}
