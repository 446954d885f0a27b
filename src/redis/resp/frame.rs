//! What a server sends: replies and messages.

use std::sync::Arc;

use redis::Value;

use super::answer::Answer;
use super::commands::TEST_MESSAGE;
use super::expect::CommandPurpose;
use super::expected_replies::ExpectedOutcome;
use crate::base::error::Error;
use crate::protocol::{Names, Party};

/// The longest payload that is read, in bytes. Real ones have a few hundred. Parsed JSON can take
/// 100 times its size.
const MAX_PAYLOAD: usize = 64 * 1024;

/// One thing that the server sent.
#[derive(Debug)]
pub(crate) enum Frame {
    /// Many bytes have come without completing another frame. The caller may attend to its
    /// deadlines, and then has to read on.
    Unfinished,
    /// The content of a reply.
    Answer(Answer),
    /// The member counts that one command has made for several waiters.
    Counted(Vec<(Owner, Answer)>),
    /// The server has refused to count for these waiters of a shared connection.
    NotCounted(Vec<Owner>, Error),
    /// A message on a channel.
    Message {
        channel: Vec<u8>,
        /// Empty in place of a payload that is longer than [`MAX_PAYLOAD`].
        payload: Vec<u8>,
    },
    /// The server ended a subscription.
    Unsubscribed { channel: Vec<u8> },
    /// A node of a cluster refused a command on a shared connection, because it is not the master
    /// of the slot, or cannot serve the slot now.
    SlotRefused {
        /// Who sent the command. `None` if it was the connection itself.
        owner: Option<Owner>,
        /// Whether the refusal is only about this slot, and not about the whole node.
        slot_alone: bool,
        /// The refusal, as an error for the user.
        why: Error,
    },
    /// The server refused a command of one lock on a shared connection.
    Refused {
        /// Who sent the command.
        owner: Owner,
        /// What the command was for.
        purpose: CommandPurpose,
        why: Error,
    },
    /// The server has refused an `UNSUBSCRIBE` of a shared connection for now, so the subscriptions
    /// remain.
    LeaveRefused(Box<RefusedLeave>),
}

/// An `UNSUBSCRIBE` that has to be repeated.
#[derive(Debug)]
pub(crate) struct RefusedLeave {
    pub(crate) owner: Owner,
    pub(crate) channels: Vec<String>,
    /// Whether the owner waits for [`Answer::Left`].
    pub(crate) is_awaited: bool,
    /// `false` if the refusal may last. Only a scout's leave is repeated then.
    pub(crate) is_brief: bool,
    pub(crate) why: Error,
}

/// Identifies who sent a batch of commands on a connection that several locks share.
#[derive(Clone, Debug)]
pub(crate) struct Owner {
    pub(crate) names: Arc<Names>,
    pub(crate) party: Party,
    pub(crate) sender: Sender,
}

impl Owner {
    /// For commands about a lock whose replies no membership needs.
    pub(crate) fn of_lock(names: Arc<Names>) -> Self {
        Self { names, party: Party::Members, sender: Sender::Unnumbered }
    }
}

/// Who gets the replies. No two senders of one kind on a connection have the same number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    /// The connection reads the replies itself, or has only one user.
    Unnumbered,
    Membership(u64),
    /// The repetition of a leave that the server has refused.
    Leftovers,
    Inquiry(u64),
}

impl Frame {
    /// The frame for replies that were exactly as expected, and so were not parsed.
    pub(crate) fn of_expected(outcome: ExpectedOutcome) -> Self {
        Self::Answer(match outcome {
            ExpectedOutcome::Alone { writers } => Answer::Joined { members: 1, writers, line: 0 },
            ExpectedOutcome::Free { writers } => Answer::Free { writers },
            ExpectedOutcome::Left => Answer::Left,
            ExpectedOutcome::SameRole => Answer::Nothing,
            ExpectedOutcome::Unfollowed(channels) => Answer::Followed(vec![false; channels]),
        })
    }

    /// Reads a message: its channel and its payload. `None` if it is malformed, or concerns no
    /// lock.
    pub(crate) fn of_message(data: impl IntoIterator<Item = Value>) -> Option<Self> {
        let mut data = data.into_iter();
        match (data.next(), data.next()) {
            (_, Some(Value::BulkString(payload))) if payload == TEST_MESSAGE => None,
            (Some(Value::BulkString(channel)), Some(Value::BulkString(payload))) => {
                // Drop only the payload, not the message. The message may be a pong, and without it
                // its sender would look silent and be reaped. An empty pong is safe, because the
                // sender of an unreadable pong is taken for a holder.
                let payload = if payload.len() > MAX_PAYLOAD { Vec::new() } else { payload };
                Some(Self::Message { channel, payload })
            }
            _ => None,
        }
    }
}
