//! An acquire that does not wait for a permit, behind others at the gate. It waits for its turn as long as enough slots look free,
//! and the queue moves.

use std::time::{Duration, Instant};

use super::lookout::Lookout;
use crate::acquire::{Count, Part};
use crate::base::error::{Error, Result, Status};

/// The time between two counts of the slots.
const COUNT_EVERY: Duration = Duration::from_millis(100);
/// For how many times its patience the slots may look the same. Each waiter ahead adds one: the counts can miss its short hold,
/// and a waiter in the line hardly learns that it moves up.
const STANDSTILL: usize = 3;
/// The most. Members that do not answer get that long, so that they can be reaped.
const LONGEST: usize = 60;

/// The wait for the turn.
pub(super) struct Turn {
    /// How many slots it needs.
    take: usize,
    patience: Duration,
    /// It counts the slots at `next`, or waits for this count until then.
    count: Option<Count>,
    next: Instant,
    /// Which slots were in use.
    seen: Vec<bool>,
    /// When that has last changed.
    moved: Instant,
    /// The most waiters that were ahead since then.
    ahead: usize,
}

impl Turn {
    pub(super) fn new(take: usize, patience: Duration) -> Self {
        let now = Instant::now();
        Self { take, patience, count: None, next: now, seen: Vec::new(), moved: now, ahead: 0 }
    }

    /// Goes on waiting at the gate. `slots` are their channels. Fails if the acquire has to end.
    pub(super) fn wait(
        &mut self,
        gate: &Part,
        slots: &[String],
        lookout: Option<&mut Lookout>,
    ) -> Result<()> {
        if let Some(used) = self.count.as_ref().and_then(Count::take) {
            self.judge(used, gate, lookout)?;
            (self.count, self.next) = (None, Instant::now() + COUNT_EVERY);
        }
        if gate.is_due(self.next) {
            if self.count.is_some() {
                return Err(no_answer());
            }
            (self.count, self.next) = (Some(gate.count(slots)), Instant::now() + self.patience);
            gate.is_due(self.next);
        }
        Ok(())
    }

    fn judge(
        &mut self,
        used: Vec<bool>,
        gate: &Part,
        mut lookout: Option<&mut Lookout>,
    ) -> Result<()> {
        let is_crowded = used.iter().filter(|is_used| !**is_used).count() < self.take;
        let are_held = |it: &mut &mut Lookout| it.are_all_held(is_crowded, gate, self.patience * 2);
        if lookout.as_mut().map_or(is_crowded, are_held) {
            return Err(Error::new(Status::Locked, "others wait for one"));
        }
        if used != self.seen || is_crowded || lookout.is_some_and(|it| it.pause(gate).is_some()) {
            (self.seen, self.moved, self.ahead) = (used, Instant::now(), 0);
        }
        self.ahead = self.ahead.max(gate.ahead());
        let (times, why) = match gate.is_queued() {
            true => (
                STANDSTILL.saturating_add(self.ahead),
                "a plain lock has this name, or a waiter needs other slots",
            ),
            false => (LONGEST, "a waiter does not answer"),
        };
        if self.moved.elapsed() > self.patience * times.min(LONGEST) as u32 {
            return Err(Error::new(Status::Locked, format!("its queue does not move: {why}")));
        }
        Ok(())
    }
}

pub(super) fn no_answer() -> Error {
    Error::new(Status::Unresponsive, "the server does not answer")
}
