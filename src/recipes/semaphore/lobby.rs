//! The fast path of a semaphore: while nobody waits, clients skip the gate and look for free slots
//! in parallel. That stores nothing on the server.

use std::time::{Duration, Instant};

use super::config::{LOBBY, SemaphoreConfig};
use super::queue::Entrance;
use super::slot_attempt::{Outcome, SlotAttempt};
use super::slot_count::{Counting, Scope, SlotCount};
use crate::base::error::Result;
use crate::lock::driver::{Limit, Parts, Refused};

/// How many slots a client tries before it queues.
const MOST_TRIES: usize = 16;
/// For how long a client chooses slots at random, after another client has taken the one it chose.
const SCATTERS_FOR: Duration = Duration::from_secs(60);

/// How the fast path of a semaphore ends, in which a client tries free slots without queueing at
/// the gate: with a slot, or with the client having to queue.
pub(super) enum Exit {
    /// The client holds this slot.
    Seated(usize),
    Queued(Entrance),
}

pub(super) struct Lobby {
    step: Step,
    /// The slots that looked free, and were not.
    tried: Vec<usize>,
    has_counted_sizes: bool,
}

enum Step {
    Arriving,
    Counting(Counting),
    Trying(SlotAttempt),
}

impl Lobby {
    pub(super) fn new() -> Self {
        Self { step: Step::Arriving, tried: Vec::new(), has_counted_sizes: false }
    }

    pub(super) fn advance(
        &mut self,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
        limit: Limit,
    ) -> Result<Option<Exit>> {
        let has_joined = limit.acquire(parts, LOBBY)?;
        loop {
            match &mut self.step {
                Step::Arriving => {
                    let entries = config.options.has_periods()
                        || !self.tried.is_empty()
                        || config.repeats_refusal(limit, parts.now());
                    let scope =
                        Scope { slots: true, entries, sizes: self.has_counted_sizes, queue: true };
                    self.step = Step::Counting(Counting::new(LOBBY, scope));
                }
                Step::Counting(counting) => {
                    // The first count of the slots is sent together with the join, so its answer
                    // cannot come before the join's. The join has its own time limit. So keep
                    // restarting the count's time limit until the join is done.
                    if !has_joined {
                        counting.postpone();
                    }
                    let Some(count) = counting.advance(config, parts, limit)? else {
                        return Ok(None);
                    };
                    // A period or a pause also refuses a slot, but gives it no member.
                    if self.tried.last().is_some_and(|slot| count.used.contains(slot)) {
                        let now = parts.now();
                        config.refusals.note(collision_at(config), now, now + SCATTERS_FOR);
                    }
                    count.refuse_again(config, limit, parts.now())?;
                    if let Some(exit) = self.choose(count, config, parts) {
                        return Ok(Some(exit));
                    }
                }
                Step::Trying(attempt) => match attempt.advance(config, parts, limit)? {
                    None => return Ok(None),
                    Some(Outcome::Held) => return Ok(Some(Exit::Seated(attempt.slot))),
                    Some(Outcome::OtherSize) => {
                        return Ok(Some(Exit::Queued(Entrance::AfterYielding)));
                    }
                    Some(Outcome::Taken) => {
                        self.tried.push(attempt.slot);
                        self.step = Step::Arriving;
                    }
                },
            }
        }
    }

    /// Chooses the next step after a count. A client takes the lowest free slot. After a recent
    /// collision it takes a random one, because each further collision costs four round trips.
    fn choose(
        &mut self,
        count: SlotCount,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
    ) -> Option<Exit> {
        let SlotCount { mut free, used, has_queue, has_own_size, other_size } = count;
        let needs_sizes = !used.is_empty()
            && !has_own_size
            && !config.options.resizable
            && !self.has_counted_sizes;
        free.retain(|slot| !self.tried.contains(slot));
        if has_queue || other_size.is_some() || free.is_empty() || self.tried.len() >= MOST_TRIES {
            let is_in_doubt = needs_sizes || other_size.is_some();
            return Some(Exit::Queued(if is_in_doubt {
                Entrance::WithoutOffers
            } else {
                Entrance::ForOffers
            }));
        }
        if needs_sizes {
            self.has_counted_sizes = true;
            self.step = Step::Arriving;
        } else {
            let is_random = !self.tried.is_empty() || starts_at_random(config, parts.now());
            let chance = if is_random { parts.random() as usize } else { 0 };
            self.step = Step::Trying(SlotAttempt::new(free[chance % free.len()], !has_own_size));
        }
        None
    }
}

/// Whether even the first try takes a random slot. A resizable client's never does, because
/// clients with fewer permits count only the holders of the low slots.
fn starts_at_random(config: &SemaphoreConfig, now: Instant) -> bool {
    !config.options.resizable && config.refusals.has(&collision_at(config), now)
}

fn collision_at(config: &SemaphoreConfig) -> Refused {
    Refused::Slot(config.name.clone())
}
