//! What has just been refused to the semaphores of a client. Most programs make a new lock object for each acquire, which would
//! repeat the same costly questions.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Instant;

use crate::base::mutex::lock;
use crate::base::pruning::prune_if_full;

/// What was refused.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum Refused {
    /// The server has refused the script for offers.
    Offers,
    /// The holders have refused an attempt at the semaphore with this name and number of permits.
    Permit(String, u32),
}

/// The recent refusals, each with the time until which it counts. Forgetting one costs only commands.
#[derive(Debug, Default)]
pub struct Refusals(Mutex<HashMap<Refused, Instant>>);

impl Refusals {
    /// Notes a refusal, unless an earlier one still counts. So the costly question is repeated at that time.
    pub(crate) fn note(&self, what: Refused, now: Instant, until: Instant) {
        let mut all = lock(&self.0);
        prune_if_full(&mut all, |end| now < *end);
        let end = all.entry(what).or_insert(until);
        if *end <= now {
            *end = until;
        }
    }

    pub(crate) fn has(&self, what: &Refused, now: Instant) -> bool {
        lock(&self.0).get(what).is_some_and(|end| now < *end)
    }
}
