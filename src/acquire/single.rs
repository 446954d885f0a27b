//! One lock as a lock object: each function begins a job of its machine, and drives it or leaves it to the keep-alive thread.

use std::sync::Arc;
use std::time::Instant;

use super::callbacks::{AcquiredCallback, Retired};
use super::driver::{Caller, Progress, drive, finish};
use super::handle::Handle;
use super::lock_core::{LockCore, Watcher, now};
use super::lockable::Lockable;
use super::random::{arrival, random};
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::base::options::Wait;
use crate::keepalive::uptime;
use crate::machine::{HoldId, Job, Machine, Release, cancelled_error, not_held_error};
use crate::protocol::Mode;
use crate::protocol::hold::Certainty;
use crate::session::AttemptId;

/// A check of a hold that is on its way.
pub(super) struct Check {
    attempt: AttemptId,
    /// When the server was asked. `None` if there was no need.
    asked: Option<Instant>,
    until: Instant,
}

impl LockCore {
    /// Begins an acquire, which the caller has to drive. Fails if the lock object is closed or in use.
    pub(super) fn begin(&self, mode: Mode, wait: Wait) -> Result<HoldId> {
        let (login, random) =
            ((self.pool.target().learned(), self.pool.credentials().begin()), random());
        let mut inner = self.inner();
        let hold = self.handle.begin(wait, |hold, wait| {
            let mut contention = self.pool.busy_locks.contention(self.names.channel(), uptime);
            // Recipes rely on meeting their rivals on the lock channel.
            contention.crowd &= !self.handle.is_part();
            inner.machine.expect(contention);
            inner.machine.acquire(hold, mode, wait, arrival(), random, Instant::now())
        })?;
        inner.login = login;
        inner.login.1.follows_term = self.handle.follows_term();
        Ok(hold)
    }

    /// Leaves an acquire to the keep-alive thread. Returns `false` if it has got the lock already.
    fn leave_to_keep_alive(
        self: &Arc<Self>,
        hold: HoldId,
        done: Option<AcquiredCallback>,
    ) -> Result<bool> {
        let (mut started, mut inner) = (lock(&self.started), self.inner());
        if !inner.machine.is_acquiring(hold) {
            return Ok(false);
        }
        if let Err(error) = self.alarm.start(self.clone()) {
            self.change(&mut inner, |machine, now| {
                machine.abort(Job::Acquire(hold), error.message(), now.instant)
            });
            return Err(error);
        }
        *started = Some(hold);
        self.handle.report_to(done);
        self.alarm.wake();
        Ok(true)
    }

    /// The result for the thread of a granted acquire. The close of a lock object has released its hold.
    fn unless_closed(&self, hold: HoldId) -> Result<()> {
        if !self.handle.is_closed() {
            return Ok(());
        }
        self.remove_period(Some(hold));
        Err(cancelled_error())
    }

    /// Begins [`Lockable::check`].
    pub(super) fn begin_check(&self, until: Option<Instant>) -> Result<Check> {
        let (asked, inner) = (Instant::now(), self.inner());
        let ((attempt, _), settings) = (inner.machine.held()?, inner.machine.settings());
        let (doubtless, limit) = (settings.doubtless_age(), settings.answer_limit());
        let connection = inner.machine.connection().cloned().ok_or_else(not_held_error)?;
        drop(inner);
        let is_certain = until.is_none() && {
            let is_fresh = connection.catch_up(doubtless);
            let is_believed = || self.certainty().is_some_and(|hold| hold.left.is_some());
            if self.handle.options.reconnect { is_believed() } else { is_fresh }
        };
        if !is_certain {
            connection.verify(&self.names);
        }
        Ok(Check {
            attempt,
            asked: (!is_certain).then_some(asked),
            until: until.unwrap_or(asked + limit),
        })
    }

    /// Waits for the answer to a check.
    pub(super) fn finish_check(&self, check: Check) -> Result<()> {
        let mut inner = self.inner();
        loop {
            // The keep-alive thread may be late.
            if inner.machine.has_reached_limit(now()) {
                self.change(&mut inner, Machine::expire);
            }
            match inner.machine.held()? {
                (attempt, _) if attempt != check.attempt => return Err(not_held_error()),
                (_, verified) if verified >= check.asked => return Ok(()),
                _ if Instant::now() < check.until => inner = self.sleep(inner, Some(check.until)),
                _ => {
                    let text = "the server has not confirmed the lock in time; it may be lost";
                    return Err(Error::new(Status::Timeout, text));
                }
            }
        }
    }

    /// Checks those of the locks that will linger, and waits no longer than their release may.
    pub(super) fn check_lingering(cores: &[Arc<Self>], how: Release) -> Result<()> {
        let lingering =
            cores.iter().filter(|core| core.inner().machine.lingers_until(now()).is_some());
        // A confirmed release needs a new answer of the server. The others ask only in doubt.
        let until = if let Release::Confirmed(until) = how { Some(until) } else { None };
        let checks: Vec<_> = lingering.map(|core| (core, core.begin_check(until))).collect();
        checks.into_iter().try_for_each(|(core, check)| match how {
            Release::Unconfirmed => check.map(drop),
            _ => core.finish_check(check?),
        })
    }

    /// Ends the hold for the program. The caller has to drive the job that it gets.
    pub(super) fn begin_release(&self, only: Option<HoldId>, how: Release) -> Result<Option<Job>> {
        self.change(&mut self.inner(), |machine, now| machine.release(only, how, now))
    }
}

impl Lockable for LockCore {
    fn handle(&self) -> &Handle {
        &self.handle
    }

    fn acquire(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<HoldId> {
        let hold = self.begin(mode, wait)?;
        finish(&self, Job::Acquire(hold))?;
        self.unless_closed(hold).map(|()| hold)
    }

    fn start(
        self: Arc<Self>,
        mode: Mode,
        wait: Wait,
        done: Option<AcquiredCallback>,
    ) -> Result<HoldId> {
        let hold = self.begin(mode, wait)?;
        self.leave_to_keep_alive(hold, done).map(|_| hold)
    }

    fn start_here(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<bool> {
        let hold = self.begin(mode, wait)?;
        match drive(&self, Job::Acquire(hold), Caller::Brief) {
            Progress::Ended(outcome) => outcome?,
            Progress::Pending(_) if self.leave_to_keep_alive(hold, None)? => return Ok(false),
            Progress::Pending(_) => {}
        }
        self.unless_closed(hold).map(|()| true)
    }

    fn cancel(&self, only: Option<HoldId>) {
        self.tell(&mut self.inner(), |machine, _| machine.cancel(only));
        let Some(hold) = only else { return };
        let started = lock(&self.started);
        if *started == only {
            // A cancelled acquire does not wait for anything.
            drive(self, Job::Acquire(hold), Caller::Polling);
        }
    }

    fn certainty(&self) -> Option<Certainty> {
        self.status.certainty(uptime)
    }

    fn check(&self, until: Option<Instant>) -> Result<()> {
        self.finish_check(self.begin_check(until)?)
    }

    fn parts(&self) -> Vec<Arc<LockCore>> {
        Vec::from_iter(self.own.upgrade())
    }

    fn fencing_token(&self) -> Option<u64> {
        self.inner().machine.token()
    }

    fn give_period_back(&self, only: Option<HoldId>) -> bool {
        self.remove_period(only)
    }

    fn end_hold(&self, only: Option<HoldId>, how: Release) -> Result<()> {
        self.begin_release(only, how)?.map_or(Ok(()), |job| finish(self, job))
    }

    fn begin_close(&self) -> Retired<Result<()>> {
        let mut inner = self.inner();
        let retired = self.handle.begin_close();
        self.tell(&mut inner, |machine, _| machine.close());
        retired
    }
}
