//! What a member that leaves an entry behind may still tell the others.

use super::HoldMachine;
use crate::protocol::Uptime;
use crate::protocol::contender::Output;

/// How much of a contender's output is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disclosure {
    /// All of it.
    Full,
    /// The member leaves, and its `left` event has no id.
    WithoutId,
    /// Nothing: the ping gets no pong.
    Nothing,
}

impl HoldMachine {
    /// Decides how much of the contender's output is sent, given that the member may have to be
    /// [silent](Self::is_silent).
    ///
    /// If the server has refused the member's leave, it is still subscribed and has to answer, or
    /// the ping's sender would reap the connection. That is safe, because such a sender's key check
    /// comes after the entry was stored.
    pub fn disclosure(&self, output: &Output, is_leave_refused: bool, now: Uptime) -> Disclosure {
        let if_silent = match output {
            Output::Pong { .. } => Disclosure::Nothing,
            Output::Leave { known: true, .. } => Disclosure::WithoutId,
            _ => return Disclosure::Full,
        };
        if self.is_silent(now) && !is_leave_refused { if_silent } else { Disclosure::Full }
    }
}
