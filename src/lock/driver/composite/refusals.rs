//! Remembers what was recently refused to a client's semaphores: a permit, a slot, or the script
//! for offers. The client keeps this, because most programs make a new lock object for each
//! acquire, and each object would repeat the same costly commands.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use crate::base::mutex::lock;
use crate::base::pruning::prune_if_full;

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum Refused {
    /// The server has refused the script for offers.
    Offers,
    /// The holders have refused an attempt at the semaphore with this name and number of permits.
    Permit(Arc<str>, u32),
    /// Another client was quicker to take a free slot of the semaphore with this name.
    Slot(Arc<str>),
}

/// The recent refusals, each with the time at which it expires. Forgetting one is safe: the client
/// only asks the server again.
#[derive(Debug, Default)]
pub struct Refusals(Mutex<HashMap<Refused, Instant>>);

impl Refusals {
    /// Remembers a refusal until `until`. If the same refusal is still remembered, its time is not
    /// extended. Otherwise frequent acquires would keep it alive, and the client would never ask
    /// the server again.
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
