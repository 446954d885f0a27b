//! Times in which the server answers commands with `BUSY`. Its connections and subscriptions stay.

use std::collections::BTreeSet;

use crate::agenda::{MS, Moment};
use crate::faults::Relief;
use crate::world::World;

/// Refusals end after a number of commands, so that the end can fall within a pipeline. If too few
/// commands come, they end after this time.
const LAST_REFUSALS: Moment = 20 * MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    AllButLogin,
    Leaves,
}

#[derive(Default)]
pub struct Refusals {
    pub commands: Option<Refused>,
    /// How many more commands are refused at most.
    pub left: u64,
    /// The number of refused `UNSUBSCRIBE`s.
    pub leaves: u64,
    /// The connections to which a pong or the removal of a note was refused.
    reapable: BTreeSet<usize>,
}

impl Refusals {
    pub fn refuses(&mut self, conn: usize, words: &[&[u8]]) -> bool {
        let is_concerned = match self.commands {
            None => false,
            Some(Refused::AllButLogin) => !matches!(words[0], b"HELLO" | b"AUTH"),
            Some(Refused::Leaves) => words[0] == b"UNSUBSCRIBE",
        };
        if !is_concerned || self.left == 0 {
            return false;
        }
        self.left -= 1;
        match words {
            [b"UNSUBSCRIBE", ..] => self.leaves += 1,
            [b"PUBLISH", _, payload] if is_pong(payload) => _ = self.reapable.insert(conn),
            [b"EXPIRE", _, b"0"] => _ = self.reapable.insert(conn),
            _ => {}
        }
        true
    }
}

fn is_pong(payload: &[u8]) -> bool {
    String::from_utf8_lossy(payload).contains(r#""state":"#)
}

impl World {
    pub fn refuse(&mut self, commands: Refused, span: Moment) -> bool {
        if self.stalled.is_some() || self.down || self.node.refusals.commands.is_some() {
            return false;
        }
        self.trace(|| format!("FAULT  the server refuses {commands:?}, {} ms", span / MS));
        self.judge.refusals(self.now, self.now + span + LAST_REFUSALS);
        self.node.refusals.commands = Some(commands);
        self.node.refusals.left = u64::MAX;
        self.relieve_in(span, Relief::LastRefusals);
        self.relieve_in(span + LAST_REFUSALS, Relief::EndRefusals);
        if commands == Refused::AllButLogin {
            self.stalled = Some(Vec::new());
            self.stalled_since = self.now;
            // After the longest stall, the refusals end among the commands that have piled up.
            let stall = if self.dice.one_in(3) { span } else { self.dice.below(span) };
            self.relieve_in(stall, Relief::AnswerBusy);
        }
        true
    }

    /// Tells whether the server has refused a pong, or the removal of a note, to the session with
    /// this connection for channels. A waiter may then reap it, so it has to give up its holds.
    pub fn has_dropped_pong(&self, conn: usize) -> bool {
        // With RESP2, a session opens its connection for other commands directly after that for
        // channels.
        self.node.refusals.reapable.contains(&(conn + usize::from(self.setup.is_resp2)))
    }
}
