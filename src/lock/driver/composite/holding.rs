//! A composite as a lock object: each function acts on all parts that are held.

use std::sync::Arc;
use std::time::Instant;

use super::parts::loss_of_whole;
use super::state::{Composite, Grant, Inner, State};
use crate::base::error::{Result, Status};
use crate::base::mutex::lock;
use crate::base::oneshot::Oneshot;
use crate::base::options::Wait;
use crate::lock::driver::callbacks::{AcquiredCallback, Retired};
use crate::lock::driver::handle::Handle;
use crate::lock::driver::lingering::LingeringLocks;
use crate::lock::driver::lock_core::LockCore;
use crate::lock::driver::lockable::Lockable;
use crate::lock::driver::operation::Operation;
use crate::lock::state::{HoldId, Release, cancelled_error, lost_error, not_held_error};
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

    fn end_release(&self, grant: &Grant, outcome: Result<()>) -> Result<()> {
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

    fn end_check(&self, grant: Option<Arc<Grant>>, outcome: Result<()>) -> Result<()> {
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
}

impl Lockable for Composite {
    fn handle(&self) -> &Handle {
        &self.handle
    }

    fn acquire(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<HoldId> {
        let (sender, receiver) = Oneshot::with_sender();
        let hold = self.begin(mode, wait, || self.handle.report_to_thread(sender))?;
        receiver.wait().unwrap_or_else(|| Err(cancelled_error())).map(|()| hold)
    }

    fn start(
        self: Arc<Self>,
        mode: Mode,
        wait: Wait,
        mut done: Option<AcquiredCallback>,
    ) -> Result<HoldId> {
        // `take` leaves the callback here if `begin` fails. Dropping it runs code of the program, which must not happen under the
        // mutex.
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

    /// Sends the checks of all parts before it waits for any answer.
    fn check(self: Arc<Self>, until: Option<Instant>) -> Operation {
        let grant = self.held();
        let checks = Operation::checks(grant.iter().flat_map(|grant| &grant.cores), until);
        checks.map(move |outcome| self.end_check(grant, outcome))
    }

    fn parts(&self) -> Vec<Arc<LockCore>> {
        let all = || lock(&self.inner).parts.cores().cloned().collect();
        self.held().map_or_else(all, |grant| grant.cores.clone())
    }

    fn report_parts_to(&self, lingering: &Arc<LingeringLocks>) {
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
    fn end_hold(self: Arc<Self>, only: Option<HoldId>, how: Release) -> Operation {
        let grant = match self.begin_release(only, how) {
            Ok(grant) => grant,
            Err(error) => return Err(error).into(),
        };
        let releases =
            Operation::on_all(grant.cores.iter().rev(), |core| core.send_release(None, how));
        {
            let Inner { recipe, parts, .. } = &mut *lock(&self.inner);
            recipe.released(parts);
        }
        releases.map(move |outcome| self.end_release(&grant, outcome))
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
