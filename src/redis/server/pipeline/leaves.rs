//! The `UNSUBSCRIBE` commands ("leaves") that have no reply yet. Their channels are kept for two
//! reasons: to tell a confirmation from the message by which a cluster node ends a subscription by
//! itself, and to repeat a leave that the server refuses on a shared connection.

use std::collections::VecDeque;

use redis::Value;

use crate::protocol::Party;
use crate::redis::resp::{Commands, Expect, Owner, Reason, Refusal, text_of, writer};

#[derive(Default)]
pub(super) struct Leaves {
    /// The commands as they were sent, the oldest first.
    sent: VecDeque<Box<[u8]>>,
    oldest: LeaveProgress,
}

/// What the server has said so far to the oldest leave. In a cluster a leave has two replies,
/// because a `PING` follows it.
#[derive(Default)]
enum LeaveProgress {
    #[default]
    Unanswered,
    Left,
    Refused(Refusal),
}

/// What a reply means for a leave on a shared connection.
pub(super) enum LeaveReply {
    /// The reply is no refusal, or a refusal that repeating the leave would not mend.
    Other,
    /// The server has refused the `UNSUBSCRIBE`. In a cluster a `PING` follows that command, and
    /// its reply is still to come.
    Incomplete,
    Refused {
        channels: Vec<String>,
        refusal: Refusal,
    },
}

impl Leaves {
    pub(super) fn note_sent(&mut self, commands: &Commands) {
        let mut from = 0;
        for asked in &commands.asked {
            if asked.expect.is_leave() {
                self.sent.push_back(commands.bytes[from..asked.end].into());
            }
            from = asked.end;
        }
    }

    /// Notes that a command has all its replies.
    pub(super) fn note_answered(&mut self, expect: Expect) {
        if expect.is_leave() {
            self.sent.pop_front();
            self.oldest = LeaveProgress::Unanswered;
        }
    }

    /// Notes that the oldest unanswered `SUNSUBSCRIBE` has reached its goal: the cluster node no
    /// longer has any of the subscriptions that it names.
    pub(super) fn note_left(&mut self) {
        if let LeaveProgress::Unanswered = self.oldest {
            self.oldest = LeaveProgress::Left;
        }
    }

    /// Whether the oldest `UNSUBSCRIBE` that still awaits its reply names this channel.
    pub(super) fn has(&self, channel: &[u8]) -> bool {
        let mut word = Vec::with_capacity(channel.len() + 16);
        writer::bulk(&mut word, channel);
        self.sent.front().is_some_and(|command| memchr::memmem::find(command, &word).is_some())
    }

    /// Whether the node has confirmed the oldest `SUNSUBSCRIBE`, so that only its `PING` is
    /// unanswered.
    pub(super) fn has_left(&self) -> bool {
        matches!(self.oldest, LeaveProgress::Left)
    }

    /// Reads a reply to the oldest leave, which is that of `owner`.
    pub(super) fn read(
        &mut self,
        expect: Expect,
        refusal: Option<&Refusal>,
        owner: &Owner,
    ) -> LeaveReply {
        let refusal = match (&self.oldest, refusal) {
            (LeaveProgress::Refused(refusal), _) => refusal.clone(),
            (LeaveProgress::Unanswered, Some(refusal)) if is_repeated(refusal, owner) => {
                if let Expect::AfterLeave { .. } = expect {
                    self.oldest = LeaveProgress::Refused(refusal.clone());
                    return LeaveReply::Incomplete;
                }
                refusal.clone()
            }
            _ => return LeaveReply::Other,
        };
        match self.sent.front().map(|command| redis::parse_redis_value(command)) {
            Some(Ok(Value::Array(words))) => LeaveReply::Refused {
                channels: words.iter().skip(1).filter_map(text_of).collect(),
                refusal,
            },
            _ => LeaveReply::Other,
        }
    }
}

/// Whether a leave can succeed soon. Any server refuses one during a long script, and some do while
/// they move its slot.
pub(super) fn is_brief(refusal: &Refusal) -> bool {
    matches!(refusal.reason, Reason::Busy | Reason::Ask | Reason::TryAgain)
}

/// Whether a refused leave is repeated, in place of ending the connection. A scout's subscriptions
/// keep nobody from a lock, so they must never cost a hold.
fn is_repeated(refusal: &Refusal, owner: &Owner) -> bool {
    // A node without the slot has ended the subscriptions by itself.
    let has_ended = matches!(refusal.reason, Reason::Moved | Reason::SlotUnserved);
    is_brief(refusal) || owner.party == Party::Scouts && !has_ended
}
