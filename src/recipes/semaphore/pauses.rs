//! Lets a semaphore's single attempt survive failovers. During a new master's pause all permits may be free, so the attempt must
//! not fail. Its slots retry by themselves, as any lock does, but the gate and the counts know nothing of the pause.

use std::time::{Duration, Instant};

use super::config::SemaphoreConfig;
use crate::lock::state::MOST_PAUSES;

/// Two reported ends that differ by less than this belong to the same pause.
const SAME_PAUSE: Duration = Duration::from_secs(1);
/// For how many unavailable timeouts after a pause the attempt still retries. With default options, a plain lock has as long.
const AFTER_PAUSE: u32 = 7;
const RETRY_EVERY: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Pauses {
    count: u8,
    latest_end: Option<Instant>,
}

impl Pauses {
    pub(super) fn note(&mut self, end: Option<Instant>) {
        if self.count < MOST_PAUSES && end > self.latest_end.map(|latest| latest + SAME_PAUSE) {
            *self = Self { count: self.count + 1, latest_end: end };
        }
    }

    /// When to begin again after a failure. `None` if the attempt has met no pause, or the latest one ended too long ago.
    pub(super) fn retry_at(&self, config: &SemaphoreConfig, now: Instant) -> Option<Instant> {
        (now < self.latest_end? + config.patience() * AFTER_PAUSE).then_some(now + RETRY_EVERY)
    }
}
