//! Runs Lua scripts.

use super::commands::{Asked, Commands, words};
use super::expect::Expect;
use super::writer::{self, Word};
use crate::base::lua::Script;

impl Commands {
    /// Runs a script by its text. Unlike a hash, the text never has to be sent again, so the script runs before all later
    /// commands.
    pub(crate) fn eval(
        &mut self,
        expect: Expect,
        script: &'static Script,
        keys: &[Word<'_>],
        arguments: &[Word<'_>],
    ) {
        let head = words!["EVAL", self.in_topology(script).text, keys.len() as u64];
        self.push(expect, &[head, keys, arguments].concat());
    }

    /// Runs a script by its hash. If the server refuses the hash, the text is sent, and the script runs only after later
    /// commands.
    pub(super) fn evalsha(
        &mut self,
        expect: Expect,
        script: &'static Script,
        keys: &[Word<'_>],
        arguments: &[Word<'_>],
    ) {
        let (script, index) = (self.in_topology(script), self.asked.len());
        let head = words!["EVALSHA", script.hash(), keys.len() as u64];
        self.push(expect, &[head, keys, arguments].concat());
        self.asked[index].hashed = Some(script);
    }

    /// Turns the command with this index from `EVALSHA` into `EVAL`.
    pub(crate) fn send_text(&mut self, index: usize) {
        let Some(script) = self.asked[index].hashed.take() else { return };
        let [old, new] = [["EVALSHA", script.hash()], ["EVAL", script.text]].map(|words| {
            let mut bytes = Vec::new();
            words.iter().for_each(|word| writer::bulk(&mut bytes, word.as_bytes()));
            bytes
        });
        let start = self.start_of(index);
        let name = start + self.bytes[start..].iter().take_while(|byte| **byte != b'$').count();
        for asked in &mut self.asked[index..] {
            asked.end = asked.end + new.len() - old.len();
        }
        self.bytes.splice(name..name + old.len(), new);
    }

    /// Copies the command with this index.
    pub(crate) fn only(&self, index: usize) -> Self {
        let mut copy = Self::default();
        copy.bytes.extend(&self.bytes[self.start_of(index)..self.asked[index].end]);
        copy.asked.push(Asked { end: copy.bytes.len(), ..self.asked[index] });
        copy
    }

    fn start_of(&self, index: usize) -> usize {
        self.asked[..index].last().map_or(0, |before| before.end)
    }
}
