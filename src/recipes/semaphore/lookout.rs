//! What a waiter at the gate of a semaphore with reservations learns of the slots: the times of their holders, and a pause.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::acquire::{Part, Question};
use crate::base::error::Error;
use crate::protocol::Names;

/// The time between two questions of the first waiters.
const EVERY: Duration = Duration::from_secs(1);
/// It grows by that for so many waiters ahead. So a long queue costs the server little more than a short one.
const WAITERS: usize = 4;

/// The questions of one wait at the gate.
pub(super) struct Lookout {
    slots: Arc<[Names]>,
    open: Option<Question<(usize, Duration)>>,
    asked: Option<Instant>,
    latest: Option<Answer>,
    /// Since when all slots have had members.
    crowded_since: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Answer {
    /// When its question was sent.
    asked: Instant,
    is_full: bool,
    /// The end of the latest pause that this wait has seen.
    pause_ends: Option<Instant>,
}

impl Lookout {
    pub(super) fn new(slots: Arc<[Names]>) -> Self {
        Self { slots, open: None, asked: None, latest: None, crowded_since: None }
    }

    /// Begins anew, for the next wait.
    pub(super) fn forget(&mut self) {
        *self = Self::new(self.slots.clone());
    }

    /// Reads an answer, and asks again when that is due.
    pub(super) fn attend(&mut self, gate: &Part) {
        let answer = self.open.as_ref().and_then(Question::take);
        if let Some((asked, (held, pause))) = self.asked.zip(answer) {
            let pause_ends = match pause.is_zero() {
                true => self.latest.and_then(|it| it.pause_ends).map(|end| end.min(asked)),
                false => Some(Instant::now() + pause),
            };
            self.open = None;
            self.latest = Some(Answer { asked, is_full: held >= self.slots.len(), pause_ends });
            self.pause(gate);
        }
        let gap =
            EVERY.saturating_mul(u32::try_from(gate.ahead() / WAITERS + 1).unwrap_or(u32::MAX));
        if gate.is_connected() && self.asked.is_none_or(|asked| gate.is_due(asked + gap)) {
            self.ask(gate);
            gate.is_due(Instant::now() + gap);
        }
    }

    fn ask(&mut self, gate: &Part) {
        (self.asked, self.open) = (Some(Instant::now()), Some(gate.meet_holders(&self.slots)));
    }

    /// Takes a count of the slots, and returns whether all permits are held. Members of a slot need not hold it: in a pause
    /// the first waiter is a member of all, and needs some `patience` to leave them. Holders may also have no reservation.
    pub(super) fn are_all_held(
        &mut self,
        is_crowded: bool,
        gate: &Part,
        patience: Duration,
    ) -> bool {
        let now = Instant::now();
        if !is_crowded {
            self.crowded_since = None;
            return false;
        }
        let since = *self.crowded_since.get_or_insert(now);
        if self.asked < Some(since) {
            self.ask(gate);
        }
        self.latest.filter(|answer| since <= answer.asked || answer.is_full).is_some_and(|answer| {
            answer.is_full || since.max(answer.pause_ends.unwrap_or(since)) + patience < now
        })
    }

    /// The error for the pause, while that is the reason for the wait.
    pub(super) fn pause(&self, gate: &Part) -> Option<Error> {
        let end = self.latest.filter(|answer| !answer.is_full)?.pause_ends;
        Some(gate.report_pause(end.filter(|end| Instant::now() < *end)?))
    }
}
