//! A composite as a lock object: each function acts on all parts that are held.

use std::sync::{Arc, mpsc};
use std::time::Instant;

use super::parts::loss_of_whole;
use super::state::{Composite, Grant, Inner, State};
use crate::acquire::callbacks::{AcquiredCallback, Retired};
use crate::acquire::driver::{Caller, Progress, drive, finish};
use crate::acquire::handle::Handle;
use crate::acquire::lingering::Lingering;
use crate::acquire::lock_core::LockCore;
use crate::acquire::lockable::Lockable;
use crate::base::error::{Result, Status};
use crate::base::mutex::lock;
use crate::base::options::Wait;
use crate::machine::{HoldId, Job, Release, cancelled_error, lost_error, not_held_error};
use crate::protocol::Mode;
use crate::protocol::hold::Certainty;

impl Composite {
    fn held(&self) -> Option<Arc<Grant>> {
        self.handle.generation.is_ours().then(|| lock(&self.grant).clone()).flatten()
    }

    fn begin_release(&self, only: Option<HoldId>, how: Release) -> Result<Arc<Grant>> {
        let mut inner = lock(&self.inner);
        if let State::Held = inner.state {
            self.look(&mut inner);
        }
        if only.is_some_and(|hold| hold != self.handle.latest_hold()) {
            return Err(not_held_error());
        }
        if how != Release::Abandon {
            inner.granted.clear();
        }
        if let State::Lost(loss) = &inner.state {
            let error = lost_error(loss);
            inner.state = State::Idle;
            return Err(error);
        }
        let grant = lock(&self.grant).take().ok_or_else(not_held_error)?;
        self.handle.tally.holds_no_more();
        inner.state = State::Releasing;
        self.alarm.end();
        Ok(grant)
    }
}

/// Sends the release of a part. Returns its job if that has to wait for the server.
fn send_release(core: &LockCore, how: Release) -> Result<Option<Job>> {
    let Some(job) = core.begin_release(None, how)? else { return Ok(None) };
    match drive(core, job, Caller::Polling) {
        Progress::Ended(outcome) => outcome.map(|()| None),
        Progress::Pending(_) => Ok(Some(job)),
    }
}

impl Lockable for Composite {
    fn handle(&self) -> &Handle {
        &self.handle
    }

    fn acquire(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<HoldId> {
        let (sender, receiver) = mpsc::channel();
        let hold = self.begin(mode, wait, || self.handle.report_to_thread(sender))?;
        receiver.recv().unwrap_or_else(|_| Err(cancelled_error())).map(|()| hold)
    }

    fn start(
        self: Arc<Self>,
        mode: Mode,
        wait: Wait,
        mut done: Option<AcquiredCallback>,
    ) -> Result<HoldId> {
        // The callback is dropped outside the mutex if this fails: its drop runs code of the program.
        self.begin(mode, wait, || self.handle.report_to(done.take()))
    }

    fn cancel(&self, only: Option<HoldId>) {
        let mut inner = lock(&self.inner);
        if matches!(inner.state, State::Acquiring(_))
            && only.is_none_or(|hold| hold == self.handle.latest_hold())
        {
            self.fail(&mut inner, cancelled_error());
        }
    }

    fn certainty(&self) -> Option<Certainty> {
        let least = |a: Certainty, b: Certainty| Certainty {
            age: a.age.max(b.age),
            left: a.left.min(b.left),
        };
        self.held()?.cores.iter().map(|core| core.certainty()).reduce(|a, b| Some(least(a?, b?)))?
    }

    /// Asks for all parts, and only then waits for the server.
    fn check(&self, until: Option<Instant>) -> Result<()> {
        let grant = self.held();
        let cores = grant.iter().flat_map(|grant| &grant.cores);
        let checks: Vec<_> = cores.map(|core| (core, core.begin_check(until))).collect();
        let outcome = checks.into_iter().try_for_each(|(core, check)| core.finish_check(check?));
        let mut inner = lock(&self.inner);
        if let State::Held = inner.state {
            self.look(&mut inner);
        }
        match (&inner.state, grant.zip(self.held())) {
            (State::Lost(loss), _) => Err(lost_error(loss)),
            (_, Some((checked, now))) if Arc::ptr_eq(&checked, &now) => outcome,
            _ => Err(not_held_error()),
        }
    }

    fn parts(&self) -> Vec<Arc<LockCore>> {
        let all = || lock(&self.inner).parts.cores().cloned().collect();
        self.held().map_or_else(all, |grant| grant.cores.clone())
    }

    fn report_parts_to(&self, lingering: &Arc<Lingering>) {
        let parts = &mut lock(&self.inner).parts;
        parts.cores().for_each(|core| lingering.add(core));
        parts.lingering = Arc::downgrade(lingering);
    }

    fn fencing_token(&self) -> Option<u64> {
        self.held()?.token
    }

    fn slots(&self) -> Vec<u32> {
        self.held().map(|grant| grant.slots.clone()).unwrap_or_default()
    }

    fn give_period_back(&self, only: Option<HoldId>) -> bool {
        let inner = lock(&self.inner);
        let is_meant = match only {
            Some(hold) => hold == self.handle.latest_hold(),
            None => matches!(inner.state, State::Held | State::Lost(_)),
        };
        let granted = inner.granted.iter().filter(|_| is_meant);
        granted.filter(|(core, hold)| core.remove_period(Some(*hold))).count() > 0
    }

    /// Releases all parts, and only then waits for the server.
    fn end_hold(&self, only: Option<HoldId>, how: Release) -> Result<()> {
        let grant = self.begin_release(only, how)?;
        let sent: Vec<_> =
            grant.cores.iter().rev().map(|core| (core, send_release(core, how))).collect();
        {
            let Inner { recipe, parts, .. } = &mut *lock(&self.inner);
            recipe.released(parts);
        }
        let ended =
            sent.into_iter().map(|(core, job)| job?.map_or(Ok(()), |job| finish(core, job)));
        // All parts have to end, also after an error.
        let outcome = ended.reduce(Result::and).unwrap_or(Ok(()));
        let mut inner = lock(&self.inner);
        let loss_of = |core: &Arc<LockCore>| {
            Some(loss_of_whole(core, &core.handle.take_loss(core.handle.latest_hold())?))
        };
        if outcome.as_ref().is_err_and(|error| error.status() == Status::Lost)
            && let Some(loss) = grant.cores.iter().find_map(loss_of)
        {
            self.lose(&mut inner, loss);
            self.handle.take_loss(self.handle.latest_hold());
        }
        inner.state = State::Idle;
        outcome
    }

    fn begin_close(&self) -> Retired<Result<()>> {
        let mut inner = lock(&self.inner);
        let retired = self.handle.begin_close();
        if let State::Acquiring(_) = inner.state {
            self.fail(&mut inner, cancelled_error());
        }
        retired
    }
}
