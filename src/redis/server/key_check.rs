//! What a connection has learned about looking for reservations and periods.

use std::time::{Duration, Instant};

use crate::base::error::Error;
use crate::protocol::hold::KeyCheck;
use crate::protocol::{Mode, Names};
use crate::redis::resp::{Answer, Commands, Expect, KeyCheckPart, Lacks, Reason, Refusal};

/// How long a connection does not check keys after the server has forbidden the command.
const BLIND_FOR: Duration = Duration::from_secs(60);

/// How a connection checks the keys.
#[derive(Debug, Default)]
pub(crate) struct KeyCheckSupport {
    blind_until: Option<Instant>,
    /// Whether each key needs its own command. At a URL for one node of a cluster, the keys of a
    /// lock are in different slots.
    is_split: bool,
    /// If each of the two keys is checked by its own command: the answer about the first key. It is
    /// kept until the second answer comes, so that both can be reported as one.
    first: Option<Result<KeyCheck, Box<Error>>>,
}

impl KeyCheckSupport {
    /// Whether a key check is worth sending. It is not for a while after the server has forbidden
    /// one.
    pub(crate) fn is_allowed(&self, now: Instant) -> bool {
        self.blind_until.is_none_or(|until| until <= now)
    }

    /// Adds a key check for a member that wants this mode.
    pub(crate) fn ask(&self, commands: &mut Commands, names: &Names, wants: Mode) {
        commands.check_keys(names, wants, self.is_split);
    }

    /// Combines the answers to the commands of a key check into one, and learns from refusals.
    /// Other answers are returned unchanged.
    pub(super) fn read(
        &mut self,
        expect: Expect,
        refusal: Option<&Refusal>,
        answer: Answer,
        now: Instant,
    ) -> Answer {
        let (part, check) = match (expect, answer) {
            (Expect::KeysChecked(part), Answer::KeysChecked(check)) => (part, check),
            (_, answer) => return answer,
        };
        if let (Some(refusal), Ok(KeyCheck::Forbidden)) = (refusal, &check) {
            if refusal.reason == Reason::CrossSlot {
                self.is_split = true;
                return Answer::KeysChecked(Ok(KeyCheck::Void));
            }
            let answer = refusal.to_string();
            log::debug!(answer = answer.as_str(); "this client cannot see reservations");
            // Stop checking for a while, unless the refusal is only about this lock's keys. The
            // keys of other locks on the connection may still be readable.
            let is_about_keys = matches!(
                refusal.reason,
                Reason::Forbidden(Lacks::Name | Lacks::Database) | Reason::Moved
            );
            if !is_about_keys {
                self.blind_until = Some(now + BLIND_FOR);
            }
        }
        let weight = |check: &Result<KeyCheck, _>| match check {
            Ok(KeyCheck::Taken) => 3,
            Err(_) => 2,
            Ok(check) => u8::from(*check != KeyCheck::Clear),
        };
        let check =
            self.first.take().filter(|first| weight(first) > weight(&check)).unwrap_or(check);
        if part != KeyCheckPart::First {
            return Answer::KeysChecked(check);
        }
        self.first = Some(check);
        Answer::Nothing
    }
}
