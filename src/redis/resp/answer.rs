//! The content of a reply.

use std::time::Duration;

use redis::Value;

use super::refusal::{Lacks, Reason, Refusal};
use crate::base::error::Error;
use crate::protocol::hold::KeyCheck;
use crate::protocol::{Count, Front, HolderId, Ticket, Verdict};

/// The content of a reply, without its RESP form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// No contender waits for this reply.
    Nothing,
    /// The connection has joined its channels. The server has counted the subscribers right after
    /// the join.
    Joined {
        /// Members of the lock channel. For a reader, without the other readers.
        members: u64,
        /// Members of the lock channel that are not readers.
        writers: u64,
        /// Waiters in the line.
        line: u64,
    },
    /// A ticket of the line. `None` if the server refuses to draw one, or its counter has an
    /// unusable value.
    Ticket(Option<Ticket>),
    /// This number of waiters in the line received ping `number` of an observer.
    InLine(u32, u64),
    /// What a call to the line has found. `None` if the server refuses calls.
    Called(Option<Front>),
    /// The numbers of subscribers of the channels that several waiters have asked for.
    Counts(Vec<u64>),
    /// The number of members of the lock channel.
    Counted(u64),
    /// The number of members of the lock channel, counted for a reader. It includes that reader,
    /// but no other readers.
    CountedWriters(u64),
    /// The number of waiters that are backing off, so that a foreign member can get the lock.
    Turn(u64),
    /// The server has executed ping `number`.
    Pinged(u32, Count),
    /// The server has executed a reader's ping to the writers. `other_readers` is an estimate of
    /// those that wait.
    PingedWriters { number: u32, count: Count, other_readers: u32, has_readers: bool },
    /// The server has refused, with this error, the script that publishes ping `number` and counts
    /// the members in one step.
    ExactRefused(u32, String),
    /// The script has published ping `number`, but its count cannot be trusted: this server's
    /// scripts are not atomic.
    NotAtomic(u32),
    /// The connections, in the format of `CLIENT LIST`, or the server's error.
    Clients(Result<String, String>),
    /// The server cannot list connections by id, as before Redis 6.2.
    NoListById,
    /// A fencing token.
    Token(u64),
    /// What has become of the claim for the reservation with this id.
    Claimed(HolderId, Result<Verdict, Box<Error>>),
    /// A claim has found another holder's reservation. That holder's id announces this time: its
    /// session timeout plus its grace.
    Met(Duration),
    /// The reservation with this id is removed, or the server's error.
    Unreserved(HolderId, Result<(), Refusal>),
    /// Whether the server has stored the period of the hold with this number.
    Period { hold: u64, is_stored: bool },
    /// Whether an entry excludes the member, or why the server cannot tell now.
    KeysChecked(Result<KeyCheck, Box<Error>>),
    /// The lock is free: the connection has joined as the only member, and the key check has found
    /// no entry. `writers` is 1 if the member is a writer, and 0 if it is a reader.
    Free { writers: u64 },
    /// The entries of one mode, or why the server cannot tell now. The list is empty if the server
    /// cannot have them.
    Entries(Result<Vec<ListedEntry>, Box<Error>>),
    /// The user may not ask for the entries.
    EntriesDenied(Lacks),
    /// How many connections were ended, or the server's error.
    Killed(Result<u64, String>),
    /// Whether the note about a silent member is old enough for a reap. `false` if the server has
    /// refused the script.
    Noted { is_old: bool },
    /// The connection has left the lock channel.
    Left,
    /// The server is alive.
    Alive,
    /// Whether each of the channels has subscribers.
    Followed(Vec<bool>),
    /// Whether the lock channel has a member that is no reader.
    HasWriters(bool),
    /// The reply to a command whose sender reads it itself (see `Commands::question`). It can be a
    /// refusal.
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

    /// Reads the hash with a lock's reservations, periods and pause. Each value has three words: an
    /// id of the master's time in office, the expiry in milliseconds, and the holder's description
    /// in the form of a pong. A pause lacks the last one.
    pub(crate) fn entries(self) -> impl Iterator<Item = ListedEntry> {
        self.pairs().into_iter().filter_map(|(_, value)| {
            let text = value.text()?;
            let mut parts = text.splitn(3, ' ').skip(1);
            let expiry_ms = parts.next()?.parse().unwrap_or(0);
            Some(ListedEntry { pong: parts.next().unwrap_or_default().to_owned(), expiry_ms })
        })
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
