//! The acquire of a composite, and its loss. The keep-alive thread looks at it after each change of a part.

use std::mem::replace;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use super::part::Part;
use super::recipe::{Granted, Limit};
use super::state::{Composite, Grant, Inner, Outlet, State};
use crate::acquire::callbacks::fire_once;
use crate::acquire::events::EventKind;
use crate::acquire::hold_id::HoldId;
use crate::acquire::lock_state::{closed_error, in_use_error};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::{Loss, LossReason};
use crate::base::mutex::lock;
use crate::base::options::Wait;
use crate::keepalive::Task;
use crate::protocol::Mode;

/// The holds of single locks count from 1.
static NEXT_HOLD: AtomicU64 = AtomicU64::new(1 << 62);

impl Composite {
    /// Begins an acquire. `outlet` is called only if that succeeds.
    pub(super) fn begin(
        self: &Arc<Self>,
        mode: Mode,
        wait: Wait,
        outlet: impl FnOnce() -> Outlet,
    ) -> Result<HoldId> {
        if mode == Mode::Shared {
            let text = "a semaphore has no shared mode, and a lock set has a mode for each name";
            return Err(Error::new(Status::Invalid, text));
        }
        let mut inner = lock(&self.inner);
        if self.reporter.closed.load(Ordering::Acquire) {
            return Err(closed_error());
        }
        if !matches!(inner.state, State::Idle | State::Lost(_)) {
            return Err(in_use_error());
        }
        self.alarm.start(self.clone())?;
        lock(&self.reporter.troubles).clear();
        let hold = HoldId(NEXT_HOLD.fetch_add(1, Ordering::Relaxed));
        self.latest_hold.store(hold.0, Ordering::Release);
        let limit = Limit::of(if wait == Wait::Default { self.options.wait } else { wait });
        inner.state = State::Acquiring(limit, outlet());
        inner.restart();
        self.look(&mut inner);
        Ok(hold)
    }

    /// Acts on the changes of the parts.
    pub(super) fn look(&self, inner: &mut Inner) {
        // Unset first: every later change sets the timer again.
        self.alarm.set(None);
        match inner.state {
            State::Acquiring(limit, _) => match inner.advance(limit) {
                Ok(None) => {}
                Ok(Some(granted)) => self.grant(inner, granted),
                Err(error) => self.fail(inner, error),
            },
            State::Held => {
                if let Some(loss) = inner.parts.iter().find_map(Part::loss) {
                    self.lose(inner, loss);
                }
            }
            _ => {}
        }
    }

    fn grant(&self, inner: &mut Inner, Granted { main, slot }: Granted) {
        let token = main.and_then(|main| inner.parts[main].core.fencing_token());
        let held = inner.parts.iter().filter(|part| part.is_granted() || part.loss().is_some());
        let cores = held.map(|part| part.core.clone()).collect();
        *lock(&self.grant) = Some(Arc::new(Grant { cores, token, slot, since: Instant::now() }));
        self.report_end(replace(&mut inner.state, State::Held), Ok(()));
    }

    /// Ends the acquire without any part.
    pub(super) fn fail(&self, inner: &mut Inner, error: Error) {
        self.alarm.end();
        inner.restart();
        self.report_end(replace(&mut inner.state, State::Idle), Err(error));
    }

    fn report_end(&self, state: State, outcome: Result<()>) {
        let State::Acquiring(_, outlet) = state else { return };
        match outlet {
            Outlet::Thread(sender) => drop(sender.send(outcome)),
            Outlet::Callback(done) => fire_once(self.acquired.clone(), |slot| slot, done, outcome),
            Outlet::Queue => self.reporter.report(EventKind::Acquired(outcome)),
        }
    }

    /// The loss of one part is that of the whole. The others keep their locks during the grace.
    pub(super) fn lose(&self, inner: &mut Inner, loss: Loss) {
        self.alarm.end();
        let grant = lock(&self.grant).take();
        inner.state = State::Lost(loss.clone());
        inner.lost_holds.add(HoldId(self.latest_hold.load(Ordering::Acquire)), loss.clone());
        self.reporter.report(EventKind::Lost(loss.clone()));
        self.lost.fire(loss);
        let end = Instant::now() + self.options.grace_period();
        grant.iter().flat_map(|grant| &grant.cores).for_each(|core| drop(core.leave_at(None, end)));
    }
}

impl Inner {
    /// Gives up all parts, the first one last.
    fn restart(&mut self) {
        self.parts.iter_mut().rev().for_each(Part::give_up);
        self.recipe.restart();
    }

    /// Lets the recipe go on. It begins again if a part is lost on the way.
    fn advance(&mut self, limit: Limit) -> Result<Option<Granted>> {
        loop {
            let granted = self.recipe.advance(&mut self.parts, limit)?;
            let Some(loss) = self.parts.iter().find_map(Part::loss) else { return Ok(granted) };
            if limit.is_over() {
                let text = format!("a lock was lost during the acquire: {}", loss.message);
                return Err(Error::new(Status::Disconnected, text));
            }
            self.restart();
        }
    }
}

impl Task for Composite {
    fn attend(&self) {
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
