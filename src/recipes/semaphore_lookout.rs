//! What a waiter at the gate of a semaphore with reservations learns of the slots: the times of their holders, and a pause.

use std::time::{Duration, Instant};

use crate::acquire::{Part, Question};
use crate::base::error::Error;

/// The time between two questions of the first waiters.
const EVERY: Duration = Duration::from_secs(1);
/// It grows by that for so many waiters ahead. So a long queue costs the server little more than a short one.
const WAITERS: usize = 4;

/// The questions of one wait at the gate.
#[derive(Default)]
pub(super) struct Lookout {
    open: Option<Question<Duration>>,
    asked: Option<Instant>,
    /// When the latest question was sent that has an answer, and the end of the pause by that answer.
    answered: Option<(Instant, Instant)>,
}

impl Lookout {
    /// Reads an answer, and asks again when that is due.
    pub(super) fn attend(&mut self, gate: &Part) {
        if let Some((asked, pause)) = self.asked.zip(self.open.as_ref().and_then(Question::take)) {
            (self.open, self.answered) = (None, Some((asked, Instant::now() + pause)));
            self.pause(gate);
        }
        let gap =
            EVERY.saturating_mul(u32::try_from(gate.ahead() / WAITERS + 1).unwrap_or(u32::MAX));
        if gate.is_connected() && self.asked.is_none_or(|asked| gate.is_due(asked + gap)) {
            self.ask(gate);
            gate.is_due(Instant::now() + gap);
        }
    }

    /// Asks now.
    pub(super) fn ask(&mut self, gate: &Part) {
        (self.asked, self.open) = (Some(Instant::now()), Some(gate.meet_holders()));
    }

    /// Whether a question from this time or later has its answer.
    pub(super) fn knows_since(&self, time: Instant) -> bool {
        self.answered.is_some_and(|(asked, _)| time <= asked)
    }

    /// The error for the pause, while there is one.
    pub(super) fn pause(&self, gate: &Part) -> Option<Error> {
        let (_, end) = self.answered.filter(|(_, end)| Instant::now() < *end)?;
        Some(gate.report_pause(end))
    }
}
