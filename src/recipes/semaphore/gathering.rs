//! Gets a number of slots, whichever are free first.

use std::time::Instant;

use super::config::{PLAIN, SLOTS, SemaphoreConfig, is_taken};
use crate::base::error::Result;
use crate::lock::driver::{Limit, Parts};

/// The search for slots. It joins free slots only if they, with the ones it holds, are enough for
/// the acquire, and it joins no more of them than it needs. Otherwise it would keep slots from
/// other clients while it waits for the rest.
pub(super) struct Gathering {
    /// The slots that the acquire waits for or holds.
    open: Vec<OpenSlot>,
    /// The slots that the acquire has not asked for yet: those that looked free, in order of
    /// preference, and the others.
    free: Vec<usize>,
    used: Vec<usize>,
}

#[derive(Clone, Copy)]
struct OpenSlot {
    slot: usize,
    /// For a slot that looked free: by when the grant should have come. After that a member may be
    /// silent, so another slot is tried.
    expected_by: Option<Instant>,
}

impl Gathering {
    pub(super) fn new(config: &SemaphoreConfig, free: Vec<usize>) -> Self {
        let used = (0..config.permits()).filter(|slot| !free.contains(slot)).collect();
        Self { open: Vec::new(), free, used }
    }

    /// Continues the search. Returns the sorted slots once enough are held. Fails when too few are
    /// left to wait for.
    pub(super) fn advance(
        &mut self,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
        limit: Limit,
    ) -> Result<Option<Vec<usize>>> {
        loop {
            let (mut held, mut expected, mut is_paused) = (Vec::new(), 0, false);
            for OpenSlot { slot, expected_by } in self.open.clone() {
                match acquire(slot, config, parts, limit) {
                    Ok(true) => held.push(slot),
                    Ok(false) if expected_by.is_none() => {}
                    Ok(false)
                        if parts_of(slot, config)
                            .any(|part| parts.wait_status(part).is_blocked()) =>
                    {
                        is_paused |= parts.wait_status(SLOTS + slot).pause_ends.is_some();
                    }
                    Ok(false) => {
                        expected += usize::from(expected_by.is_some_and(|time| !parts.is_due(time)))
                    }
                    Err(error) if is_taken(&error) && self.candidates() > config.take() => {
                        give_up(slot, config, parts);
                        self.open.retain(|other| other.slot != slot);
                    }
                    Err(error) => return Err(error),
                }
                if held.len() == config.take() {
                    for other in self.open.iter().filter(|other| !held.contains(&other.slot)) {
                        give_up(other.slot, config, parts);
                    }
                    held.sort_unstable();
                    return Ok(Some(held));
                }
            }
            // During a new master's pause, even the slots that look free are not granted. Treat
            // them as used, so that the client waits at all slots at once. Trying them one by one
            // would cost a round trip each.
            if is_paused {
                self.used.append(&mut self.free);
            }
            let (missing, before) =
                (config.take().saturating_sub(held.len() + expected), self.open.len());
            if missing <= self.free.len() {
                let expected_by = Some(parts.now() + config.patience());
                self.open
                    .extend(self.free.drain(..missing).map(|slot| OpenSlot { slot, expected_by }));
            } else {
                self.open
                    .extend(self.used.drain(..).map(|slot| OpenSlot { slot, expected_by: None }));
            }
            if self.open.len() == before {
                return Ok(None);
            }
        }
    }

    /// The number of slots at which the acquire is known to wait for another client, and not for a
    /// pause.
    pub(super) fn queued(&self, parts: &dyn Parts) -> usize {
        let statuses = self.open.iter().map(|open| parts.wait_status(SLOTS + open.slot));
        statuses.filter(|slot| slot.is_queued && slot.pause_ends.is_none()).count()
    }

    fn candidates(&self) -> usize {
        self.open.len() + self.free.len() + self.used.len()
    }
}

/// The inner locks that a holder of this slot needs, in the order in which they are acquired. Slot
/// 0 of a job's places also needs the plain lock with the job's name.
fn parts_of(
    slot: usize,
    config: &SemaphoreConfig,
) -> impl DoubleEndedIterator<Item = usize> + use<> {
    config.shape.holds_plain_with(slot as u32).then_some(PLAIN).into_iter().chain([SLOTS + slot])
}

fn acquire(
    slot: usize,
    config: &SemaphoreConfig,
    parts: &mut dyn Parts,
    limit: Limit,
) -> Result<bool> {
    for part in parts_of(slot, config) {
        if !limit.acquire(parts, part)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn give_up(slot: usize, config: &SemaphoreConfig, parts: &mut dyn Parts) {
    for part in parts_of(slot, config).rev() {
        parts.give_up(part);
    }
}
