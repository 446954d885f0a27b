//! The replies that are known in advance. If a lock is free, and no other client waits, the server
//! answers each acquire and each release in the same way. It is much faster to compare its bytes
//! than to parse them.

use super::channel_list::ChannelList;
use super::writer::{header, name};
use crate::protocol::Name;

/// In the expected bytes, a placeholder for any number. No channel name contains this byte.
const ANY: u8 = 0;

/// The usual replies to a series of commands: those for a free lock. If anything else comes, the
/// parser reads it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpectedReplies {
    pub(crate) text: Vec<u8>,
    /// For how many commands `text` has the reply that they get if the lock is free.
    commands: usize,
    /// What the client may conclude if all replies are the expected ones, for example that the
    /// member is alone.
    outcome: Option<ExpectedOutcome>,
}

/// What it means if a series of commands gets exactly the expected replies.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ExpectedOutcome {
    /// The member that has joined is the only one on the lock channel. `writers` is 1 if it is a
    /// writer, and 0 if it is a reader.
    Alone { writers: u64 },
    /// The member is alone, and no entry excludes it.
    Free { writers: u64 },
    /// The member has left.
    Left,
    /// The server is still a master.
    SameRole,
    /// None of so many channels has a subscriber.
    Unfollowed(usize),
}

impl ExpectedReplies {
    /// What the expected replies mean, for a series of `commands` commands. `None` if one of them
    /// has no expected reply, in which case all replies have to be parsed.
    pub(crate) fn outcome_of(&self, commands: usize) -> Option<ExpectedOutcome> {
        if self.commands == commands { self.outcome } else { None }
    }

    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.commands = 0;
        self.outcome = None;
    }

    /// Expects `+OK`.
    pub(crate) fn ok(&mut self) {
        self.commands += 1;
        self.text.extend_from_slice(b"+OK\r\n");
    }

    /// Expects the number 0, as from a `PUBLISH` that nobody receives.
    pub(super) fn unheard(&mut self) {
        self.commands += 1;
        self.text.extend_from_slice(b":0\r\n");
    }

    /// Expects the reply 0 to a key check, which means that no entry keeps the lock. After a join
    /// that is expected to find the member alone, the replies together mean that the lock is free.
    /// After anything else they get no meaning here, and go to the parser.
    pub(super) fn unreserved(&mut self) {
        self.unheard();
        self.outcome = match self.outcome {
            Some(ExpectedOutcome::Alone { writers }) => Some(ExpectedOutcome::Free { writers }),
            _ => None,
        };
    }

    pub(crate) fn subscribed(&mut self, channels: &[Name<'_>]) {
        self.confirmed(b">3\r\n$9\r\nsubscribe\r\n", channels);
    }

    pub(crate) fn unsubscribed(&mut self, channels: &[Name<'_>]) {
        self.outcome = Some(ExpectedOutcome::Left);
        self.confirmed(b">3\r\n$11\r\nunsubscribe\r\n", channels);
    }

    /// Expects the reply `hello`, which the server has given to `HELLO` before.
    pub(crate) fn same_role(&mut self, hello: &[u8]) {
        self.commands += 1;
        self.outcome = Some(ExpectedOutcome::SameRole);
        self.text.extend_from_slice(hello);
    }

    fn confirmed(&mut self, push: &[u8], channels: &[Name<'_>]) {
        self.commands += 1;
        for channel in channels {
            self.text.extend_from_slice(push);
            name(&mut self.text, *channel);
            // A confirmation ends with the number of all subscriptions of the connection, which is
            // not known here.
            self.text.extend_from_slice(&[b':', ANY, b'\r', b'\n']);
        }
    }

    /// Expects these numbers of subscribers, which show that the member is alone.
    pub(crate) fn counted(&mut self, counts: &[(Name<'_>, usize)], writers: u64) {
        self.outcome = Some(ExpectedOutcome::Alone { writers });
        self.commands += 1;
        header(&mut self.text, b'*', counts.len() * 2);
        for &(channel, count) in counts {
            name(&mut self.text, channel);
            header(&mut self.text, b':', count);
        }
    }

    /// Expects that none of the channels has a subscriber. Replies are compared as bytes, so the
    /// unread rest of a pub/sub message must never look like one. Other replies contain a random id
    /// for that. This reply needs no id, because it has line breaks, which none of the library's
    /// messages contains.
    pub(super) fn unfollowed(&mut self, channels: &ChannelList) {
        const ZERO: &[u8] = b":0\r\n";
        self.outcome = Some(ExpectedOutcome::Unfollowed(channels.len()));
        self.commands += 1;
        header(&mut self.text, b'*', channels.len() * 2);
        self.text.reserve(channels.bytes().len() + channels.len() * ZERO.len());
        for channel in channels.iter() {
            self.text.extend_from_slice(channel);
            self.text.extend_from_slice(ZERO);
        }
    }
}

/// How the received bytes compare with the expected replies.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Match {
    /// The bytes begin with all the expected replies, which have this length.
    All(usize),
    /// The bytes differ.
    Other,
    /// The bytes match so far, but the rest has not arrived.
    TooFew,
}

pub(crate) fn compare(mut expected: &[u8], received: &[u8]) -> Match {
    let mut rest = received;
    loop {
        let same = common_length(expected, rest);
        rest = &rest[same..];
        expected = match &expected[same..] {
            [] => return Match::All(received.len() - rest.len()),
            _ if rest.is_empty() => return Match::TooFew,
            [ANY, after @ ..] => after,
            _ => return Match::Other,
        };
        rest = &rest[rest.iter().take(20).take_while(|byte| byte.is_ascii_digit()).count()..];
    }
}

/// The length of the common beginning of two texts.
fn common_length(one: &[u8], other: &[u8]) -> usize {
    // The reply to a semaphore's count has many kilobytes, which `memcmp` compares several times
    // faster than the loop below.
    let shorter = one.len().min(other.len());
    if one[..shorter] == other[..shorter] {
        return shorter;
    }
    let mut same = 0;
    for (one, other) in one.as_chunks().0.iter().zip(other.as_chunks().0) {
        let difference = u128::from_le_bytes(*one) ^ u128::from_le_bytes(*other);
        if difference != 0 {
            return same + difference.trailing_zeros() as usize / 8;
        }
        same += size_of::<u128>();
    }
    same + one[same..].iter().zip(&other[same..]).take_while(|(one, other)| one == other).count()
}

#[test]
fn only_the_number_of_subscriptions_may_differ() {
    let mut expected = ExpectedReplies::default();
    expected.subscribed(&["a".into()]);
    expected.unheard();
    let replies = b">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:417\r\n:0\r\n+OK";
    let length = replies.len() - 3;
    assert_eq!(compare(&expected.text, replies), Match::All(length));
    assert!((0..length).all(|cut| compare(&expected.text, &replies[..cut]) == Match::TooFew));
    let heard = [&replies[..length - 3], b"1\r\n"].concat();
    assert_eq!(compare(&expected.text, &heard), Match::Other);
    for at in 0..length {
        let mut garbled = *replies;
        garbled[at] = b'?';
        assert_eq!(compare(&expected.text, &garbled), Match::Other, "{at}");
    }
}
