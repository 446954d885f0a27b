//! Reads the entries of a semaphore's holders for a waiter. The waiter is not on the holders' lock
//! channels, so it cannot ping them.

use std::time::Duration;

use super::answer::Reply;
use super::commands::Commands;
use super::pause::PauseLeft;
use crate::protocol::{HolderId, Mode, Names, announced_in};
use crate::redis::reservations::PERIOD_FIELD;

/// What the stored entries say about the holders of a semaphore.
#[derive(Debug, Default)]
pub struct Holders {
    /// The longest session timeout plus grace that a holder announces in its id.
    pub(crate) longest: Option<Duration>,
    /// How many permits are certainly held.
    pub(crate) held: usize,
    /// For how long the semaphore still pauses at a new master.
    pub(crate) pause: Duration,
}

impl Commands {
    /// Sends the questions for the [`Holders`] of the semaphore with this gate and these slots.
    pub(crate) fn ask_holders(&mut self, gate: &Names, slots: &[Names]) {
        // The server records a new master's pause separately for each lock, so read it for two
        // parts of the semaphore. One is the size lock. But a waiter with another number of permits
        // records the pause at another size lock. So also read it for the first slot, which is the
        // same for any number of permits.
        for paused in [gate.size(), slots.first()] {
            self.ask_pause(paused.unwrap_or(gate));
        }
        for slot in slots {
            self.question(&["HGETALL", &slot.reservation_key(Mode::Exclusive).to_string()]);
        }
    }
}

impl Holders {
    pub(crate) fn read(mut answers: Vec<Reply>) -> Self {
        let slots = answers.split_off(answers.len().min(2 * PauseLeft::ANSWERS));
        // During a pause, count only the entries that were written at the present master, whose id
        // begins the pause's record. Entries from an earlier master may belong to holders that have
        // released since.
        let record = answers.get(1).cloned().and_then(Reply::text).unwrap_or_default();
        let term = record.split(' ').next().unwrap_or_default();
        let pauses = answers.as_chunks().0.iter().map(|it| PauseLeft::read(it.clone()).longest());
        let mut holders = Self { pause: pauses.max().unwrap_or_default(), ..Self::default() };
        for entries in slots {
            let mut is_held = false;
            for (field, entry) in entries.pairs().into_iter().filter_map(texts) {
                let id = HolderId::parse(&field);
                holders.longest = holders.longest.max(id.and_then(|id| announced_in(id.0)));
                is_held |= field == PERIOD_FIELD || id.is_some() && entry.starts_with(term);
            }
            holders.held += usize::from(is_held);
        }
        holders
    }
}

fn texts((field, entry): (Reply, Reply)) -> Option<(String, String)> {
    field.text().zip(entry.text())
}
