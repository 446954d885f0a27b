//! Back-pressure on a shared connection. A program can acquire and release locks faster than the network carries the
//! commands. Only a window of these joins and leaves is in flight, so that pongs and health checks wait behind few bytes.
//!
//! The commands of one lock keep their order. So for the protocol, the backlog is only a delay of the network.

use std::collections::BTreeMap;

use crate::resp::{Commands, Owner};

/// How many bytes of joins and leaves are in flight before further ones wait: about 250 joins.
const WINDOW: usize = 128 * 1024;
/// With RESP2, each of them takes round trips of its own. So their number counts.
const WINDOW_OF_RESP2: usize = 4;

/// Commands that can wait. Leaves go first, because other clients may wait for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Deferrable {
    /// The end of a membership.
    Leave,
    /// The first join of a membership.
    Join,
}

/// The place of a lock in the backlog: the kind of its first commands, and a rising number.
type Place = (Deferrable, u64);

/// The waiting commands of one lock, the oldest first.
pub(super) type Deferred = Vec<(Owner, Commands)>;

/// The joins and leaves that wait for room in the window.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: BTreeMap<Place, Deferred>,
    /// The places by lock channel.
    places: BTreeMap<Box<str>, Place>,
    latest: u64,
    /// How much of the window is taken.
    in_flight: usize,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether a new join or leave can be sent at once.
    pub(super) fn has_room(&self) -> bool {
        self.is_empty() && self.in_flight < WINDOW
    }

    /// Takes a part of the window for these commands, and returns its size.
    pub(super) fn occupy(&mut self, commands: &Commands, is_resp2: bool) -> usize {
        let part = if is_resp2 { WINDOW / WINDOW_OF_RESP2 } else { commands.bytes.len() };
        self.in_flight += part;
        part
    }

    /// Frees the part of commands that are answered.
    pub(super) fn vacate(&mut self, part: usize) {
        self.in_flight -= part;
    }

    pub(super) fn push(&mut self, kind: Deferrable, owner: &Owner, commands: Commands) {
        self.latest += 1;
        let place = self.places.entry(owner.names.channel().into()).or_insert((kind, self.latest));
        let deferred = self.waiting.entry(*place).or_insert_with(|| Vec::with_capacity(1));
        deferred.push((owner.clone(), commands.without_usual()));
    }

    /// Removes and returns the commands of the next lock, if the window has room.
    pub(super) fn pop(&mut self) -> Option<Deferred> {
        let (_, first) = self.waiting.first_key_value().filter(|_| self.in_flight < WINDOW)?;
        let names = first.first()?.0.names.clone();
        self.remove(names.channel())
    }

    /// Removes and returns the commands of this lock.
    pub(super) fn remove(&mut self, channel: &str) -> Option<Deferred> {
        self.waiting.remove(&self.places.remove(channel)?)
    }

    /// Drops the last commands of a lock, if they are of this owner. Returns whether they were.
    pub(super) fn withdraw(&mut self, owner: &Owner) -> bool {
        let place = self.places.get(owner.names.channel());
        let Some(deferred) = place.and_then(|place| self.waiting.get_mut(place)) else {
            return false;
        };
        let withdrawn = deferred.pop_if(|(last, _)| last.serial == owner.serial);
        if deferred.is_empty() {
            self.remove(owner.names.channel());
        }
        withdrawn.is_some()
    }
}
