//! The answers of the sentinels, for all threads of a client.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use crate::base::mutex::lock;
use crate::reservations::Ballot;

/// If the time of day gains more than this, the machine may have been suspended.
const SUSPENDED: Duration = Duration::from_millis(250);

pub(crate) struct SharedBallot {
    ballot: Mutex<Ballot>,
    /// The latest use of the ballot, by both clocks.
    used: Mutex<Option<(Instant, SystemTime)>>,
}

impl SharedBallot {
    pub(super) fn new(ballot: Ballot) -> Self {
        Self { ballot: Mutex::new(ballot), used: Mutex::default() }
    }

    pub(crate) fn get(&self) -> MutexGuard<'_, Ballot> {
        let mut ballot = lock(&self.ballot);
        let now = (Instant::now(), SystemTime::now());
        // Instants stand still while the machine is suspended, so that old answers would seem recent.
        if let Some((instant, time)) = lock(&self.used).replace(now)
            && now.1.duration_since(time).is_ok_and(|span| span > now.0 - instant + SUSPENDED)
        {
            ballot.outdate();
        }
        ballot
    }
}
