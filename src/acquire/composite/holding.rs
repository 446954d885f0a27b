//! A composite as a lock object: each function acts on all parts that are held.

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use super::part::loss_of_whole;
use super::state::{Composite, Grant, Outlet, State};
use crate::acquire::acquire::cancelled_error;
use crate::acquire::callbacks::{AcquiredCallback, CallbackSlot};
use crate::acquire::events::EventQueue;
use crate::acquire::hold_id::HoldId;
use crate::acquire::lock_core::LockCore;
use crate::acquire::lock_state::{lost_error, not_held_error};
use crate::acquire::lockable::{CancelNow, Lockable};
use crate::base::error::{Result, Status};
use crate::base::fork::Generation;
use crate::base::loss::Loss;
use crate::base::mutex::lock;
use crate::base::options::{LockOptions, Wait};
use crate::protocol::{HolderId, Mode};
use crate::session::Ask;

impl Composite {
    fn held(&self) -> Option<Arc<Grant>> {
        self.generation.is_ours().then(|| lock(&self.grant).clone()).flatten()
    }

    /// The part that describes the whole: the last one that is held, or one that is being acquired.
    fn describe<T>(&self, ask: impl Fn(&LockCore) -> Option<T>) -> Option<T> {
        lock(&self.inner).parts.iter().rev().find_map(|part| ask(&part.core))
    }

    fn check_each(&self, check: impl Fn(&LockCore) -> Result<()>) -> Result<()> {
        let grant = self.held();
        let outcome = grant.iter().flat_map(|grant| &grant.cores).try_for_each(|core| check(core));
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

    fn begin_release(&self, only: Option<HoldId>) -> Result<Arc<Grant>> {
        let mut inner = lock(&self.inner);
        let is_latest = only.is_none_or(|hold| hold == self.latest_hold());
        if let State::Held = inner.state {
            self.look(&mut inner);
        }
        let mut loss = only.and_then(|hold| inner.lost_holds.take(hold));
        if let (State::Lost(latest), true) = (&inner.state, is_latest) {
            (loss, inner.state) = (Some(latest.clone()), State::Idle);
        }
        let grant = lock(&self.grant).take_if(|_| is_latest);
        let grant = grant.ok_or_else(|| loss.as_ref().map_or_else(not_held_error, lost_error))?;
        inner.state = State::Releasing;
        self.alarm.end();
        Ok(grant)
    }

    /// Releases all parts, and only then waits for the server. `asks` says when a part asks it, and until when it waits.
    fn release_each(
        &self,
        only: Option<HoldId>,
        asks: impl Fn(&LockCore) -> (Ask, Instant),
    ) -> Result<()> {
        let grant = self.begin_release(only)?;
        let cores = grant.cores.iter().rev();
        let outcome = match self.options.least_hold_ends(grant.since) {
            Some(end) => first_error(cores.map(|core| core.leave_at(None, end))),
            None => {
                let send = |core: &LockCore| {
                    let (ask, until) = asks(core);
                    core.send_leave(None, ask).map(|leave| (leave, until))
                };
                let sent: Vec<_> = cores.map(|core| (core, send(core))).collect();
                let finished = sent.into_iter().map(|(core, sent)| {
                    sent.and_then(|(leave, until)| core.finish_leave(leave, |_| until))
                });
                first_error(finished)
            }
        };
        let mut inner = lock(&self.inner);
        let is_lost = outcome.as_ref().is_err_and(|error| error.status() == Status::Lost);
        let mut losses = grant
            .cores
            .iter()
            .filter_map(|core| Some(loss_of_whole(core, &core.loss_of(core.latest_hold())?)));
        if is_lost && let Some(loss) = losses.next() {
            self.lose(&mut inner, loss);
            inner.lost_holds.take(self.latest_hold());
        }
        inner.state = State::Idle;
        outcome
    }
}

/// Runs all steps, also after an error.
fn first_error(steps: impl Iterator<Item = Result<()>>) -> Result<()> {
    steps.reduce(Result::and).unwrap_or(Ok(()))
}

impl Lockable for Composite {
    fn name(&self) -> &str {
        &self.reporter.name
    }

    fn options(&self) -> &LockOptions {
        &self.options
    }

    fn generation(&self) -> Generation {
        self.generation
    }

    fn events(&self) -> &EventQueue {
        &self.reporter.events
    }

    fn lost(&self) -> &CallbackSlot<Loss> {
        &self.lost
    }

    fn set_tag(&self, tag: usize) {
        self.reporter.tag.store(tag, Ordering::Relaxed);
    }

    fn acquire(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<HoldId> {
        let (sender, receiver) = mpsc::channel();
        let hold = self.begin(mode, wait, || Outlet::Thread(sender))?;
        receiver.recv().unwrap_or_else(|_| Err(cancelled_error())).map(|()| hold)
    }

    fn start(
        self: Arc<Self>,
        mode: Mode,
        wait: Wait,
        done: Option<AcquiredCallback>,
    ) -> Result<(HoldId, CancelNow)> {
        // The callback is dropped outside the mutex if this fails: its drop runs code of the program.
        let mut done = done;
        let outlet =
            || done.take().map_or(Outlet::Queue, |done| Outlet::Callback(self.acquired.add(done)));
        let hold = self.begin(mode, wait, outlet)?;
        Ok((hold, Box::new(move || self.cancel(Some(hold)))))
    }

    fn start_here(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<bool> {
        self.begin(mode, wait, || Outlet::Queue).map(|_| false)
    }

    fn cancel(&self, only: Option<HoldId>) {
        let mut inner = lock(&self.inner);
        if matches!(inner.state, State::Acquiring(..))
            && only.is_none_or(|hold| hold == self.latest_hold())
        {
            self.fail(&mut inner, cancelled_error());
        }
    }

    fn latest_hold(&self) -> HoldId {
        HoldId(self.latest_hold.load(Ordering::Acquire))
    }

    fn is_held(&self) -> bool {
        self.held().is_some_and(|grant| grant.cores.iter().all(|core| core.is_held()))
    }

    fn verified_age(&self) -> Option<Duration> {
        let oldest = |age: Duration, core: &Arc<LockCore>| Some(age.max(core.verified_age()?));
        self.held()?.cores.iter().try_fold(Duration::ZERO, oldest)
    }

    fn check(&self) -> Result<()> {
        self.check_each(LockCore::check)
    }

    fn verify(&self, until: Instant) -> Result<()> {
        self.check_each(|core| core.verify(until))
    }

    fn loss_of(&self, hold: HoldId) -> Option<Loss> {
        lock(&self.inner).lost_holds.get(hold).cloned()
    }

    fn id(&self) -> Option<HolderId> {
        self.describe(LockCore::id)
    }

    fn client_name(&self) -> Option<String> {
        self.describe(LockCore::client_name)
    }

    fn fencing_token(&self, name: Option<&str>) -> Option<u64> {
        let grant = self.held()?;
        let Some(name) = name else { return grant.token };
        grant.cores.iter().find(|core| core.name() == name)?.fencing_token()
    }

    fn slot(&self) -> Option<u32> {
        self.held()?.slot
    }

    fn release(&self, only: Option<HoldId>) -> Result<()> {
        self.release_each(only, |core| {
            let (ask, limit) = core.plain_release();
            (ask, Instant::now() + limit)
        })
    }

    fn release_wait(&self, only: Option<HoldId>, until: Instant) -> Result<()> {
        self.release_each(only, |_| (Ask::Always, until))
    }

    fn abandon(&self, only: Option<HoldId>) {
        let _ = self.release_each(only, |_| (Ask::Never, Instant::now()));
    }

    fn close(&self) {
        // Under the mutex, so that no acquire adds a callback afterwards.
        let inner = lock(&self.inner);
        self.reporter.closed.store(true, Ordering::Release);
        drop(inner);
        let acquired = self.acquired.retire();
        self.cancel(None);
        self.abandon(None);
        if let Some(events) = self.reporter.events.get() {
            events.forget(&self.reporter.closed);
        }
        self.lost.set(None);
        acquired.wait();
    }

    fn is_closed(&self) -> bool {
        self.reporter.closed.load(Ordering::Acquire)
    }
}
