//! Verifications and releases that leave the waiting to the keep-alive thread.

use super::hold::Hold;
use crate::base::error::Result;
use crate::lock::driver::{EventKind, Operation};

impl Hold<'_> {
    /// Begins a verification or release. Returns `false` if it has succeeded at once, and `true` if the event queue gets its
    /// result.
    pub(crate) fn start(
        &self,
        begin: impl FnOnce(&Self) -> Operation,
        event: fn(u64, Result<()>) -> EventKind,
    ) -> Result<bool> {
        self.lock.check_start(None, false)?;
        let (core, hold) = (self.lock.core.clone(), self.id.0);
        let outcome = begin(self).start(move |outcome| core.handle().report(event(hold, outcome)));
        outcome.map_or(Ok(true), |outcome| outcome.map(|()| false))
    }
}
