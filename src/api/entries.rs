//! For the `portalock` command: access to a hold's periods and reservations, and their removal once
//! the job is known to be dead. Not part of the stable interface.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::{Client, Lock};
use crate::base::error::Result;
use crate::base::options::MAX_SPAN;
use crate::protocol::StoredEntry;
use crate::protocol::hold::Storage;

impl Lock {
    /// Stores a period of `span` for the held lock, as `hold_at_least` does, but the release still
    /// leaves the lock channel at once. Returns whether the server has stored it. Fails as
    /// [`verify`](Self::verify), and can then be called again.
    #[doc(hidden)]
    pub fn store_period(&self, span: Duration, timeout: Duration) -> Result<bool> {
        let until = Instant::now() + timeout.min(MAX_SPAN);
        loop {
            let parts = self.core.parts();
            let stored: Vec<_> = parts.iter().map(|part| part.begin_period(span, false)).collect();
            if !stored.contains(&None) {
                return Ok(stored.iter().all(|storage| *storage == Some(Storage::Stored)));
            }
            self.verify(until.saturating_duration_since(Instant::now()))?;
        }
    }

    /// Begins to remove the periods of a lock that is held or lost, as
    /// [`release_unused`](Self::release_unused) does. Returns whether it had any.
    #[doc(hidden)]
    pub fn give_period_back(&self) -> bool {
        self.core.give_period_back(None)
    }

    /// The reservations of the held lock.
    #[doc(hidden)]
    pub fn reservations(&self) -> Vec<StoredEntry> {
        self.core.parts().iter().filter_map(|part| part.reservation()).collect()
    }

    /// Declares that the work of a lost hold has stopped, so others need not wait for the rest of
    /// its grace.
    #[doc(hidden)]
    pub fn end_grace(&self) {
        for part in &self.core.parts() {
            part.end_grace();
        }
    }
}

impl Client {
    /// Removes reservations and periods, even those of another process. The work under their holds
    /// must have stopped, because other clients can get the locks at once.
    #[doc(hidden)]
    pub fn remove_entries(&self, entries: &[StoredEntry], timeout: Duration) -> Result<()> {
        let until = Instant::now() + timeout.min(MAX_SPAN);
        let mut by_slot = BTreeMap::<_, Vec<_>>::new();
        for entry in entries {
            let name = entry.channel.strip_prefix(self.pool.prefix()).unwrap_or(&entry.channel);
            let names = self.names_of(name)?;
            by_slot.entry(names.slot()).or_default().push((names, entry));
        }
        by_slot.iter().try_for_each(|(slot, entries)| {
            let left = until.saturating_duration_since(Instant::now());
            self.converse(*slot, left, |connection| connection.remove_entries(entries))
        })
    }
}
