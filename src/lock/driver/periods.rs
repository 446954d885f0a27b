//! What a hold has on the server beside its subscription: its period, and its reservation.

use std::time::{Duration, Instant};

use super::actions::{Caller, Progress, perform};
use super::lock_core::LockCore;
use crate::base::error::{Error, Status};
use crate::connection::session::{AttemptId, Orphan};
use crate::lock::state::HoldId;
use crate::protocol::StoredEntry;
use crate::protocol::hold::Storage;

impl LockCore {
    /// Begins a period of this length, unless the hold has one. Returns the server's answer, or `None` if that has not come yet.
    /// With `defers_release`, the member stays on the lock channel until the period ends.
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
    pub(super) fn remove_period(&self, only: Option<HoldId>) -> bool {
        let removal =
            self.change(&mut self.inner(), |machine, now| machine.give_period_back(only, now));
        let Some(call) = removal else { return false };
        call.into_iter().for_each(|call| _ = perform(self, call, Caller::Polling));
        true
    }

    /// Whether the current acquire or hold has a connection that is open.
    pub(crate) fn is_connected(&self) -> bool {
        self.connection().is_some_and(|connection| connection.is_open())
    }

    pub(super) fn remove_orphan(&self, attempt: AttemptId, orphan: Orphan) {
        let own = self.own.clone();
        self.pool.orphans().add(self.names.clone(), orphan, move |orphan, outcome| {
            let Some(core) = own.upgrade() else { return };
            let mut inner = core.inner();
            if let (Orphan::Period { .. }, Err(error)) = (orphan, outcome) {
                inner.unremoved = Some(Box::new(error));
            }
            core.tell(&mut inner, |machine, now| machine.removed(attempt, orphan, now));
        });
    }

    /// Waits until the lock's old reservations and unused periods are removed. It polls, so that ordinary releases need not wake
    /// anybody.
    pub(super) fn await_removals(&self, until: Instant, caller: Caller) -> Progress {
        while self.inner().machine.is_removing() {
            if until < Instant::now() {
                let text = "the server has not confirmed the removal in time";
                return Progress::Ended(Err(Error::new(Status::Timeout, text)));
            }
            if caller != Caller::Waiting {
                // Poll seldom: the keep-alive thread may have thousands of these operations.
                return Progress::Pending(Some(Instant::now() + Duration::from_millis(50)));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Progress::Ended(self.inner().unremoved.take().map_or(Ok(()), |error| Err(*error)))
    }

    pub(crate) fn reservation(&self) -> Option<StoredEntry> {
        let (attempt, _) = self.inner().machine.held().ok()?;
        let entry = self.connection()?.entry_of(&self.names, attempt)?;
        let (channel, holder) = (self.names.channel().to_owned(), entry.id.to_string());
        Some(StoredEntry { channel, mode: entry.mode, holder, is_period: false })
    }

    /// Lets the members of lost holds leave the lock channel now, without waiting for the rest of their grace.
    pub(crate) fn end_grace(&self) {
        self.change(&mut self.inner(), |machine, now| machine.end_grace(now.instant));
    }

    /// Lets the members of released holds leave as soon as the server has stored their periods.
    pub(super) fn stop_lingering(&self) {
        self.change(&mut self.inner(), |machine, now| machine.stop_lingering(now.instant));
    }
}
