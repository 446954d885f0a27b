//! An acquire that does not wait for a permit, behind others at the gate. It waits for its turn as long as enough slots look free,
//! and the queue moves.

use std::time::{Duration, Instant};

use super::config::{BUSY_GATE, SemaphoreConfig};
use super::offers::Offers;
use super::reservations::Reservations;
use super::slot_count::{Counting, Scope};
use crate::base::error::{Error, Result, Status};
use crate::lock::driver::{Limit, Parts};

/// The time between two counts of the slots.
const COUNT_EVERY: Duration = Duration::from_millis(100);
/// For how many times its patience the slots may look the same. Each waiter ahead adds one: the counts can miss its short hold,
/// and a waiter in the line hardly learns that it moves up.
const STANDSTILL: usize = 3;
/// The most. Members that do not answer get that long, so that they can be reaped.
const LONGEST: usize = 60;

/// The wait for the turn.
pub(super) struct Turn {
    counting: Counting,
    /// When that count begins.
    counts_at: Instant,
    /// Which slots were free. `None` before the first count.
    seen: Option<Vec<usize>>,
    /// When that has last changed.
    moved: Instant,
    /// The most waiters that were ahead since then.
    ahead: usize,
}

impl Turn {
    pub(super) fn new(counts_at: Instant) -> Self {
        let counting = Counting::new(BUSY_GATE, Scope { slots: true, ..Scope::default() });
        Self { counting, counts_at, seen: None, moved: counts_at, ahead: 0 }
    }

    /// Goes on waiting at the gate. Fails if the acquire has to end, and returns `true` once a count has let it stay.
    pub(super) fn wait(
        &mut self,
        offers: &Offers,
        reservations: Option<&mut Reservations>,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
    ) -> Result<bool> {
        let is_full = offers.is_full();
        if is_full && reservations.is_none() || offers.is_behind_blocked() {
            return Err(others_wait());
        }
        if parts.is_due(self.counts_at)
            && let Some(count) = self.counting.advance(config, parts, Limit::Once)?
        {
            let is_crowded = is_full || count.free.len() < config.take();
            let is_paused =
                reservations.as_ref().is_some_and(|all| all.pause(BUSY_GATE, parts).is_some());
            if reservations
                .map_or(is_crowded, |all| all.are_all_held(is_crowded, BUSY_GATE, config, parts))
            {
                return Err(others_wait());
            }
            if self.seen.as_ref() != Some(&count.free) || is_crowded || is_paused {
                (self.seen, self.moved, self.ahead) = (Some(count.free), parts.now(), 0);
            }
            self.check_movement(config, parts)?;
            self.counts_at = parts.now() + COUNT_EVERY;
            parts.wake_at(self.counts_at);
        }
        Ok(self.seen.is_some())
    }

    fn check_movement(&mut self, config: &SemaphoreConfig, parts: &dyn Parts) -> Result<()> {
        let gate = parts.progress(BUSY_GATE);
        self.ahead = self.ahead.max(gate.ahead);
        let (times, why) = if gate.is_queued {
            (
                STANDSTILL.saturating_add(self.ahead),
                "a plain lock has this name, or a waiter needs other slots",
            )
        } else {
            (LONGEST, "a waiter does not answer")
        };
        if parts.now() - self.moved > config.patience() * times.min(LONGEST) as u32 {
            return Err(Error::new(Status::Locked, format!("its queue does not move: {why}")));
        }
        Ok(())
    }
}

fn others_wait() -> Error {
    Error::new(Status::Locked, "others wait for one")
}
