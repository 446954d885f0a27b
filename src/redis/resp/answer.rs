//! The reply that each command expects, and the content of that reply.

use redis::Value;

use super::refusal::{Reason, Refusal};
use crate::base::error::Error;
use crate::base::lua::Script;
use crate::protocol::hold::KeyCheck;
use crate::protocol::{Count, Front, HolderId, Ticket, Time, Verdict};

/// The reply that the server owes next. A variant says which command the reply belongs to, and so how to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expect {
    /// The reply to `HELLO 3`, which chooses the protocol and logs in.
    Hello,
    /// The reply to another command of the login: `SELECT`, or `AUTH` with RESP2.
    Login,
    /// The reply to `AUTH` with changed credentials. After a refusal, the connection keeps the login that it has.
    LoginAgain,
    /// The reply to the `PING` in a RESP2 login. Only two errors count: the server wants a password, or has too many clients.
    ConnectionCheck,
    /// Whether the server is a master.
    Role(RoleQuestion),
    /// The state of the cluster, if the server is a node of one.
    ClusterInfo,
    /// The reply to a harmless write to a key of the lock. An error can show that the server is a replica, or that another node
    /// of a cluster has the key.
    Touched,
    /// The reply to a command whose failure is ignored.
    BestEffort,
    /// The reply to a pong on a channel that another client has chosen. A refusal is ignored: in a cluster, another node may
    /// serve that channel.
    PongElsewhere,
    /// The reply to the `CLIENT SETNAME` before a join.
    Named,
    /// The number of sentinels that watch the server.
    Sentinels,
    /// The id of the node of a cluster.
    NodeId,
    /// The reply to a health check, or to a pong whose absence gets nobody reaped. A server that is busy with a script may refuse
    /// these. That is ignored: the ping's sender repeats it, and a timeout detects a missing health check.
    Publish,
    /// The reply to a pong without which a waiter may reap the connection.
    Pong,
    /// The reply to removing the note that says that this connection is silent.
    NoteRemoved,
    /// Whether the note about a silent member is old enough for a reap.
    Noted,
    /// This number of confirmations of one `SUBSCRIBE`.
    Subscribed(usize),
    /// This number of confirmations of an `UNSUBSCRIBE` from a response channel.
    Dropped(usize),
    /// This number of confirmations of the `UNSUBSCRIBE` that leaves the lock channel.
    Left(usize),
    /// The reply to the `PING` that follows each `SUNSUBSCRIBE`, and marks the end of its confirmations.
    AfterLeave {
        /// Whether a contender waits for the confirmation that it has left the lock channel.
        confirm: bool,
    },
    /// The number of members of a channel.
    Members(Members),
    /// The reply to one `PUBSUB NUMSUB` that counts the members for several waiters.
    Counts,
    /// The number of clients that received ping `number`.
    Receivers(u32),
    /// The number of clients that received ping `number`, counted in the same atomic step.
    ExactMembers(u32),
    /// The number of members of a channel, and how many of them are readers.
    Writers(Members),
    /// Like `Writers`, but counted in one atomic step with ping `number`.
    ExactWriters(u32),
    /// The next fencing token.
    Token,
    /// The next fencing token, from the script that keeps tokens above the server's time.
    TimedToken,
    /// The reply to one of the commands of a claim for the reservation with this id.
    Claimed { id: HolderId, is_renewal: bool, part: ClaimPart },
    /// The reply to removing the reservation with this id.
    Unreserved(HolderId),
    /// The reply to storing the period of the hold with this number.
    Period(u64),
    /// The reply to `INFO memory`, which shows whether the server evicts keys.
    MemoryPolicy,
    /// The reply to a key check: whether another hold's entry excludes the member.
    KeysChecked(KeyCheckPart),
    /// The entries of a lock in one mode.
    Entries,
    /// The list of connections.
    Clients,
    /// The list of the connections with some ids.
    ClientsById,
    /// With RESP2, the reply to `HELLO` on the connection for channels, which has that connection's id.
    ClientId,
    /// The reply to `CLIENT KILL`.
    Killed,
    /// The reply to `PING`.
    Alive,
    /// Which of several channels have subscribers.
    Followed,
    /// A reply that the caller reads itself, as a [`Reply`]. An error is passed on too, and does not end the connection.
    Question,
    /// The reply of `offers.lua` to a step in the queue of a semaphore. The caller reads it itself, as for `Question`.
    Offers,
    /// The reply to the `PUBLISH` by which a connection tests whether its own messages come back intact.
    EchoTest,
    /// The reply to a write that only the master of a slot executes.
    MasterCheck,
    /// The next ticket of the line.
    Ticket,
    /// The number of waiters that are backing off, so that a foreign member can get the lock.
    Turn,
    /// The number of waiters in the line that received ping `number` of an observer.
    InLine(u32),
    /// The result of `call.lua`, which calls the first waiter in the line to a free seat.
    Called,
}

impl Expect {
    /// Whether a waiter may reap the connection unless the server executes the command.
    pub(crate) fn is_owed(self) -> bool {
        matches!(self, Self::Pong | Self::NoteRemoved)
    }

    /// Whether the command ends subscriptions.
    pub(crate) fn is_leave(self) -> bool {
        matches!(self, Self::Dropped(_) | Self::Left(_) | Self::AfterLeave { .. })
    }

    /// Whether the reply belongs to the login.
    pub(crate) fn is_of_login(self) -> bool {
        matches!(
            self,
            Self::Hello
                | Self::Login
                | Self::Role(_)
                | Self::ClusterInfo
                | Self::NodeId
                | Self::ClientId
                | Self::ConnectionCheck
        )
    }
}

/// Which command of a key check a reply belongs to. The check takes two commands if its keys are in different slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyCheckPart {
    /// The check has only this command.
    Whole,
    First,
    Second,
}

/// The commands of a claim, in their order. Most claims have only the first and the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClaimPart {
    /// The number of sentinels that watch a server at a plain URL.
    Sentinels,
    /// `reserve.lua`. `is_extended` says that the entry lives longer than the member's own times and its topology need.
    Script {
        is_extended: bool,
    },
    Uptime,
    /// `CLUSTER INFO`, which shows whether the node has ever asked for votes to replace its master.
    Elections,
    /// Reads the key in another slot that says since when the node is a master.
    Anchor,
    /// `cluster-node-timeout`.
    NodeTimeout,
    /// `INFO server`. Its run id names the term if the server has no replication id.
    RunId,
    /// `INFO replication`. Its replication id shows whether the script has assumed the right term.
    Term,
}

/// A command whose reply has the role of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoleQuestion {
    /// `HELLO 3`, which changes nothing on a connection that already speaks RESP3.
    Hello3,
    /// `HELLO 2`, which changes nothing on a connection that speaks RESP2.
    Hello2,
    /// `ROLE`, for servers without `HELLO`.
    Role,
}

/// The connection for a command, if the server speaks only RESP2 and the client has two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The connection that subscribes. It has the name that other clients see, and that they can end.
    Channels,
    /// The other connection.
    Rest,
}

impl Side {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Channels => Self::Rest,
            Self::Rest => Self::Channels,
        }
    }
}

/// What is noted about each command in a [`Commands`](super::Commands).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    pub(crate) expect: Expect,
    pub(crate) side: Side,
    /// The offset in the buffer at which the command's bytes end.
    pub(crate) end: usize,
    /// The script, if the command is an `EVALSHA`.
    pub(crate) hashed: Option<&'static Script>,
}

/// The reason for a count of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Members {
    /// The connection joins.
    AtJoin,
    /// The count follows ping `number`.
    BesidePing(u32),
    /// A waiter checks whether a member has left, or an observer counts.
    Now,
}

/// The content of a reply, without its RESP form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// No contender waits for this reply.
    Nothing,
    /// The connection has joined its channels. The numbers say which other clients there are.
    Joined {
        /// Members of the lock channel. For a reader, without the other readers.
        members: u64,
        /// Members of the lock channel that are not readers.
        writers: u64,
        /// Waiters in the line.
        line: u64,
    },
    /// A ticket of the line. `None` if the server refuses to draw one, or its counter has an unusable value.
    Ticket(Option<Ticket>),
    /// This number of waiters in the line received ping `number` of an observer.
    InLine(u32, u64),
    /// What a call to the line has found. `None` if the server refuses calls.
    Called(Option<Front>),
    /// The numbers of subscribers of the channels that several waiters have asked for.
    Counts(Vec<u64>),
    /// The number of members of the lock channel.
    Counted(u64),
    /// The number of members of the lock channel, without readers other than this one.
    CountedWriters(u64),
    /// The number of waiters that are backing off, so that a foreign member can get the lock.
    Turn(u64),
    /// The server has executed ping `number`.
    Pinged(u32, Count),
    /// The server has executed a reader's ping to the writers. `other_readers` is an estimate of those that wait.
    PingedWriters { number: u32, count: Count, other_readers: u32 },
    /// The server has refused, with this error, the script that publishes ping `number` and counts the members in one step.
    ExactRefused(u32, String),
    /// The script has published ping `number`, but its count cannot be trusted: this server's scripts are not atomic.
    NotAtomic(u32),
    /// The connections, in the format of `CLIENT LIST`, or the server's error.
    Clients(Result<String, String>),
    /// The server cannot list connections by id, as before Redis 6.2.
    NoListById,
    /// A fencing token.
    Token(u64),
    /// What has become of the claim for the reservation with this id.
    Claimed(HolderId, Result<Verdict, Box<Error>>),
    /// A claim has met the reservation of a holder that announces this time.
    Met(Time),
    /// The reservation with this id is removed, or the server's error.
    Unreserved(HolderId, Result<(), Refusal>),
    /// Whether the server has stored the period of the hold with this number.
    Period { hold: u64, is_stored: bool },
    /// Whether an entry excludes the member, or why the server cannot tell now.
    KeysChecked(Result<KeyCheck, Box<Error>>),
    /// The connection has joined, and is alone. The key check after the join has found no entry.
    Free { writers: u64 },
    /// The entries of one mode, or why the server cannot tell now. The list is empty if the user may not ask.
    Entries(Result<Vec<ListedEntry>, Box<Error>>),
    /// How many connections were ended, or the server's error.
    Killed(Result<u64, String>),
    /// Whether the note about a silent member is old enough for a reap. `false` if the server has refused the script.
    Noted { is_old: bool },
    /// The connection has left the lock channel.
    Left,
    /// The server is alive.
    Alive,
    /// Whether each of the channels has subscribers.
    Followed(Vec<bool>),
    /// The reply to a question, which can be a refusal.
    Reply(Reply),
}

/// A reservation, a period, or a stored pause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedEntry {
    /// The pong in which the holder describes itself. Empty for a stored pause.
    pub(crate) pong: String,
    /// When the entry ends, in milliseconds since 1970 by the server's clock.
    pub(crate) expiry_ms: u64,
}

impl ListedEntry {
    pub(crate) fn is_pause(&self) -> bool {
        self.pong.is_empty()
    }
}

/// A reply of any kind, reduced to the parts that callers read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Text(String),
    Number(i64),
    Pairs(Vec<(Reply, Reply)>),
    Items(Vec<Reply>),
    Refused(Refusal),
    Other,
}

impl Reply {
    pub(crate) fn of(value: &Value) -> Self {
        match value {
            Value::SimpleString(text) => Self::Text(text.clone()),
            Value::Okay => Self::Text("OK".to_owned()),
            Value::Int(number) => Self::Number(*number),
            Value::Map(pairs) => {
                let pair = |(key, value): &(Value, Value)| (Self::of(key), Self::of(value));
                Self::Pairs(pairs.iter().map(pair).collect())
            }
            Value::Array(items) => Self::Items(items.iter().map(Self::of).collect()),
            other => text_of(other).map_or(Self::Other, Self::Text),
        }
    }

    /// Why the server has refused the command. `None` if it has not.
    pub(crate) fn reason(&self) -> Option<Reason> {
        if let Self::Refused(refusal) = self { Some(refusal.reason) } else { None }
    }

    /// The pairs of a map. RESP2 sends a map as a flat list. Empty for other replies.
    pub(crate) fn pairs(self) -> Vec<(Reply, Reply)> {
        match self {
            Self::Pairs(pairs) => pairs,
            Self::Items(items) => {
                let mut items = items.into_iter();
                std::iter::from_fn(|| Some((items.next()?, items.next()?))).collect()
            }
            _ => Vec::new(),
        }
    }

    pub(crate) fn text(self) -> Option<String> {
        match self {
            Self::Text(text) => Some(text),
            Self::Number(number) => Some(number.to_string()),
            _ => None,
        }
    }
}

/// The text of a value, for each RESP type that has one.
pub(crate) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::BulkString(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        Value::VerbatimString { text, .. } => Some(text.clone()),
        _ => None,
    }
}

/// The value of a field in the reply to `INFO`.
pub(crate) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}
