//! An acquire that does not wait for a permit, but finds other clients at the gate. A permit may
//! still be free, so the acquire queues for its turn at the gate, as long as enough slots look free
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
/// The acquire fails if the free slots stay the same for this many unavailable timeouts. Each
/// waiter ahead adds one timeout: the queue may move unseen, because counts can miss a short hold,
/// and a waiter in the line rarely learns that it has moved up.
const STANDSTILL: usize = 3;
/// The most unavailable timeouts that the acquire waits for the queue to move. It waits this long
/// if a waiter at the gate does not answer, so that there is time to reap that waiter.
const LONGEST: usize = 60;

pub(super) struct TurnAtGate {
    counting: Counting,
    /// When the next count of the slots is due.
    counts_at: Instant,
    /// Which slots were free at the latest count. `None` before the first one.
    seen: Option<Vec<usize>>,
    /// When the queue last seemed to move, or had a reason to stand still.
    moved: Instant,
    /// The most waiters that were ahead of this one at the gate since the time `moved`. For each of
    /// them, the acquire waits longer before it concludes that the queue stands still.
    ahead: usize,
}

impl TurnAtGate {
    pub(super) fn new(counts_at: Instant) -> Self {
        let counting = Counting::new(BUSY_GATE, Scope { slots: true, ..Scope::default() });
        Self { counting, counts_at, seen: None, moved: counts_at, ahead: 0 }
    }

    /// Continues to queue at the gate, for an acquire that does not wait for a permit. Fails if no
    /// permit is left, or if the queue stands still. Returns `true` once a count of the slots has
    /// shown that it is worth staying in the queue.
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
                self.seen = Some(count.free);
                self.moved = parts.now();
                self.ahead = 0;
            }
            self.check_movement(config, parts)?;
            self.counts_at = parts.now() + COUNT_EVERY;
            parts.wake_at(self.counts_at);
        }
        Ok(self.seen.is_some())
    }

    fn check_movement(&mut self, config: &SemaphoreConfig, parts: &dyn Parts) -> Result<()> {
        let gate = parts.wait_status(BUSY_GATE);
        self.ahead = self.ahead.max(gate.ahead.unwrap_or(0));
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
