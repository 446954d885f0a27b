//! What a connection has learned about looking for reservations and periods.

use std::time::{Duration, Instant};

use redis::Value;

use crate::base::error::Error;
use crate::protocol::hold::KeyCheck;
use crate::protocol::{Mode, Names};
use crate::redis::resp::{Answer, Commands, Expect, LookPart, refusal, rule};

/// How long a connection does not look after the server has forbidden the command.
const BLIND_FOR: Duration = Duration::from_secs(60);

/// How a connection looks.
#[derive(Debug, Default)]
pub(crate) struct KeyCheckSupport {
    blind_until: Option<Instant>,
    /// Whether each key needs its own command. At a URL for one node of a cluster, the keys of a lock are in different slots.
    is_split: bool,
    /// The answer to the first of these commands.
    first: Option<Result<KeyCheck, Box<Error>>>,
}

impl KeyCheckSupport {
    /// Whether a look is worth sending.
    pub(crate) fn is_allowed(&self, now: Instant) -> bool {
        self.blind_until.is_none_or(|until| until <= now)
    }

    /// Adds a look for a member that wants this mode.
    pub(crate) fn ask(&self, commands: &mut Commands, names: &Names, wants: Mode) {
        commands.look(names, wants, self.is_split);
    }

    /// Turns the answer to a command into that to its look. All other answers pass.
    pub(super) fn read(
        &mut self,
        expect: Expect,
        reply: &Value,
        answer: Answer,
        now: Instant,
    ) -> Answer {
        let (part, look) = match (expect, answer) {
            (Expect::Looked(part), Answer::Looked(look)) => (part, look),
            (_, answer) => return answer,
        };
        if let (Value::ServerError(error), Ok(KeyCheck::Forbidden)) = (reply, &look) {
            if error.code() == "CROSSSLOT" {
                self.is_split = true;
                return Answer::Looked(Ok(KeyCheck::Void));
            }
            let answer = refusal::shown(error);
            log::debug!(answer = answer.as_str(); "this client cannot see reservations");
            // Other locks of the connection may have other rights.
            if !rule::is_about_names(&answer) && error.code() != "MOVED" {
                self.blind_until = Some(now + BLIND_FOR);
            }
        }
        let weight = |look: &Result<KeyCheck, _>| match look {
            Ok(KeyCheck::Taken) => 3,
            Err(_) => 2,
            Ok(look) => u8::from(*look != KeyCheck::Clear),
        };
        let look = self.first.take().filter(|first| weight(first) > weight(&look)).unwrap_or(look);
        if part != LookPart::First {
            return Answer::Looked(look);
        }
        self.first = Some(look);
        Answer::Nothing
    }
}
