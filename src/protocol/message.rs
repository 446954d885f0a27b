//! The messages between members, without their form on the wire.

use std::num::NonZeroU32;

use super::id::{HolderId, MemberId, ReplyTo, SharedConnectionId, Ticket};

/// The mode in which a client holds a lock or waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// The mode of a reader, which holds the lock together with other readers.
    Shared,
    /// The mode of a writer, which holds the lock alone.
    Exclusive,
}

impl Mode {
    /// Returns whether a client in this mode and one in the mode `other` may hold the lock at the
    /// same time.
    pub fn admits(self, other: Mode) -> bool {
        self == Mode::Shared && other == Mode::Shared
    }
}

/// The state of a holder or waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum State {
    /// The client is waiting for the lock. If it uses this library, it has promised to give way to
    /// any client with a lower holder ID that asks.
    Waiting,
    /// The client holds the lock.
    Held,
    /// The client has released the lock or stopped waiting, and has sent its `UNSUBSCRIBE`. It
    /// still answers, because a client that pinged the lock may have counted it as a subscriber.
    Leaving,
}

/// A ping on the lock channel.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Ping {
    /// The response channel for the answers.
    pub reply_to: ReplyTo,
    /// The client that asks.
    pub asker: Asker,
    /// The members that have to answer.
    pub audience: Audience,
    /// Whether the sender will leave soon, so that others must not rely on it. That is true of a
    /// reader that has too little time to finish its reap scan, of a writer that only tries, and of
    /// a visitor from the line.
    pub is_brief: bool,
}

impl Ping {
    /// Makes a ping with `is_brief` unset: its sender does not announce that it will leave soon.
    pub fn new(reply_to: ReplyTo, asker: Asker, audience: Audience) -> Self {
        Self { reply_to, asker, audience, is_brief: false }
    }
}

/// The members that have to answer a ping.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Audience {
    /// All members on the lock channel.
    #[default]
    All,
    /// Only the members that are not readers. A reader asks this way, because no reader blocks it.
    /// Readers that know the queue are not counted, and do not answer.
    Writers,
}

/// The client that sent a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Asker {
    /// A member that knows the queue.
    Member {
        /// The id of the member.
        id: HolderId,
        /// The mode that the member wants.
        wants: Mode,
        /// The id of the shared connection, if the member is on one.
        shared_id: Option<SharedConnectionId>,
        /// The ticket, if the member has drawn one.
        ticket: Option<Ticket>,
    },
    /// An observer: it asks who holds and waits, and does not join.
    Observer,
    /// A foreign member. It may be about to take the lock.
    Foreign,
}

/// The answer of this member to a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PongState {
    /// The state of this member.
    pub state: State,
    /// The mode that this member holds, or held until now. `None` is written as `"mode":"pending"`.
    pub holds: Option<Mode>,
    /// Whether a foreign member has to give way to this member. With `None` the field is left out.
    pub elected: Option<bool>,
}

/// The answer of another member to a ping of this member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    /// The id of the member that answered.
    pub id: MemberId,
    /// The id of the shared connection, if the member is on one.
    pub shared_id: Option<SharedConnectionId>,
    /// The ticket, if the member has drawn one.
    pub ticket: Option<Ticket>,
    /// What the member says of its state.
    pub standing: Standing,
}

/// The state that a member reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    /// A member that knows the queue.
    Queue {
        /// The mode that the member wants or holds.
        wants: Mode,
        /// The state of the member.
        state: State,
    },
    /// A foreign member.
    Foreign(ForeignStanding),
}

/// The state that a foreign member reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ForeignStanding {
    /// The member holds the lock as a writer. To be safe, a member whose pong cannot be read counts
    /// as such a holder too.
    Exclusive,
    /// The member holds together with other readers.
    Shared,
    /// The member wants to hold alone.
    Pending {
        /// Whether the member has won its election. Versions before 4.2 do not say.
        elected: Option<bool>,
    },
}

/// A message on the events channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ChannelEvent {
    /// The member with this id has unsubscribed.
    Left(HolderId),
    /// Asks all waiters to back off for a while, so that foreign members can get the lock.
    Turn,
}

/// A request that the server runs in one step: if a seat is free, it sends [`Come`] to the first
/// waiter in the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    /// Nobody is called if so many seats are taken.
    pub seats: u32,
    /// The most waiters to call. The call stops at the caller's own ticket. With 0 the reply only
    /// names the first waiter.
    pub count: u32,
    /// What the caller has just done.
    pub cause: Cause,
    /// The message that the called waiters get.
    pub come: Come,
}

/// Why a client sends a call, which brings the first waiter in the line to a free seat. That client
/// is "the caller".
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// The sender of the call has just entered the line. If the line has more than
    /// [`Cause::NEW_LINE`] waiters, the server brings nobody to a seat, because the earlier waiters
    /// have already sent calls of their own.
    Entered,
    /// The caller has given up while it waited in the line. A call may just have chosen it, so it
    /// calls another waiter in its place. That is skipped if the waiter with the previous ticket is
    /// still in the line, because that one comes first.
    GaveUp,
    /// The member that makes the call has just moved from the line to a seat. If no seat is free,
    /// the first waiter in the line is still told [`Come::after`], the id that its own id has to
    /// exceed. Otherwise it could overtake this member, because the call that later brings it to a
    /// seat may come from a member that does not know this id.
    Joined,
    /// Anything else.
    Other,
}

/// cbindgen:ignore
impl Cause {
    /// A waiter that enters the line has the first waiter called to a free seat only if the line is
    /// at most this long. In a longer line, earlier waiters have done so already. The limit is
    /// above 1, because several waiters may enter an empty line before any of their calls reaches
    /// the server.
    pub const NEW_LINE: u64 = 4;
}

/// The message that calls a waiter from the line to the lock channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Come {
    /// The highest id among the writers that the caller knows. The called waiter joins with a
    /// higher id, to keep the order.
    pub after: HolderId,
    /// Waiters that were called before and did not come. This call skips them, and so does the next
    /// waiter when it calls.
    pub passed: Option<Passed>,
}

/// cbindgen:ignore
impl Come {
    /// Used by a waiter that joins the lock channel without being called from the line. Its id need
    /// not be higher than any other, and it knows of no waiters that have missed their call.
    pub const UNCALLED: Self = Self { after: HolderId(0), passed: None };
}

/// Waiters at the head of the line that were called and have not come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Passed {
    /// The lowest ticket in the line at the time when these waiters failed to come. Calls skip them
    /// only as long as this is still the lowest ticket.
    pub head: Ticket,
    /// The lowest ticket that may be called. Calls skip the waiters with lower tickets.
    pub until: Ticket,
}

/// The state of the counter of tickets. It is published to the line if some waiters have tickets
/// from another counter, which was lost or is in another database. Such waiters might never be
/// called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Counter {
    /// The latest ticket.
    pub latest: Ticket,
    /// The number of waiters in the line.
    pub waiters: NonZeroU32,
}

/// What a [`Call`] has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Front {
    /// The waiters in the line. `None` if the server has counted them wrongly, or refuses scripts
    /// for now.
    pub length: Option<u32>,
    /// The seats that are taken.
    pub seated: u32,
    /// The members of the lock channel.
    pub members: u32,
    /// The waiters that were called.
    pub called: Option<Called>,
}

/// The waiters that a [`Call`] has called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Called {
    /// The lowest ticket in the line. It is below `first` if the call has skipped waiters that did
    /// not come when called before.
    pub head: Ticket,
    /// The lowest ticket that was called.
    pub first: Ticket,
    /// The highest ticket that was called.
    pub last: Ticket,
}

/// How many subscribers the lock channel had when the server published a ping. A client that has
/// subscribed by a pattern also receives the ping, but is not a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Count {
    /// The subscribers of the lock channel at the moment of the ping, without pattern subscribers.
    Exact(u64),
    /// Two counts from separate commands: the `PUBLISH` of the ping, and a `PUBSUB NUMSUB` right
    /// after it. They differ if a client has subscribed by a pattern, or if a member came or left
    /// in between.
    Beside {
        /// The result of `PUBLISH`. It includes pattern subscribers.
        receivers: u64,
        /// The result of `PUBSUB NUMSUB`, a moment later: the subscribers of the lock channel.
        members: u64,
    },
    /// The ping was published and counted in one step, but the count cannot be right. Valkey 9 can
    /// miscount subscribers.
    Unknown,
}
