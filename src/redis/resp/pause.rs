//! Asks the server how much is left of a lock's pause: the time for which a new master delays
//! grants. `docs/internals/protocol.md`, section 3, describes the keys that are read.

use std::time::Duration;

use super::answer::Reply;
use super::commands::Commands;
use super::expect::Expect;
use crate::protocol::{Mode, Names};
use crate::redis::reservations::PAUSE_FIELD;

/// What is left of a lock's pause. The server records the pause's end only after it has refused a
/// claim because of the pause. Both times are zero without that record, or if the user may not read
/// it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PauseLeft {
    /// What is left of the ordinary pause, whose length comes from the reservation times of the
    /// members that have tried to reserve the lock at this master.
    pub(crate) own: Duration,
    /// The rest of a longer pause that a member has stored, because it knows of a holder with
    /// longer times. This pause keeps all members out.
    pub(crate) stored: Duration,
    /// The time of the answer, in milliseconds since 1970 by the server's clock.
    pub(crate) now_ms: u64,
}

impl PauseLeft {
    /// How many answers [`Commands::ask_pause`] gets.
    pub(crate) const ANSWERS: usize = 3;

    /// Reads the answers to [`Commands::ask_pause`].
    pub(crate) fn read([time, record, entries]: [Reply; Self::ANSWERS]) -> Self {
        let Some(now) = millis_of(time) else { return Self::default() };
        let left = |text: Option<String>| {
            let end: Option<u64> = text.and_then(|text| text.split(' ').nth(1)?.parse().ok());
            Duration::from_millis(end.unwrap_or(0).saturating_sub(now))
        };
        let is_pause = |(field, _): &(Reply, Reply)| *field == Reply::Text(PAUSE_FIELD.to_owned());
        let field = entries.pairs().into_iter().find(is_pause);
        let stored = left(field.and_then(|(_, value)| value.text()));
        Self { own: left(record.text()), stored, now_ms: now }
    }

    /// The time until all members can have the lock.
    pub(crate) fn longest(self) -> Duration {
        self.own.max(self.stored)
    }
}

/// Reads the reply to `TIME`, as milliseconds since 1970.
pub(crate) fn millis_of(time: Reply) -> Option<u64> {
    let (seconds, micros) = time.pairs().pop()?;
    let number = |reply: Reply| reply.text()?.parse::<u64>().ok();
    number(seconds)?.checked_mul(1_000)?.checked_add(number(micros)? / 1_000)
}

impl Commands {
    /// Sends the questions for a [`PauseLeft`].
    pub(crate) fn ask_pause(&mut self, names: &Names) {
        self.question(&["TIME"]);
        self.question(&["GET", &names.pause_key().to_string()]);
        self.question(&["HGETALL", &names.reservation_key(Mode::Exclusive).to_string()]);
    }

    /// Removes the longer pause that a member has stored on the server. The caller gets the reply.
    /// The separate key with the end of the master's own pause stays: without it, the members would
    /// store the longer pause again.
    pub(crate) fn end_stored_pause(&mut self, names: &Names) {
        self.remove_field(Expect::Question, names, Mode::Exclusive, PAUSE_FIELD, None);
    }
}
