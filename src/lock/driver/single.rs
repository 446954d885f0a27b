//! One lock as a lock object: each function begins a job of its machine, and drives it or leaves it to the keep-alive thread.

use std::sync::Arc;
use std::time::Instant;

use super::actions::{Caller, Progress, drive, finish};
use super::callbacks::{AcquiredCallback, Retired};
use super::handle::Handle;
use super::lock_core::{LockCore, Watcher};
use super::lockable::Lockable;
use super::operation::{Awaited, Operation};
use super::random::{arrival, random};
use crate::base::error::Result;
use crate::base::mutex::lock;
use crate::base::options::Wait;
use crate::lock::state::{HoldId, Job, Release, cancelled_error};
use crate::protocol::Mode;
use crate::protocol::hold::Certainty;
use crate::runtime::uptime;

impl LockCore {
    /// Begins an acquire, which the caller has to drive. Fails if the lock object is closed or in use.
    pub(super) fn begin(&self, mode: Mode, wait: Wait) -> Result<HoldId> {
        let login_facts = self.pool.target().learned();
        let login_retry = self.pool.credentials().begin();
        let random = random();
        let mut inner = self.inner();
        let hold = self.handle.begin(wait, |hold, wait| {
            let mut contention = self.pool.busy_locks.contention(self.names.channel(), uptime);
            // Recipes rely on meeting their rivals on the lock channel.
            contention.crowd &= !self.handle.is_part();
            inner.machine.expect(contention);
            inner.machine.acquire(hold, mode, wait, arrival(), random, Instant::now())
        })?;
        inner.login_facts = login_facts;
        inner.login_retry = login_retry;
        inner.login_retry.follows_term = self.handle.follows_term();
        Ok(hold)
    }

    /// Hands an acquire over to the keep-alive thread. Returns `false` if the lock was granted meanwhile.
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

    /// Turns a grant into `Cancelled` if another thread has closed the lock object meanwhile, which has released the hold.
    fn unless_closed(&self, hold: HoldId) -> Result<()> {
        if !self.handle.is_closed() {
            return Ok(());
        }
        self.remove_period(Some(hold));
        Err(cancelled_error())
    }

    /// Ends the hold for the program, and sends the release. Returns what to wait for, if the server still has to answer.
    pub(super) fn send_release(
        &self,
        only: Option<HoldId>,
        how: Release,
    ) -> Result<Option<Awaited>> {
        let job = self.change(&mut self.inner(), |machine, now| machine.release(only, how, now))?;
        let Some(job) = job else { return Ok(None) };
        match drive(self, job, Caller::Polling) {
            Progress::Ended(outcome) => outcome.map(|()| None),
            Progress::Pending(_) => Ok(Some(Awaited::Release(job))),
        }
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
            // One call is enough, because a cancelled acquire ends without waiting.
            drive(self, Job::Acquire(hold), Caller::Polling);
        }
    }

    fn certainty(&self) -> Option<Certainty> {
        self.status.certainty(uptime)
    }

    fn check(self: Arc<Self>, until: Option<Instant>) -> Operation {
        Operation::checks([&self], until)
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

    fn end_hold(self: Arc<Self>, only: Option<HoldId>, how: Release) -> Operation {
        Operation::on_all([&self], |core| core.send_release(only, how))
    }

    fn begin_close(&self) -> Retired<Result<()>> {
        let mut inner = self.inner();
        let retired = self.handle.begin_close();
        self.tell(&mut inner, |machine, _| machine.close());
        retired
    }
}
