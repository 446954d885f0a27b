//! What a lock object does for its period: it begins it, sends it again, stays a member for it, and gives it back.
//! A period outlasts connections, so the lock object remembers it: to send it after a return, or remove it if the job never starts.

use std::time::{Duration, Instant};

use super::io::{Action, HoldId, Notice, Now};
use super::lock::Machine;
use super::period::Period;
use super::release::Stay;
use crate::connection::session::{AttemptId, Call, Orphan};
use crate::protocol::hold::Storage;
use crate::protocol::{HolderId, Mutant};

impl<C: Clone> Machine<C> {
    /// Begins a period for a hold that has none, and returns the call that sends it.
    pub fn begin_period(
        &mut self,
        span: Duration,
        defers_release: bool,
        now: Now,
    ) -> Option<Action<C>> {
        let ((attempt, _), sender) =
            self.held().ok().filter(|_| self.period.is_none()).zip(self.id())?;
        self.period = Some(Period::new(span, sender, defers_release, now));
        Some(Action::Call(self.connection()?.clone(), attempt, Call::BeginPeriod(span)))
    }

    /// What the server has done with the period of the latest acquire. `None` until it has answered.
    pub fn period_storage(&self) -> Option<Storage> {
        self.period.as_ref()?.storage
    }

    /// Until when the member would stay on the lock channel for its period, if the hold were released now.
    pub fn lingers_until(&self, now: Now) -> Option<Instant> {
        let period =
            self.period.as_ref().filter(|period| period.defers_release && self.is_held())?;
        let is_needed = Stay::in_period(period.storage) == Stay::ForPeriod;
        period.ends(now).filter(|_| is_needed || self.settings.lingers)
    }

    /// Ends the period of a grant whose work has not started. Without `only`, the lock has to be held or lost. Returns `None` if
    /// there is no period to end, and else the call that removes it, if the hold still has a connection.
    pub fn give_period_back(
        &mut self,
        only: Option<HoldId>,
        now: Now,
    ) -> Option<Option<Action<C>>> {
        let is_meant =
            self.is_latest(only) && (only.is_some() || self.is_held() || self.loss().is_some());
        let is_own =
            !self.member.is_reader && self.settings.mutant != Some(Mutant::KeepUnusedPeriod);
        let (period, attempt) = (self.period.take_if(|_| is_meant && is_own)?, self.member.attempt);
        self.outbox.chores.retain(
            |chore| !matches!(chore, Action::Call(_, its, Call::BeginPeriod(_)) if *its == attempt),
        );
        let mut connection = self.connection().cloned();
        for leave in self.late_leaves.iter_mut().filter(|leave| leave.attempt == attempt) {
            connection = Some(leave.connection.clone());
            if leave.reason != Stay::Grace {
                leave.at = now.instant;
            }
        }
        let is_refused = period.storage == Some(Storage::Refused) && period.senders.len() == 1;
        let (ends, senders) = (period.ends(now).filter(|_| !is_refused)?, period.senders);
        let call = |(connection, sender): (C, &HolderId)| {
            Action::Call(connection, attempt, Call::RemovePeriod(*sender))
        };
        let call = connection.zip(senders.last()).map(call);
        self.outbox.notices.push_back(Notice::Unused);
        // The hold's own connection may break before it has removed the period, so another connection removes it too.
        let orphan = |sender| Notice::Orphaned(attempt, Orphan::Period { sender, ends });
        self.outbox.notices.extend(senders.into_iter().map(orphan));
        Some(call)
    }

    /// Turns `linger` off: the members of released holds leave as soon as the server has stored their periods.
    pub fn stop_lingering(&mut self, now: Instant) {
        self.settings.lingers = false;
        self.end_lingering(now);
    }

    pub(super) fn end_lingering(&mut self, now: Instant) {
        let lingering = self.late_leaves.iter_mut().filter(|leave| leave.reason == Stay::Lingering);
        lingering.for_each(|leave| leave.at = now);
    }

    pub(super) fn period_answered(&mut self, attempt: AttemptId, storage: Storage, now: Now) {
        self.outbox.notices.push_back(Notice::Period(storage));
        if let Some(period) = self.period.as_mut().filter(|_| attempt == self.member.attempt) {
            period.storage = Some(storage);
        }
        let mut leaves = self.late_leaves.iter_mut();
        if let Some(leave) =
            leaves.find(|its| (its.attempt, its.reason) == (attempt, Stay::ForPeriod))
        {
            leave.reason = Stay::in_period(Some(storage));
        }
        if !self.settings.lingers {
            self.end_lingering(now.instant);
        }
    }

    /// Sends the rest of the period again after a return. The first command may have been lost with the old connection, or with
    /// the old master.
    pub(super) fn send_period_again(&mut self, connection: &C, sender: HolderId, now: Now) {
        let is_faulty = self.settings.mutant == Some(Mutant::SendPeriodOnce);
        let Some(period) = self.period.as_mut().filter(|_| !is_faulty) else { return };
        let Some(left) = period.left(now) else {
            // The period is over, so it no longer matters whether the server has stored it.
            period.storage.get_or_insert(Storage::Stored);
            return;
        };
        period.senders.push(sender);
        period.storage = None;
        let call = Action::Call(connection.clone(), self.member.attempt, Call::BeginPeriod(left));
        self.outbox.chores.push_back(call);
    }
}
