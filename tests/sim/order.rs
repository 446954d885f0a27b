//! Checks that a lock's commands reach the server in the order in which the protocol has made them.
//!
//! The explorer proves safety only for that order. One pair of commands shows it on the wire: a
//! member answers a ping as `leaving` only after it has sent its `UNSUBSCRIBE`.

use std::collections::HashMap;

/// A response channel is the lock channel, a hyphen and 32 hex digits.
const RESPONSE_SUFFIX: usize = 33;

#[derive(Default)]
pub struct CommandOrder {
    is_resp2: bool,
    commands: u64,
    /// The number of the command with which each channel got its first subscriber.
    first_joins: HashMap<Vec<u8>, u64>,
    /// The number of the latest `UNSUBSCRIBE`, by connection and channel.
    latest_leaves: HashMap<(usize, Vec<u8>), u64>,
    pub violation: Option<String>,
}

impl CommandOrder {
    pub fn new(is_resp2: bool) -> Self {
        Self { is_resp2, ..Self::default() }
    }

    pub fn check(&mut self, conn: usize, words: &[&[u8]]) {
        self.commands += 1;
        match words {
            [b"SUBSCRIBE", channels @ ..] => {
                for channel in channels {
                    self.first_joins.entry(channel.to_vec()).or_insert(self.commands);
                }
            }
            [b"UNSUBSCRIBE", channels @ ..] => {
                for channel in channels {
                    self.latest_leaves.insert((conn, channel.to_vec()), self.commands);
                }
            }
            [b"PUBLISH", response, pong] if is_leaving(pong) => {
                // With RESP2, a session opens its connection for channels directly before the other
                // one.
                let member = conn - usize::from(self.is_resp2);
                let lock = response[..response.len() - RESPONSE_SUFFIX].to_vec();
                // The member got the ping, so it left after the asker had subscribed for the
                // answers.
                if self.latest_leaves.get(&(member, lock)) < self.first_joins.get(*response) {
                    self.violation =
                        Some(format!("a pong of connection {member} passes its leave"));
                }
            }
            _ => {}
        }
    }
}

fn is_leaving(pong: &[u8]) -> bool {
    str::from_utf8(pong).is_ok_and(|text| text.contains(r#""state":"leaving""#))
}
