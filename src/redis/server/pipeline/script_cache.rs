//! Decides whether a script travels by its hash or by its text.

use crate::base::lua::Script;
use crate::redis::resp::{Commands, Expect, Reason, Refusal};

/// What a connection knows of its server's script cache.
#[derive(Default)]
pub(super) struct ScriptCache {
    /// The hashes of the scripts whose text this connection has sent, without those for which the
    /// server has since said `NOSCRIPT`.
    loaded: Vec<&'static str>,
    /// Whether the server refuses `EVALSHA`. The ACL rules that early releases documented allow
    /// only `EVAL`.
    is_forbidden: bool,
}

/// An `EVALSHA` whose reply has not come yet.
pub(super) struct SentHash {
    /// The position of the `EVALSHA` in its batch of commands, counted from the end. When this many
    /// of the batch's replies are still missing, the next one is the reply to the `EVALSHA`.
    pub(super) left: usize,
    script: &'static Script,
    /// A copy of the command, to repeat it with the script's text. `None` for a claim: its hold
    /// sends the whole claim again, including the `INFO` that has to follow the script.
    pub(super) copy: Option<Commands>,
}

impl SentHash {
    pub(super) fn all_in(commands: &Commands) -> Vec<Self> {
        let hashes = commands.asked.iter().enumerate().filter_map(|(index, asked)| {
            let (script, is_claim) =
                (asked.hashed?, matches!(asked.expect, Expect::Claimed { .. }));
            let copy = (!is_claim).then(|| commands.only(index));
            Some(Self { left: commands.asked.len() - index, script, copy })
        });
        hashes.collect()
    }
}

impl ScriptCache {
    /// Turns `EVALSHA` into `EVAL` for each script that this connection has not sent yet, or for
    /// all if the server forbids `EVALSHA`.
    pub(super) fn prepare(&mut self, commands: &mut Commands) {
        for index in 0..commands.asked.len() {
            let Some(script) = commands.asked[index].hashed else { continue };
            let is_new = !self.loaded.contains(&script.hash());
            if is_new {
                self.loaded.push(script.hash());
            }
            if is_new || self.is_forbidden {
                commands.send_text(index);
            }
        }
    }

    /// Learns from the refusal of an `EVALSHA`. Returns whether the script has not run because the
    /// server needs its text.
    pub(super) fn needs_text(&mut self, sent: &SentHash, refusal: &Refusal) -> bool {
        if refusal.reason == Reason::UnknownScript {
            self.loaded.retain(|hash| *hash != sent.script.hash());
            return true;
        }
        let is_forbidden = refusal.forbids_hashes();
        self.is_forbidden |= is_forbidden;
        is_forbidden
    }
}
