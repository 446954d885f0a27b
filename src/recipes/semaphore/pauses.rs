//! The pauses of new masters that a single attempt has met. Nobody may hold a permit then, so the attempt must not end with the
//! next failover. Its slots go on by themselves, as any lock does, but the gate and the counts know of no pause.

use std::time::{Duration, Instant};

use super::config::SemaphoreConfig;
use crate::lock::state::MOST_PAUSES;

/// Reports of the end of one pause differ by less than this.
const SAME_PAUSE: Duration = Duration::from_secs(1);
/// For how many times its patience it goes on after a pause. With default options, a plain lock has as long.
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

    /// Returns when the attempt begins again after a failure, if it does.
    pub(super) fn retry_at(&self, config: &SemaphoreConfig, now: Instant) -> Option<Instant> {
        (now < self.latest_end? + config.patience() * AFTER_PAUSE).then_some(now + RETRY_EVERY)
    }
}
