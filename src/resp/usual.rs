//! The replies that are known in advance. If a lock is free, and no other client waits, the server answers each acquire
//! and each release in the same way. It is much faster to compare its bytes than to parse them.

use super::writer::{header, name};
use crate::protocol::Name;

/// The usual replies to a series of commands. If anything else comes, the parser reads it.
#[derive(Debug, Default)]
pub(super) struct Usual {
    pub(super) text: Vec<u8>,
    /// How many commands have a usual reply.
    commands: usize,
    /// What the replies say together.
    outcome: Option<Outcome>,
}

/// What usual replies say.
#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome {
    /// The member is alone. `writers` is 0 for a reader.
    Alone { writers: u64 },
    /// The same, and no reservation excludes it.
    Free { writers: u64 },
    /// The member has left.
    Left,
    /// The server is still a master.
    SameRole,
}

impl Usual {
    /// What the replies say, if each of this number of commands has a usual one.
    pub(super) fn outcome_of(&self, commands: usize) -> Option<Outcome> {
        self.outcome.filter(|_| self.commands == commands)
    }

    pub(super) fn clear(&mut self) {
        self.text.clear();
        (self.commands, self.outcome) = (0, None);
    }

    /// A command has to succeed.
    pub(super) fn ok(&mut self) {
        self.commands += 1;
        self.text.extend_from_slice(b"+OK\r\n");
    }

    /// Nobody receives a message.
    pub(super) fn unheard(&mut self) {
        self.commands += 1;
        self.text.extend_from_slice(b":0\r\n");
    }

    /// A look finds no reservation.
    pub(super) fn unreserved(&mut self) {
        self.unheard();
        self.outcome = match self.outcome {
            Some(Outcome::Alone { writers }) => Some(Outcome::Free { writers }),
            _ => None,
        };
    }

    /// The connection had no subscriptions before.
    pub(super) fn subscribed(&mut self, channels: &[Name<'_>]) {
        self.confirmed("subscribe", channels, |at| at + 1);
    }

    /// The connection has no subscriptions after that.
    pub(super) fn unsubscribed(&mut self, channels: &[Name<'_>]) {
        self.outcome = Some(Outcome::Left);
        self.confirmed("unsubscribe", channels, |at| channels.len() - at - 1);
    }

    /// The server says the same of itself as before.
    pub(super) fn same_role(&mut self, hello: &[u8]) {
        self.commands += 1;
        self.outcome = Some(Outcome::SameRole);
        self.text.extend_from_slice(hello);
    }

    fn confirmed(&mut self, what: &str, channels: &[Name<'_>], count: impl Fn(usize) -> usize) {
        self.commands += 1;
        for (at, channel) in channels.iter().enumerate() {
            header(&mut self.text, b'>', 3);
            name(&mut self.text, what.into());
            name(&mut self.text, *channel);
            header(&mut self.text, b':', count(at));
        }
    }

    /// The channels have these numbers of subscribers: the member is alone.
    pub(super) fn counted(&mut self, counts: &[(Name<'_>, usize)], writers: u64) {
        self.commands += 1;
        self.outcome = Some(Outcome::Alone { writers });
        header(&mut self.text, b'*', counts.len() * 2);
        for (channel, count) in counts {
            name(&mut self.text, *channel);
            header(&mut self.text, b':', *count);
        }
    }
}
