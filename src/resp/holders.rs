//! What a waiter for a semaphore with reservations asks about its holders. It is no member of their locks.

use std::time::Duration;

use super::answer::Said;
use super::commands::Commands;
use super::pause::PauseLeft;
use crate::protocol::{HolderId, Mode, Names, announced_in};

/// The answers.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// The longest time that a holder announces.
    pub(crate) longest: Option<Duration>,
    /// How many permits are certainly held.
    pub(crate) held: usize,
    /// For how long the semaphore still pauses at a new master.
    pub(crate) pause: Duration,
}

impl Holders {
    pub(crate) const ANSWERS: usize = PauseLeft::ANSWERS + 1;

    /// The questions for a part of a semaphore.
    pub(crate) fn questions(names: &Names) -> Commands {
        let (mut commands, size) = (Commands::of(names), names.size().unwrap_or(names));
        commands.ask_pause(size);
        commands.question(&["HGETALL", &size.reservation_key(Mode::Shared).to_string()]);
        commands
    }

    pub(crate) fn read(mut answers: Vec<Said>) -> Self {
        let entries = answers.pop().map(Said::pairs).unwrap_or_default();
        // In a pause, entries of earlier terms may be of holders that have released.
        let record = answers.get(1).cloned().and_then(Said::text).unwrap_or_default();
        let term = record.split(' ').next().unwrap_or_default();
        let read = |(id, entry): (Said, Said)| Some((HolderId::parse(&id.text()?)?, entry.text()?));
        let holders: Vec<_> = entries.into_iter().filter_map(read).collect();
        Self {
            longest: holders.iter().filter_map(|(id, _)| announced_in(id.0)).max(),
            held: holders.iter().filter(|(_, entry)| entry.starts_with(term)).count(),
            pause: answers.try_into().map(PauseLeft::read).unwrap_or_default().longest(),
        }
    }
}
