//! The acquire of a composite, and its loss. The keep-alive thread runs `look` after each change of a part.

use std::sync::Arc;
use std::time::Instant;

use super::recipe::{Granted, Limit, Parts};
use super::state::{Composite, Grant, Inner, State};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::{Loss, LossReason};
use crate::base::mutex::lock;
use crate::base::options::Wait;
use crate::lock::driver::lockable::Lockable;
use crate::lock::state::{HoldId, Release, in_use_error};
use crate::protocol::Mode;
use crate::runtime::{Task, uptime};

impl Composite {
    /// Begins an acquire. `report` runs before the first step, and has to tell the handle where the result goes.
    pub(super) fn begin(
        self: &Arc<Self>,
        mode: Mode,
        wait: Wait,
        report: impl FnOnce(),
    ) -> Result<HoldId> {
        if mode == Mode::Shared {
            let text = "a semaphore has no shared mode, and a lock set has a mode for each name";
            return Err(Error::new(Status::Invalid, text));
        }
        let mut inner = lock(&self.inner);
        let hold = self.handle.begin(wait, |_, wait| {
            if !matches!(inner.state, State::Idle | State::Lost(_)) {
                return Err(in_use_error());
            }
            self.alarm.start(self.clone())?;
            inner.state = State::Acquiring(Limit::of(wait, Instant::now()));
            inner.granted.clear();
            Ok(())
        })?;
        report();
        inner.restart();
        self.look(&mut inner);
        Ok(hold)
    }

    /// Lets the recipe continue the acquire, or checks whether a part of the hold is lost.
    pub(super) fn look(&self, inner: &mut Inner) {
        // Clear the timer before reading the parts. Clearing it afterwards would drop the wake-up of a change in between.
        self.alarm.set(None);
        match inner.state {
            State::Acquiring(limit) => match inner.recipe.step(&mut inner.parts, limit) {
                Ok(None) => {}
                Ok(Some(granted)) => self.grant(inner, granted),
                Err(error) => self.fail(inner, error),
            },
            State::Held => {
                if let Some(loss) = inner.parts.loss() {
                    self.lose(inner, loss);
                }
            }
            _ => {}
        }
    }

    fn grant(&self, inner: &mut Inner, Granted { main, slots }: Granted) {
        let token = main.and_then(|main| inner.parts.core(main)?.fencing_token());
        let cores = inner.parts.granted();
        let period = self.handle.options.hold_at_least;
        if !period.is_zero() {
            cores.iter().for_each(|core| _ = core.begin_period(period, true));
        }
        let (limit, granted_at) = (self.handle.options.hold_at_most, uptime());
        if !limit.is_zero() {
            for core in &cores {
                core.change(&mut core.inner(), |machine, _| machine.limit_hold(limit, granted_at));
            }
        }
        inner.granted =
            cores.iter().map(|core| (core.clone(), core.handle.latest_hold())).collect();
        *lock(&self.grant) = Some(Arc::new(Grant { cores, token, slots }));
        inner.state = State::Held;
        self.handle.acquired(Ok(()));
    }

    /// Gives up all parts, and ends the acquire with this error.
    pub(super) fn fail(&self, inner: &mut Inner, error: Error) {
        self.alarm.end();
        inner.restart();
        inner.state = State::Idle;
        self.handle.acquired(Err(error));
    }

    /// Ends the hold because one part is lost. The other parts stay held for the grace, while the program stops its work.
    pub(super) fn lose(&self, inner: &mut Inner, loss: Loss) {
        self.alarm.end();
        let grant = lock(&self.grant).take();
        self.handle.tally.holds_no_more();
        inner.state = State::Lost(loss.clone());
        self.handle.lose(loss);
        let end = Instant::now() + self.handle.options.grace_period();
        for core in grant.iter().flat_map(|grant| &grant.cores) {
            let _ = core.clone().release(None, Release::At(end)).wait();
        }
    }
}

impl Inner {
    fn restart(&mut self) {
        self.recipe.reset(&mut self.parts);
    }
}

impl Task for Composite {
    fn poll(&self) {
        if self.pool.is_blocked(None) {
            return self.alarm.put_off();
        }
        self.look(&mut lock(&self.inner));
    }

    fn abandon(&self, why: &str) {
        let (mut inner, error) = (lock(&self.inner), Error::new(Status::Internal, why));
        match inner.state {
            State::Acquiring(..) => self.fail(&mut inner, error),
            State::Held => self.lose(&mut inner, Loss::of(LossReason::Internal, &error)),
            _ => {}
        }
    }
}
