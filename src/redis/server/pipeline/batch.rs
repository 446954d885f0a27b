//! Commands that are queued together: whose they are, how soon they are needed, and which others
//! they may pass.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::protocol::{Names, Party, Uptime};
use crate::redis::resp::{Commands, Owner};

/// How soon commands have to reach the server. The first variant is the most urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// Commands that keep a hold alive: pongs, health checks, renewals and removals of notes. They
    /// never wait in the send queue, and neither does a reap.
    Vital,
    /// Commands that finish what has begun: leaves, and the steps towards a grant or a reap.
    Urgent,
    /// Commands that begin an attempt. The attempt can withdraw them until they are sent.
    Join,
    /// Commands that a timer repeats.
    Poll,
    /// Commands that the acquire can do without.
    Optional,
}

impl Priority {
    pub(super) const ALL: [Self; 5] =
        [Self::Vital, Self::Urgent, Self::Join, Self::Poll, Self::Optional];
}

/// A group of commands that must reach the server in their order. Commands of different lanes may
/// overtake each other.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    /// The commands of the connection itself, and all commands of a connection that is not shared.
    Connection,
    Lock(ByChannel),
    /// The scouts of a lock. They must not wait behind a flood of its members' commands.
    Scouts(ByChannel),
    /// One command that counts the members for many waiters. Each such command has a different
    /// number, so that it need not stay in order with any other.
    Counts(u64),
    /// One request of a semaphore, such as a count of its slots. These never overtake a join or a
    /// leave, because their answers have to include its effect.
    Inquiry(u64),
    /// All requests about one ticket of a semaphore's queue.
    Ticket(u64),
}

impl Lane {
    pub(crate) fn of(names: &Arc<Names>) -> Self {
        Self::Lock(ByChannel(names.clone()))
    }

    pub(crate) fn of_owner(owner: &Owner) -> Self {
        match owner.party {
            Party::Members => Self::of(&owner.names),
            Party::Scouts => Self::Scouts(ByChannel(owner.names.clone())),
        }
    }
}

/// The names of a lock, compared and hashed by the lock channel.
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
    /// Whether the commands serve a request of the program, and not a scout or a regular check.
    pub(super) is_of_request: bool,
    pub(super) priority: Priority,
    pub(super) queued: Uptime,
    /// `Confirmation` numbers all pongs that the connection owes. This is the number of the batch's
    /// next pong without a reply.
    pub(super) next_pong: u64,
}

impl Label {
    /// How many bytes these commands count towards the limit for bytes in flight (the send queue's
    /// window). Vital ones count as none: otherwise the renewals of many holds would fill the
    /// window, and nothing else would be sent.
    pub(super) fn window(&self, commands: &Commands) -> usize {
        if self.priority == Priority::Vital { 0 } else { commands.bytes.len() }
    }
}

/// A batch, or one step of it, that waits to be sent.
pub(super) struct Unsent {
    pub(super) label: Label,
    pub(super) commands: Commands,
}
