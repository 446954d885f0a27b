//! The messages between a member and the node, in 24 bits each.
//!
//! Ping numbers grow without limit. But a contender only compares them with its latest number. So
//! the model has only the flag `stale`: `who` has pinged again since. Two different stale numbers
//! count as one. At most this delivers an answer to a response channel that was already given up,
//! which is one more stale answer.

use portalock::protocol::State;

use crate::world::Set;

/// First the commands of a contender, then its deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Subscribes to the lock channel, the events channel and the first response channel. If `n` is
    /// 1, also to the seats, and if `m` is 1, to the line.
    Subscribe,
    /// The `NUMSUB` at the end of the join pipeline. If `n` is 1, it leaves out the other readers.
    CountJoin,
    /// Subscribes to the response channel of a further ping.
    SubscribeReply,
    /// Publishes a ping. If `m` is 1, each kind of ping also gives up the earlier response channels.
    Publish,
    /// The `NUMSUB` after a ping. `n` is the result of the ping's `PUBLISH`.
    CountAsk,
    /// Counts and publishes a ping in one step.
    PublishExact,
    /// Publishes a reader's ping to the writers, and counts them, in one step.
    PublishWriters,
    /// A `NUMSUB` alone.
    Count,
    /// A `NUMSUB` alone, without the other readers.
    CountWriters,
    /// Looks whether it is the turn of the foreign member.
    LookForTurn,
    /// Publishes an answer to `who`. `n` is the [`State`] of the sender.
    Answer,
    /// Unsubscribes from all channels.
    Unsubscribe,
    /// Publishes the `left` event.
    PublishLeft,
    /// Lists the members by the names of their connections.
    ListMembers,
    /// Stands for the whole search in the list cache.
    FindMembers,
    /// Ends the connection of `who`.
    Kill,
    /// Draws a ticket.
    Draw,
    /// Subscribes to the line, and to the channels of the own ticket.
    EnterLine,
    /// Unsubscribes from them. `n` is 1 if the member waits for the confirmation.
    LeaveLine,
    /// Follows ticket `n` in place of the former one.
    MoveInLine,
    /// Subscribes to the seats.
    TakeSeat,
    /// Unsubscribes from the seats. `n` is as for the line.
    DropSeat,
    /// Calls the first waiter if fewer than `n` seats are taken, or several waiters if `stale` is
    /// set. If the lowest ticket is `m`, those below `t` are left out. `who` is 1 for
    /// `Cause::GaveUp`.
    Call,
    /// Asks the members on the lock channel for a sign of life.
    AskAlive,

    /// The member is subscribed. The lock channel has `n` members, of which `t` are not readers.
    /// The line has `m` waiters.
    Joined,
    /// A ping of `who`. `n` is 1 if readers must not answer.
    Ping,
    /// An answer from `who`, which is in state `n`.
    Pong,
    /// A message on the response channel that is not an answer.
    Garbage,
    /// The own ping had `n` receivers. A moment later there were `m` members.
    Asked,
    /// The own ping had exactly `n` receivers.
    AskedExact,
    /// The node refuses exact pings.
    Refused,
    /// There are `n` members.
    Counted,
    /// There are `n` members without the other readers.
    CountedWriters,
    /// If `n` is 1, it is the turn of the foreign member.
    TurnSeen,
    /// The set of members on the list.
    Rolled,
    /// The list cache has members that the lists so far have lacked.
    Found,
    /// `who` has left.
    Left,
    /// The node has confirmed the unsubscribe.
    Unsubscribed,
    /// Ticket `n` is drawn.
    Drawn,
    /// Ticket `n` is called. `m` and `t` are those of the call.
    Come,
    /// `n` seats are taken. The tickets `m` to `t` were called, and `who` is the lowest one.
    Called,
    /// A member on the lock channel is alive.
    Alive,
    /// Another counter stands at the first ticket. If `n` is 1, it stands far above all tickets.
    Counter,

    /// The commands of a hold, and their replies. `n` is the code of a claim, of a verdict, or of
    /// what a look has found.
    Look,
    Claim,
    Unreserve,
    StorePeriod,
    KeysChecked,
    Claimed,
}

const KINDS: [Kind; 49] = [
    Kind::Subscribe,
    Kind::CountJoin,
    Kind::SubscribeReply,
    Kind::Publish,
    Kind::CountAsk,
    Kind::PublishExact,
    Kind::PublishWriters,
    Kind::Count,
    Kind::CountWriters,
    Kind::LookForTurn,
    Kind::Answer,
    Kind::Unsubscribe,
    Kind::PublishLeft,
    Kind::ListMembers,
    Kind::FindMembers,
    Kind::Kill,
    Kind::Draw,
    Kind::EnterLine,
    Kind::LeaveLine,
    Kind::MoveInLine,
    Kind::TakeSeat,
    Kind::DropSeat,
    Kind::Call,
    Kind::AskAlive,
    Kind::Joined,
    Kind::Ping,
    Kind::Pong,
    Kind::Garbage,
    Kind::Asked,
    Kind::AskedExact,
    Kind::Refused,
    Kind::Counted,
    Kind::CountedWriters,
    Kind::TurnSeen,
    Kind::Rolled,
    Kind::Found,
    Kind::Left,
    Kind::Unsubscribed,
    Kind::Drawn,
    Kind::Come,
    Kind::Called,
    Kind::Alive,
    Kind::Counter,
    Kind::Look,
    Kind::Claim,
    Kind::Unreserve,
    Kind::StorePeriod,
    Kind::KeysChecked,
    Kind::Claimed,
];

/// Returns the messages that a contender can receive.
pub fn deliveries() -> impl Iterator<Item = Kind> {
    KINDS[Kind::Joined as usize..Kind::Look as usize].iter().copied()
}

impl Kind {
    /// Tells whether the command publishes a ping.
    pub fn is_ping(self) -> bool {
        matches!(self, Self::Publish | Self::PublishExact | Self::PublishWriters)
    }

    /// Tells whether the message is the reply to a command, and not a published message or a change
    /// of a subscription.
    pub fn is_reply(self) -> bool {
        matches!(
            self,
            Self::Joined
                | Self::Asked
                | Self::AskedExact
                | Self::Refused
                | Self::Counted
                | Self::CountedWriters
                | Self::TurnSeen
                | Self::Rolled
                | Self::Found
                | Self::Drawn
                | Self::Called
                | Self::KeysChecked
                | Self::Claimed
        )
    }

    /// Tells whether the command has such a reply.
    pub fn wants_reply(self) -> bool {
        matches!(
            self,
            Self::CountJoin
                | Self::CountAsk
                | Self::PublishExact
                | Self::PublishWriters
                | Self::Count
                | Self::CountWriters
                | Self::LookForTurn
                | Self::ListMembers
                | Self::FindMembers
                | Self::Draw
                | Self::Call
                | Self::Look
                | Self::Claim
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    pub kind: Kind,
    /// The acquire that the message is about.
    pub who: u8,
    pub stale: bool,
    /// A count or a state.
    pub n: u8,
    /// A second count.
    pub m: u8,
    /// A third count. In a ping, a pong, a `left` event and their commands, it says which id the
    /// sender had (see `Book::id`).
    pub t: u8,
}

impl Message {
    pub fn new(kind: Kind, who: u8) -> Self {
        Self { kind, who, stale: false, n: 0, m: 0, t: 0 }
    }

    pub fn count(self, n: u8) -> Self {
        Self { n, ..self }
    }

    pub fn beside(self, m: u8) -> Self {
        Self { m, ..self }
    }

    pub fn third(self, t: u8) -> Self {
        Self { t, ..self }
    }

    /// Stores a set of acquires in place of the two counts.
    pub fn listing(self, set: Set) -> Self {
        Self { n: set & 15, m: set >> 4, ..self }
    }

    pub fn set(&self) -> Set {
        self.n | self.m << 4
    }

    pub fn stale(self, stale: bool) -> Self {
        Self { stale, ..self }
    }

    pub fn state(&self) -> State {
        [State::Waiting, State::Held, State::Leaving][usize::from(self.n)]
    }

    pub fn pack(self) -> u32 {
        debug_assert!(self.who < 8 && self.n < 16 && self.m < 8 && self.t < 8);
        (self.kind as u32)
            | u32::from(self.who) << 6
            | u32::from(self.stale) << 9
            | u32::from(self.n) << 10
            | u32::from(self.m) << 14
            | u32::from(self.t) << 17
    }

    pub fn unpack(bits: u32) -> Self {
        let field = |from: u32, width: u32| (bits >> from & ((1 << width) - 1)) as u8;
        Self {
            kind: KINDS[usize::from(field(0, 6))],
            who: field(6, 3),
            stale: field(9, 1) == 1,
            n: field(10, 4),
            m: field(14, 3),
            t: field(17, 3),
        }
    }
}

/// Returns the `n` of an answer in this state.
pub fn state_code(state: State) -> u8 {
    match state {
        State::Waiting => 0,
        State::Held => 1,
        State::Leaving => 2,
    }
}

const ROOM: usize = 30;

/// A queue with a fixed size. It needs no heap.
#[derive(Clone, Copy, Default)]
pub struct Queue {
    len: u8,
    items: [u32; ROOM],
}

impl Queue {
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        self.len = 0;
    }

    pub fn push(&mut self, message: Message) {
        self.push_packed(message.pack());
    }

    pub fn push_packed(&mut self, bits: u32) {
        assert!(usize::from(self.len) < ROOM, "a queue of the model is full: increase ROOM");
        self.items[usize::from(self.len)] = bits;
        self.len += 1;
    }

    pub fn pop(&mut self) -> Option<Message> {
        let first = self.peek()?;
        let len = usize::from(self.len);
        self.items.copy_within(1..len, 0);
        self.len -= 1;
        Some(first)
    }

    pub fn peek(&self) -> Option<Message> {
        self.packed().first().copied().map(Message::unpack)
    }

    pub fn packed(&self) -> &[u32] {
        &self.items[..usize::from(self.len)]
    }

    pub fn retain(&mut self, keeps: impl Fn(&Message) -> bool) {
        let all = *self;
        self.len = 0;
        for bits in all.packed() {
            if keeps(&Message::unpack(*bits)) {
                self.push_packed(*bits);
            }
        }
    }

    pub fn each_mut(&mut self, mut change: impl FnMut(&mut Message)) {
        for bits in &mut self.items[..usize::from(self.len)] {
            let mut message = Message::unpack(*bits);
            change(&mut message);
            *bits = message.pack();
        }
    }
}

#[test]
fn an_unpacked_message_equals_the_packed_one() {
    for (code, kind) in KINDS.into_iter().enumerate() {
        assert_eq!(kind as usize, code);
        let message = Message { kind, who: 7, stale: true, n: 15, m: 7, t: 7 };
        assert_eq!(Message::unpack(message.pack()), message);
        let message = Message::new(kind, 0);
        assert_eq!(Message::unpack(message.pack()), message);
    }
}
