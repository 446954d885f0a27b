//! Runs Lua scripts, and describes their errors.

use redis::ServerError;

use super::answer::{Asked, Expect};
use super::commands::{Commands, words};
use super::writer::{self, Word};
use super::{refusal, rule};
use crate::base::error::{Error, Status};
use crate::base::lua::Script;

/// The errors of a server that refuses only for now. Redis 6 has them in the middle of its message.
const PASSING: [&str; 9] = [
    "OOM",
    "NOREPLICAS",
    "MISCONF",
    "READONLY",
    "LOADING",
    "BUSY",
    "MASTERDOWN",
    "CLUSTERDOWN",
    "TRYAGAIN",
];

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

/// Whether this reply to `EVALSHA` refuses the command itself. Not all servers name the command.
pub(crate) fn forbids_hashes(error: &ServerError) -> bool {
    let words = refusal::details(error);
    refusal::says(&words.to_ascii_lowercase(), "evalsha")
        || refusal::is_unknown(words)
        || error.code() == "NOPERM" && !rule::is_about_names(words)
}

/// Whether `min-replicas-to-write` has stopped a script.
pub(crate) fn lacks_replicas(error: &ServerError) -> bool {
    refusal::says(&refusal::shown(error), "NOREPLICAS")
}

/// Describes the error of a script with named errors. `what` is its purpose, and `keys` are the ACL patterns for its keys.
pub(crate) fn failure(what: &str, error: &ServerError, keys: &str, in_cluster: bool) -> Error {
    let shown = refusal::shown(error);
    let (reply, command) = refusal::split_command(&shown);
    let is_denied = ["NOPERM", "user executing the script", "ACL failure"];
    if !is_denied.iter().any(|words| reply.contains(words)) {
        let is_passing =
            PASSING.iter().any(|code| reply.contains(code)) || reply.contains("cluster is down");
        let (status, place) = match command {
            // The slot is being moved. The next attempt asks the cluster anew.
            _ if in_cluster && reply.contains("non local key") => {
                (Status::Disconnected, String::new())
            }
            "" => (refusal::status_of(error.code(), refusal::details(error)), String::new()),
            _ if is_passing => (Status::Server, String::new()),
            _ => (Status::Unsupported, format!(" (at {} in a script)", command.to_uppercase())),
        };
        return Error::new(status, format!("the server refuses {what}: {reply}{place}"));
    }
    let missing = match command {
        _ if rule::is_about_names(reply) => keys.to_owned(),
        "" => rule::SCRIPT.to_owned(),
        command => format!("+{command}"),
    };
    Error::new(
        Status::Denied,
        format!("the server refuses {what}: {reply} (missing rule: {missing})"),
    )
}
