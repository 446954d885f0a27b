//! Commands that are queued together: whose they are, how soon they are needed, and which others they may pass.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::protocol::{Names, Time};
use crate::redis::resp::{Commands, Owner};

/// How soon commands have to reach the server. The first is the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// They keep a hold alive: pongs, health checks, renewals and removals of notes. They never wait for the window.
    Vital,
    /// They finish what has begun: leaves, and the steps towards a grant or a reap.
    Urgent,
    /// They begin an attempt, which can withdraw them until they are sent.
    Join,
    /// A timer repeats them.
    Poll,
    /// The acquire can do without them.
    Optional,
}

impl Priority {
    pub(super) const ALL: [Self; 5] =
        [Self::Vital, Self::Urgent, Self::Join, Self::Poll, Self::Optional];
}

/// The server executes the commands of one lane in their order. Those of different lanes can pass each other.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    /// The commands of the connection itself, and all commands of a connection that is not shared.
    Connection,
    Lock(ByChannel),
    /// One command with the counts of many waiters, by its number.
    Counts(u64),
    /// A question of a semaphore, or those about one ticket. It passes no join or leave, because it has to see their effect.
    Inquiry(u64),
}

impl Lane {
    pub(crate) fn of(names: &Arc<Names>) -> Self {
        Self::Lock(ByChannel(names.clone()))
    }
}

/// The names of a lock as a key.
#[derive(Clone)]
pub(crate) struct ByChannel(Arc<Names>);

impl PartialEq for ByChannel {
    fn eq(&self, other: &Self) -> bool {
        self.0.channel() == other.0.channel()
    }
}

impl Eq for ByChannel {}

impl Hash for ByChannel {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.channel().hash(hasher);
    }
}

/// What a connection remembers of a batch until its last reply.
#[derive(Clone)]
pub(super) struct Label {
    /// `None` for commands of the connection itself.
    pub(super) owner: Option<Owner>,
    pub(super) priority: Priority,
    pub(super) queued: Time,
    /// The number by which the confirmation knows the first of its pongs that has no reply.
    pub(super) next_pong: u64,
}

impl Label {
    /// How much of the window these commands take. Vital ones take none: the renewals of many holds would shut out all others.
    pub(super) fn window(&self, commands: &Commands) -> usize {
        if self.priority == Priority::Vital { 0 } else { commands.bytes.len() }
    }
}

/// A batch, or one step of it, that waits to be sent.
pub(super) struct Unsent {
    pub(super) label: Label,
    pub(super) commands: Commands,
}
