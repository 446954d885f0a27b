//! A lock object that is made of several ordinary locks, its parts. The keep-alive thread calls
//! `Composite::follow_parts` whenever a part changes.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use super::parts::{BuiltParts, loss_of_whole};
use super::recipe::{Granted, Limit, Parts, Plan, Recipe};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::{Loss, LossReason};
use crate::base::mutex::lock;
use crate::base::oneshot::Oneshot;
use crate::base::options::Wait;
use crate::connection::Pool;
use crate::lock::driver::alarm::Alarm;
use crate::lock::driver::callbacks::{AcquiredCallback, Retired};
use crate::lock::driver::handle::{Handle, PreviousHold};
use crate::lock::driver::lingering::LingeringLocks;
use crate::lock::driver::lock_core::LockCore;
use crate::lock::driver::lockable::Lockable;
use crate::lock::driver::operation::Operation;
use crate::lock::state::{
    HoldId, Release, cancelled_error, in_use_error, lost_error, not_held_error,
};
use crate::protocol::Mode;
use crate::protocol::hold::Certainty;
use crate::runtime::{Task, uptime};

/// A lock object that is made of several ordinary locks.
pub(crate) struct Composite {
    handle: Arc<Handle>,
    pool: Arc<Pool>,
    /// Wakes the keep-alive thread for this composite. Runs only during an acquire or a hold.
    alarm: Arc<Alarm>,
    /// Locked before the mutex of any connection, and never while a thread waits for the server.
    inner: Mutex<Inner>,
    /// The present hold, for threads that must not wait for `inner`. It changes only under that
    /// mutex.
    grant: Mutex<Option<Arc<Grant>>>,
}

struct Inner {
    state: State,
    recipe: Box<dyn Recipe>,
    parts: BuiltParts,
    /// The parts of the latest grant, with the numbers of their holds. Kept after a loss, so that
    /// their periods can be given back.
    granted: Vec<(Arc<LockCore>, HoldId)>,
}

enum State {
    Idle,
    Acquiring(Limit),
    Held,
    Releasing,
    /// This state lasts until a release has returned the loss, or until the next acquire begins.
    Lost(Loss),
}

/// A hold of a composite.
struct Grant {
    /// The parts that are held.
    cores: Vec<Arc<LockCore>>,
    token: Option<u64>,
    slots: Vec<u32>,
}

impl Composite {
    /// Makes a composite, and builds its first `built` parts at once. The others are built at their
    /// first use.
    pub(crate) fn new(
        pool: &Arc<Pool>,
        handle: Handle,
        plan: Plan,
        built: usize,
    ) -> Result<Arc<Self>> {
        let (handle, alarm) = (Arc::new(handle), Arc::<Alarm>::default());
        let mut parts =
            BuiltParts::new(pool.clone(), handle.clone(), alarm.clone(), plan.blueprint);
        parts.build(built)?;
        let inner = Mutex::new(Inner {
            state: State::Idle,
            recipe: plan.recipe,
            parts,
            granted: Vec::new(),
        });
        Ok(Arc::new(Self { handle, pool: pool.clone(), alarm, inner, grant: Mutex::default() }))
    }

    /// Begins an acquire. `report` runs before the first step, and has to tell the handle where the
    /// result goes.
    fn begin(self: &Arc<Self>, mode: Mode, wait: Wait, report: impl FnOnce()) -> Result<HoldId> {
        if mode == Mode::Shared {
            let text = "a semaphore has no shared mode, and a lock set has a mode for each name";
            return Err(Error::new(Status::Invalid, text));
        }
        let mut inner = lock(&self.inner);
        let previous = match inner.state {
            State::Lost(_) => PreviousHold::Lost,
            _ => PreviousHold::Released,
        };
        let hold = self.handle.begin(previous, wait, |_, wait| {
            if !matches!(inner.state, State::Idle | State::Lost(_)) {
                return Err(in_use_error());
            }
            self.alarm.start(self.clone())?;
            inner.state = State::Acquiring(Limit::of(wait, Instant::now()));
            inner.granted.clear();
            Ok(())
        })?;
        report();
        let Inner { recipe, parts, .. } = &mut *inner;
        recipe.reset(parts);
        self.follow_parts(&mut inner);
        Ok(hold)
    }

    /// Lets the recipe continue the acquire, or checks whether a part of the hold is lost.
    fn follow_parts(&self, inner: &mut Inner) {
        // Clear the timer before reading the parts. Clearing it afterwards would drop the wake-up
        // of a change in between.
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
            for core in &cores {
                core.begin_period(period, true);
            }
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
    fn fail(&self, inner: &mut Inner, error: Error) {
        self.alarm.end();
        inner.recipe.fail(&mut inner.parts, &error);
        inner.state = State::Idle;
        self.handle.acquired(Err(error));
    }

    /// Ends the hold because one part is lost. The other parts stay held for the grace, while the
    /// program stops its work.
    fn lose(&self, inner: &mut Inner, loss: Loss) {
        self.alarm.end();
        let grant = lock(&self.grant).take();
        self.handle.tally.holds_no_more();
        if let Some(grant) = &grant {
            self.note_limit_of_parts(grant, &loss);
        }
        inner.state = State::Lost(loss.clone());
        self.handle.lose(loss);
        let end = Instant::now() + self.handle.options.grace_period();
        for core in grant.iter().flat_map(|grant| &grant.cores) {
            let _ = core.clone().release(None, Release::At(end)).wait();
        }
    }

    /// Records that the hold ends at `hold_at_most` if a part has. A loss for another reason does
    /// not count, even if the other parts have reached the limit since.
    fn note_limit_of_parts(&self, grant: &Grant, loss: &Loss) {
        let has_expired =
            |core: &Arc<LockCore>| core.handle.has_reached_limit(core.handle.latest_hold());
        if loss.reason == LossReason::Evicted && grant.cores.iter().any(has_expired) {
            self.handle.note_limit_reached();
        }
    }

    fn held(&self) -> Option<Arc<Grant>> {
        self.handle.generation.is_ours().then(|| lock(&self.grant).clone()).flatten()
    }

    fn begin_release(&self, only: Option<HoldId>, how: Release) -> Result<Arc<Grant>> {
        let mut inner = lock(&self.inner);
        if let State::Held = inner.state {
            self.follow_parts(&mut inner);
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
            self.note_limit_of_parts(grant, &loss);
            self.lose(&mut inner, loss);
            self.handle.take_loss(self.handle.latest_hold());
        }
        inner.state = State::Idle;
        outcome
    }

    fn end_check(&self, grant: Option<Arc<Grant>>, outcome: Result<()>) -> Result<()> {
        let mut inner = lock(&self.inner);
        if let State::Held = inner.state {
            self.follow_parts(&mut inner);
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
        // If `begin` fails, the closure does not run, and `done` is dropped here, outside the
        // mutex. Dropping a callback runs code of the program, which must not happen under the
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

    fn blocks_a_thread(&self, hold: HoldId) -> bool {
        let inner = lock(&self.inner);
        matches!(inner.state, State::Acquiring(_))
            && hold == self.handle.latest_hold()
            && !self.handle.is_started()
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
        for core in parts.cores() {
            lingering.add(core);
        }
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
        if !is_meant {
            return false;
        }
        let mut had_period = false;
        for (core, hold) in &inner.granted {
            had_period |= core.remove_period(Some(*hold));
        }
        had_period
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

impl Task for Composite {
    fn poll(&self) {
        if self.pool.is_blocked(None) {
            return self.alarm.put_off();
        }
        self.follow_parts(&mut lock(&self.inner));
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
