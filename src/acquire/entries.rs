//! What a hold has on the server beside its subscription: its reservation, and its period.

use std::time::Duration;

use super::lock_core::LockCore;
use crate::protocol::{Entry, HolderId, Mode};
use crate::session::Period;

impl LockCore {
    /// Sends a period of this length, unless the hold's present connection has sent one. Returns whether the server has
    /// stored it, as soon as that is known.
    pub(crate) fn begin_period(&self, span: Duration) -> Option<bool> {
        let (attempt, _) = self.inner().machine.held().ok()?;
        match self.connection()?.begin_period(&self.names, attempt, span) {
            Period::Stored => Some(true),
            Period::Refused => Some(false),
            _ => None,
        }
    }

    /// The name with its prefix, the mode, the member id and the reservation of the hold.
    pub(crate) fn entry(&self) -> Option<(&str, Mode, HolderId, Option<Entry>)> {
        let (attempt, _) = self.inner().machine.held().ok()?;
        let (mode, entry) = self.connection()?.entry_of(&self.names, attempt)?;
        Some((self.names.channel(), mode, self.inner().machine.id()?, entry))
    }

    /// Ends the grace of holds that are over.
    pub(crate) fn end_grace(&self) {
        self.change(&mut self.inner(), |machine, now| machine.end_grace(now.instant));
    }
}
