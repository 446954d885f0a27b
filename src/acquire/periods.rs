//! What a hold has on the server beside its subscription: its period, and its reservation.

use std::time::Duration;

use super::driver::{Caller, perform};
use super::lock_core::LockCore;
use crate::machine::HoldId;
use crate::protocol::Mode;
use crate::protocol::StoredEntry;
use crate::protocol::hold::Storage;

impl LockCore {
    /// Begins a period of this length, unless the hold has one. Returns what the server has done with it, as soon as that is
    /// known. With `defers_release`, the membership lasts as long.
    pub(crate) fn begin_period(&self, span: Duration, defers_release: bool) -> Option<Storage> {
        let mut inner = self.inner();
        let call =
            self.change(&mut inner, |machine, now| machine.begin_period(span, defers_release, now));
        let storage = inner.machine.period_storage();
        drop(inner);
        call.into_iter().for_each(|call| _ = perform(self, call, Caller::Polling));
        storage
    }

    /// See [`Lockable::give_period_back`](super::Lockable::give_period_back).
    pub(super) fn remove_period(&self, only: Option<HoldId>) -> Vec<StoredEntry> {
        let removal =
            self.change(&mut self.inner(), |machine, now| machine.give_period_back(only, now));
        let Some((senders, call)) = removal else { return Vec::new() };
        call.into_iter().for_each(|call| _ = perform(self, call, Caller::Polling));
        senders.iter().map(|id| self.entry(Mode::Exclusive, id.to_string(), true)).collect()
    }

    /// Whether it holds on a connection that is open.
    pub(crate) fn is_connected(&self) -> bool {
        self.connection().is_some_and(|connection| connection.is_open())
    }

    /// Waits a short time until other connections have removed the unused periods of its client.
    pub(crate) fn await_removals(&self) {
        self.pool.orphans().await_periods();
    }

    /// The reservation of the hold.
    pub(crate) fn reservation(&self) -> Option<StoredEntry> {
        let (attempt, _) = self.inner().machine.held().ok()?;
        let entry = self.connection()?.entry_of(&self.names, attempt)?;
        Some(self.entry(entry.mode, entry.id.to_string(), false))
    }

    fn entry(&self, mode: Mode, holder: String, is_period: bool) -> StoredEntry {
        StoredEntry { channel: self.names.channel().to_owned(), mode, holder, is_period }
    }

    /// Ends the grace of holds that are over.
    pub(crate) fn end_grace(&self) {
        self.change(&mut self.inner(), |machine, now| machine.end_grace(now.instant));
    }

    /// Leaves the periods of holds that are over to the server.
    pub(super) fn stop_lingering(&self) {
        self.change(&mut self.inner(), |machine, now| machine.stop_lingering(now.instant));
    }
}
