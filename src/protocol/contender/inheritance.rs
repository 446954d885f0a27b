//! What a contender remembers of the requests that have taken it over. `heirs` has the rules.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::protocol::Time;
use crate::protocol::id::{HolderId, Ticket};

/// Decides whether the present request may use the place in the queue that an earlier request has
/// taken.
#[derive(Clone, Debug, Default)]
pub(super) struct Inheritance {
    /// `None` while the contender serves the request that took the place.
    pub(super) heir: Option<Heir>,
    /// When the request that took the place came to the connection.
    taken_at: Time,
    /// The lowest id of the later waiters that have a connection of their own. Such a waiter has no
    /// heirs, so if heirs could pass it, shared connections would get all grants.
    barrier: Option<HolderId>,
    /// The number of the ping after the latest join as a newcomer.
    first_ping: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Heir {
    /// The id and the ticket with which the request would have joined by itself.
    pub(super) id: HolderId,
    pub(super) ticket: Option<Ticket>,
    pub(super) came_at: Time,
}

/// When a request came to a shared connection, in the time of the contender that it may inherit.
#[derive(Clone, Copy, Debug)]
pub struct Arrived {
    /// The time of its arrival.
    pub at: Time,
    /// The time of a round trip to the server, or zero if that is unknown.
    pub round_trip: Duration,
}

/// Whose question has shown that others come first. They may have crashed since an earlier request
/// asked, and a crash sends no message. So an heir reports no place until it has asked again: with
/// a place, it could time out on a free lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Knowledge {
    /// The present request has asked.
    #[default]
    Own,
    /// An earlier request has asked.
    Inherited,
    /// The heir has asked again, and waits for the reply.
    Requested,
}

impl Knowledge {
    pub(super) fn note_question(&mut self) {
        if *self == Self::Inherited {
            *self = Self::Requested;
        }
    }

    /// Records the reply to the latest question. Returns whether that was an heir's first question.
    pub(super) fn note_reply(&mut self) -> bool {
        let was_requested = *self == Self::Requested;
        if was_requested {
            *self = Self::Own;
        }
        was_requested
    }
}

impl Inheritance {
    /// Tells whether the present request is an heir, or was one before it joined as a newcomer.
    pub(super) fn is_heir(&self) -> bool {
        self.heir.is_some() || self.first_ping > 0
    }

    /// Returns when the present request came to the connection.
    pub(super) fn came_at(&self) -> Time {
        self.heir.map_or(self.taken_at, |heir| heir.came_at)
    }

    /// Tells whether the present request may not use the place, and has to join as a newcomer.
    pub(super) fn is_barred(&self) -> bool {
        self.heir.is_some_and(|heir| self.bars(heir.id))
    }

    /// Tells whether an heir with this id would pass a waiter that has a connection of its own.
    pub(super) fn bars(&self, id: HolderId) -> bool {
        self.barrier.is_some_and(|barrier| id > barrier)
    }

    /// Tells whether the join before ping `number` is that of a newcomer, which has to respect the
    /// line.
    pub(super) fn is_first_join(&self, number: u32) -> bool {
        number == self.first_ping
    }

    /// Returns how long before `at` the present request came, and how long before it the request
    /// that took the place.
    pub(super) fn gap_and_age(&self, at: Time) -> (Duration, Duration) {
        (at.saturating_sub(self.came_at()), at.saturating_sub(self.taken_at))
    }

    /// Records a later waiter that has a connection of its own.
    pub(super) fn add_barrier(&mut self, id: HolderId) {
        self.barrier = Some(self.barrier.map_or(id, |earlier| earlier.min(id)));
    }

    /// Forgets the earlier requests, because the heir joins as a newcomer. Its first ping will have
    /// this number. Returns the heir.
    pub(super) fn start_anew(&mut self, first_ping: u32) -> Option<Heir> {
        let heir = self.heir?;
        *self = Self { taken_at: heir.came_at, first_ping, ..Self::default() };
        Some(heir)
    }
}

/// The hash is for the explorer (`tests/model`), and leaves out the times and the number of the
/// ping.
impl Hash for Inheritance {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.heir.map(|heir| (heir.id, heir.ticket)).hash(hasher);
        (self.barrier, self.is_heir()).hash(hasher);
    }
}
