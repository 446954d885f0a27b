//! Functions for a held lock: check whether it is still held, and release it.
//!
//! The argument `only` limits a function to one hold. Without it, the function acts on the latest one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::absence::Absence;
use super::alarm::Alarm;
use super::hold_id::HoldId;
use super::late_leave::LateLeave;
use super::lock_core::{Inner, LockCore};
use super::lock_state::{LockState, Releasing, lost_error, not_held_error};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::{Loss, LossReason};
use crate::keepalive::Connection;
use crate::session::{Ask, AttemptId, Stopped};

/// The least time for an answer. A lost packet, which TCP sends again, must not look like a lost lock.
const LEAST_ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// A release that is on its way to the server.
pub(super) struct SentLeave {
    connection: Arc<Connection>,
    attempt: AttemptId,
    ask: Ask,
    stopped: Stopped,
}

impl LockCore {
    /// How long to wait for the server's answer before the lock counts as lost.
    fn answer_limit(&self) -> Duration {
        self.options.unavailable_timeout.max(LEAST_ANSWER_LIMIT)
    }

    /// How old the confirmed time can be while the lock is certainly held. Even waiters that do not read announcements
    /// end a connection only after twice this time of silence.
    fn doubtless_age(&self) -> Duration {
        self.options.unavailable_timeout.min(self.options.terms().certain_for()) / 2
    }

    /// Like [`verify`](Self::verify), but asks the server only if the data that has arrived leaves a doubt.
    pub(crate) fn check(&self) -> Result<()> {
        let (connection, attempt) = self.hold()?;
        let is_fresh = connection.catch_up(self.doubtless_age());
        if !(if self.options.reconnect { self.is_held() } else { is_fresh }) {
            return self.verify(Instant::now() + self.answer_limit());
        }
        let inner = self.inner();
        match &inner.state {
            LockState::Held(_) if inner.latest == attempt => Ok(()),
            state => Err(state.not_held()),
        }
    }

    fn is_latest(&self, only: Option<HoldId>) -> bool {
        only.is_none_or(|hold| hold == self.latest_hold())
    }

    /// The connection of a held lock, and the attempt that has acquired it.
    fn hold(&self) -> Result<(Arc<Connection>, AttemptId)> {
        let inner = self.inner();
        match &inner.state {
            LockState::Held(held) => Ok((held.connection.clone(), inner.latest)),
            state => Err(state.not_held()),
        }
    }

    /// Sends a health check and waits for it until the given time. Fails if it does not come back, or if the lock is
    /// not held.
    pub(crate) fn verify(&self, until: Instant) -> Result<()> {
        let asked = Instant::now();
        let (connection, attempt) = self.hold()?;
        connection.verify(&self.names);
        let done = |inner: &Inner| match &inner.state {
            LockState::Held(held) if inner.latest == attempt => {
                held.verified.is_some_and(|at| at >= asked)
            }
            _ => true,
        };
        let (inner, in_time) = self.wait(self.inner(), Some(until), done);
        match &inner.state {
            LockState::Held(_) if inner.latest == attempt && in_time => Ok(()),
            LockState::Held(_) if inner.latest == attempt => {
                let text = "the server has not confirmed the lock in time; it may be lost";
                Err(Error::new(Status::Timeout, text))
            }
            state => Err(state.not_held()),
        }
    }

    /// Cancels the current acquire.
    pub(crate) fn cancel(&self, only: Option<HoldId>) {
        let mut inner = self.inner();
        if let LockState::Acquiring(acquiring) = &mut inner.state
            && self.is_latest(only)
        {
            acquiring.cancelled = true;
            self.wake(&mut inner);
        }
    }

    /// Ends the use of the lock. See [`Lock::close`](crate::Lock::close).
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        // The callbacks go first, so that none reports the cancelled acquire. Waiting for running callbacks comes last,
        // when the lock is free.
        let acquired = self.acquired.retire();
        self.cancel(None);
        self.abandon(None);
        if let Some(events) = self.events.get() {
            events.forget(&self.closed);
        }
        self.lost.set(None);
        acquired.wait();
    }

    /// Releases the lock. First reads everything that has arrived, including the end of the connection. If the server
    /// has been silent for so long that the lock may be lost, waits for its answer.
    pub(crate) fn release(&self, only: Option<HoldId>) -> Result<()> {
        let (ask, limit) = self.plain_release();
        self.release_asking(only, ask, |now| now + limit)
    }

    /// When a plain release asks the server, and how long it then waits.
    pub(super) fn plain_release(&self) -> (Ask, Duration) {
        // A pause that the hold would survive must not turn its release into a loss.
        let limit = self.answer_limit().max(self.options.terms().certain_for());
        // A reservation is certain until the deadline.
        let doubtless = if self.options.reconnect { Duration::MAX } else { self.doubtless_age() };
        (Ask::After(doubtless), limit)
    }

    /// Releases the lock, and waits until the server has confirmed that it was held until now.
    pub(crate) fn release_wait(&self, only: Option<HoldId>, until: Instant) -> Result<()> {
        self.release_asking(only, Ask::Always, |_| until)
    }

    /// Releases the lock without waiting, for a caller that does not need the result.
    pub(crate) fn abandon(&self, only: Option<HoldId>) {
        let _ = self.release_asking(only, Ask::Never, |now| now);
    }

    fn release_asking(
        &self,
        only: Option<HoldId>,
        ask: Ask,
        until: impl Fn(Instant) -> Instant,
    ) -> Result<()> {
        let outcome = match self.least_hold_ends() {
            Some(end) => self.release_late(only, ask, end),
            None => self.send_leave(only, ask).and_then(|leave| self.finish_leave(leave, until)),
        };
        outcome.map_err(|error| {
            let loss = only.and_then(|hold| self.inner().lost_holds.take(hold));
            loss.as_ref().map_or(error, lost_error)
        })
    }

    /// Until when `hold_at_least` keeps the present hold. `None` if that time is over.
    fn least_hold_ends(&self) -> Option<Instant> {
        if self.options.hold_at_least.is_zero() {
            return None;
        }
        self.options.least_hold_ends(self.hold.granted_at()?)
    }

    /// Ends the hold for the program, and keeps the lock until `end`.
    fn release_late(&self, only: Option<HoldId>, ask: Ask, end: Instant) -> Result<()> {
        let held = if let Ask::Never = ask { Ok(()) } else { self.check() };
        self.leave_at(only, end).and(held)
    }

    /// Frees the lock object at once, and leaves the lock channel at this time.
    pub(super) fn leave_at(&self, only: Option<HoldId>, time: Instant) -> Result<()> {
        // A holder that is away stays away. Its reservation keeps others out until it expires.
        let (connection, attempt, _) = self.begin_release(only, false)?;
        let outcome = self.end_release(attempt, Ok(()), Ask::Never);
        self.inner().late_leaves.add(self.late_leave(connection, attempt), time);
        outcome
    }

    pub(super) fn late_leave(&self, connection: Arc<Connection>, attempt: AttemptId) -> LateLeave {
        let (pool, names) = (self.pool.clone(), self.names.clone());
        LateLeave { pool, names, connection, attempt, alarm: Alarm::default() }
    }

    pub(super) fn send_leave(&self, only: Option<HoldId>, ask: Ask) -> Result<SentLeave> {
        if self.options.reconnect {
            self.lose_if_overdue();
        }
        let (connection, attempt, absence) = self.begin_release(only, true)?;
        let stopped = connection.release(&self.names, attempt, ask);
        absence.into_iter().for_each(|absence| absence.task.release());
        Ok(SentLeave { connection, attempt, ask, stopped })
    }

    /// Waits for the server's answer if the result depends on it, and frees the lock object.
    pub(super) fn finish_leave(
        &self,
        leave: SentLeave,
        until: impl Fn(Instant) -> Instant,
    ) -> Result<()> {
        let SentLeave { connection, attempt, ask, stopped } = leave;
        // Another connection removes the reservation.
        let awaits_removal =
            self.options.reconnect && stopped == Stopped::Ended && matches!(ask, Ask::Always);
        let proof = match stopped {
            _ if awaits_removal => self.await_proof(&connection, attempt, until(Instant::now())),
            Stopped::Unproven => self.await_proof(&connection, attempt, until(Instant::now())),
            _ => Ok(()),
        };
        let outcome = self.end_release(attempt, proof, ask);
        if let Stopped::Held | Stopped::Unproven = stopped {
            match &outcome {
                Err(error) if error.status() == Status::Lost => self.pool.discard(&connection),
                _ => self.pool.give_back(connection),
            }
        }
        outcome
    }

    /// Reports the loss of a hold whose deadline has passed before the keep-alive thread could notice.
    fn lose_if_overdue(&self) {
        let mut inner = self.inner();
        if let LockState::Held(held) = &inner.state
            && !self.is_held()
        {
            let (connection, attempt) = (held.connection.clone(), inner.latest);
            let message =
                "the server has not confirmed the lock within the session timeout".to_owned();
            self.lose(&mut inner, Loss { reason: LossReason::Unresponsive, message });
            drop(inner);
            connection.desert(&self.names, attempt);
        }
    }

    fn begin_release(
        &self,
        only: Option<HoldId>,
        frees_now: bool,
    ) -> Result<(Arc<Connection>, AttemptId, Option<Box<Absence>>)> {
        let mut inner = self.inner();
        if !self.is_latest(only) {
            return Err(not_held_error());
        }
        let LockState::Held(held) = &mut inner.state else {
            return Err(inner.state.take_loss().unwrap_or_else(|| inner.state.not_held()));
        };
        let (holder, connection, absence) =
            (held.holder, held.connection.clone(), held.absence.take());
        inner.state = LockState::Releasing(Releasing {
            holder,
            confirmed: false,
            frees_now,
            was_away: absence.is_some(),
        });
        self.hold.end();
        self.pool.counters().holds_no_more();
        // Threads that wait in `verify` can return now.
        self.wake_sleepers(&inner);
        Ok((connection, inner.latest, absence))
    }

    /// Waits for the server's answer, which shows whether the lock was held until the release.
    fn await_proof(
        &self,
        connection: &Connection,
        attempt: AttemptId,
        until: Instant,
    ) -> Result<()> {
        let done = |inner: &Inner| match &inner.state {
            LockState::Releasing(releasing) => inner.latest != attempt || releasing.confirmed,
            _ => true,
        };
        let (inner, in_time) = self.wait(self.inner(), Some(until), done);
        drop(inner);
        if !in_time {
            // This process may have been suspended in between, with the answer unread.
            connection.catch_up(Duration::MAX);
        }
        match done(&self.inner()) {
            true => Ok(()),
            false => {
                let text = "the server has not confirmed the release in time";
                Err(Error::new(Status::Timeout, text))
            }
        }
    }

    fn end_release(&self, attempt: AttemptId, proof: Result<()>, ask: Ask) -> Result<()> {
        let mut inner = self.inner();
        let is_own = inner.latest == attempt;
        if let (Err(error), Ask::After(_), LockState::Releasing(_)) = (&proof, ask, &inner.state)
            && is_own
        {
            self.lose(&mut inner, Loss::of(LossReason::Unresponsive, error));
        }
        match &inner.state {
            LockState::Releasing(releasing) if is_own => {
                log::info!(
                    channel = self.names.channel(), holder:% = releasing.holder, state = "released";
                    "released"
                );
                inner.state = LockState::Idle;
                proof
            }
            LockState::Lost(_) if is_own => inner.state.take_loss().map_or(Ok(()), Err),
            // The lock was lost just now, and another thread has acquired it again.
            _ => Err(Error::new(Status::Lost, "the lock was lost while it was released")),
        }
    }
}
