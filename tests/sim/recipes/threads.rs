//! The threads of the programs. Each has a recipe of the library, and a machine of the library for
//! each of its parts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Wake, Waker};
use std::time::{Duration, Instant};

use portalock::protocol::Mode;
use portalock::simulation::{
    Action, Blueprint, ConnectionId, Errand, HoldId, HoldStatus, Inquiry, Job, Limit, Machine,
    Occasion, Parts, Recipe, Release, Settings, WaitStatus, cancelled_error, mode_of, pause_error,
};
use portalock::{Error, Loss, Result, Wait};

use super::plan::{Plan, Role, SESSION};
use super::world::{Host, World};
use crate::agenda::{MS, Moment, span};
use crate::driver::{Driver, Progress};

pub struct Part {
    pub thread: usize,
    pub machine: Machine<usize>,
    pub status: HoldStatus,
    pub was_met: bool,
    pub has_joined: bool,
    mode: Mode,
    acquire: Option<Job>,
}

impl Part {
    fn new(thread: usize, settings: Settings, mode: Mode) -> Self {
        let machine = Machine::new(settings);
        let status = HoldStatus::default();
        Self { thread, machine, status, was_met: false, has_joined: false, mode, acquire: None }
    }
}

#[derive(Clone, Copy)]
enum Doing {
    Idle { until: Moment },
    Acquiring(Limit),
    Holding { until: Moment },
}

#[derive(Default)]
struct Bell(AtomicBool);

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

pub struct Thread {
    /// `None` while it runs.
    recipe: Option<Box<dyn Recipe>>,
    blueprint: Blueprint,
    /// The world's number for each part that is built.
    parts: BTreeMap<usize, usize>,
    doing: Doing,
    /// The recipe runs only when it is woken, so a forgotten timer shows.
    bell: Arc<Bell>,
    wakes_at: Moment,
    cancelled_at: Moment,
}

impl Thread {
    pub fn new(plan: &Plan, role: &Role, host: &Host, starts: Moment) -> Self {
        let made = plan.recipe(&role.kind, host.refusals.clone());
        let (parts, bell) = Default::default();
        Self {
            recipe: Some(made.recipe),
            blueprint: made.blueprint,
            parts,
            doing: Doing::Idle { until: starts },
            bell,
            wakes_at: 0,
            cancelled_at: Moment::MAX,
        }
    }

    pub fn is_busy(&self) -> bool {
        !matches!(self.doing, Doing::Idle { .. })
    }

    pub fn wake(&self) {
        self.bell.wake_by_ref();
    }
}

impl World {
    fn begin_acquire(&mut self, part: usize, wait: Wait) -> Result<Job> {
        self.owners.push(part);
        let hold = HoldId(self.owners.len() as u64);
        let mode = self.parts[part].mode;
        let arrival = self.arrival();
        let random = self.dice.word();
        self.change(part, |machine, now| {
            machine.acquire(hold, mode, wait, arrival, random, now.instant)
        })?;
        Ok(Job::Acquire(hold))
    }

    /// Does what the keep-alive thread of a process does for its scouts.
    pub fn drive_scouts(&mut self, host: usize) {
        for (part, job) in std::mem::take(&mut self.hosts[host].running_scouts) {
            let Progress::Ended(outcome) = self.drive(part, job) else {
                self.hosts[host].running_scouts.push((part, job));
                continue;
            };
            assert!(outcome.is_err(), "a scout has got the lock");
            let mission = self.parts[part].machine.settings().mission.as_ref().unwrap();
            self.hosts[host].scouts.note_end(mission);
        }
    }

    /// Lets a thread do what is due.
    pub fn act(&mut self, thread: usize) {
        let (now, own) = (self.now, &self.threads[thread]);
        let parts = || own.parts.values().map(|part| &self.parts[*part]);
        if now < self.hosts[self.plan.roles[thread].host].stopped_until {
            // It cannot be told of a loss, but `is_held` turns false.
            let is_overdue = |part: &Part| {
                part.status
                    .certainty(|| self.clock.at(now).uptime)
                    .is_some_and(|hold| hold.left.is_none())
            };
            if parts().any(is_overdue) {
                self.judge.ended(thread);
            }
            return;
        }
        let is_due = match own.doing {
            Doing::Idle { until } => (until..self.plan.end).contains(&now),
            Doing::Acquiring(_) => own.wakes_at.min(own.cancelled_at) <= now,
            Doing::Holding { until } => until.max(self.work_resumes_at) <= now,
        };
        for part in Vec::from_iter(
            own.parts.values().copied().filter(|part| self.parts[*part].machine.needs_upkeep()),
        ) {
            self.drive(part, Job::Upkeep);
        }
        let own = &mut self.threads[thread];
        if own.bell.0.swap(false, Relaxed) || is_due {
            let mut recipe = own.recipe.take().unwrap();
            own.wakes_at = Moment::MAX;
            self.threads[thread].doing =
                Composite { world: self, thread }.go_on(&mut *recipe, is_due);
            self.threads[thread].recipe = Some(recipe);
        }
    }
}

/// Stands in for the library's composite, which has mutexes and the keep-alive thread.
struct Composite<'a> {
    world: &'a mut World,
    thread: usize,
}

impl Composite<'_> {
    fn go_on(&mut self, recipe: &mut (dyn Recipe + 'static), is_due: bool) -> Doing {
        let (thread, now) = (self.thread, self.world.now);
        let role = self.world.plan.roles[thread].clone();
        let limit = match self.world.threads[thread].doing {
            Doing::Acquiring(_) if self.world.threads[thread].cancelled_at <= now => {
                self.world.judge.vanished(thread);
                recipe.fail(self, &cancelled_error());
                return self.rest(&role);
            }
            Doing::Acquiring(limit) => limit,
            Doing::Idle { .. } if is_due => {
                self.world.trace(|| format!("thread {thread} begins: {role:?}"));
                self.world.judge.begun(thread, now);
                let cancel_after = role.pace.and_then(|pace| pace.cancel_after);
                self.world.threads[thread].cancelled_at =
                    cancel_after.map_or(Moment::MAX, |span| now + span);
                recipe.reset(self);
                Limit::of(role.wait, self.now())
            }
            Doing::Holding { .. } if is_due || self.loss().is_some() => {
                self.world.trace(|| format!("thread {thread} releases"));
                self.world.judge.ended(thread);
                self.give_up_from(0);
                recipe.released(self);
                return self.rest(&role);
            }
            doing => return doing,
        };
        match recipe.step(self, limit) {
            Ok(None) => Doing::Acquiring(limit),
            Ok(Some(granted)) => {
                self.world.trace(|| format!("thread {thread} gets {:?}", granted.slots));
                self.world.judge.granted(thread, &granted.slots, now);
                self.begin_periods();
                Doing::Holding {
                    until: now + self.world.dice.between(role.work / 2, role.work * 3 / 2),
                }
            }
            Err(error) => {
                self.world.trace(|| format!("thread {thread} fails: {error}"));
                self.world.judge.failed(thread, &error, now);
                recipe.fail(self, &error);
                self.rest(&role)
            }
        }
    }

    fn rest(&mut self, role: &Role) -> Doing {
        let until = match role.pace {
            Some(pace) => pace.next(role.starts, self.world.now),
            None => self.world.now + self.world.dice.below(2 * role.think + MS),
        };
        Doing::Idle { until }
    }

    fn begin_periods(&mut self) {
        let period = span(self.world.plan.period);
        for part in self.world.threads[self.thread].parts.clone().into_values() {
            if !period.is_zero()
                && let Some(Action::Call(line, attempt, call)) =
                    self.world.change(part, |machine, now| machine.begin_period(period, true, now))
            {
                self.world.call(part, line, attempt, call);
            }
        }
    }

    fn built(&self, part: usize) -> Option<usize> {
        self.world.threads[self.thread].parts.get(&part).copied()
    }

    fn settings(&self, part: usize) -> (Settings, Mode) {
        let (names, options) = (self.world.threads[self.thread].blueprint)(part).unwrap();
        (Settings::new(Arc::new(names), &options, span(2 * SESSION)), mode_of(&options))
    }

    fn build(&mut self, part: usize) -> usize {
        let (settings, mode) = self.settings(part);
        let number = self.world.parts.len();
        self.world.threads[self.thread].parts.insert(part, number);
        self.world.parts.push(Part::new(self.thread, settings, mode));
        number
    }
}

impl Parts for Composite<'_> {
    fn now(&self) -> Instant {
        self.world.clock.instant(self.world.now)
    }

    fn random(&mut self) -> u64 {
        self.world.dice.word()
    }

    fn wake_at(&mut self, time: Instant) {
        let own = &mut self.world.threads[self.thread];
        own.wakes_at = own.wakes_at.min(self.world.clock.moment(time));
    }

    fn waker(&self) -> Waker {
        self.world.threads[self.thread].bell.clone().into()
    }

    fn acquire(&mut self, part: usize, wait: Wait) -> Result<bool> {
        let part = self.built(part).unwrap_or_else(|| self.build(part));
        let Part { machine, acquire, .. } = &mut self.world.parts[part];
        let job = match acquire.take() {
            Some(job) => job,
            None if machine.is_held() || machine.loss().is_some() => return Ok(machine.is_held()),
            None => self.world.begin_acquire(part, wait)?,
        };
        match self.world.drive(part, job) {
            Progress::Ended(outcome) => outcome.map(|()| true),
            Progress::Pending(until) => {
                self.world.parts[part].acquire = Some(job);
                if let Some(time) = until {
                    self.wake_at(time);
                }
                Ok(false)
            }
        }
    }

    fn give_up(&mut self, part: usize) {
        let Some(part) = self.built(part) else { return };
        if let Some(job) = self.world.parts[part].acquire.take() {
            let _ = self.world.change(part, |machine, _| machine.cancel(None));
            self.world.drive(part, job);
        }
        if let Ok(Some(job)) =
            self.world.change(part, |machine, now| machine.release(None, Release::Abandon, now))
        {
            assert!(
                matches!(self.world.drive(part, job), Progress::Ended(_)),
                "such a release does not wait"
            );
        }
    }

    fn give_up_from(&mut self, part: usize) {
        for part in Vec::from_iter(
            self.world.threads[self.thread].parts.range(part..).rev().map(|(part, _)| *part),
        ) {
            self.give_up(part);
        }
    }

    fn wait_status(&self, part: usize) -> WaitStatus {
        self.built(part)
            .map(|part| self.world.parts[part].machine.wait_status(self.now()))
            .unwrap_or_default()
    }

    fn take_met(&mut self, part: usize) -> bool {
        self.built(part).is_some_and(|part| std::mem::take(&mut self.world.parts[part].was_met))
    }

    fn take_joined(&mut self, part: usize) -> bool {
        self.built(part).is_some_and(|part| std::mem::take(&mut self.world.parts[part].has_joined))
    }

    fn loss(&self) -> Option<Loss> {
        self.world.threads[self.thread]
            .parts
            .values()
            .find_map(|part| self.world.parts[*part].machine.loss().cloned())
    }

    fn connection(&mut self, part: usize) -> Option<ConnectionId> {
        self.world.parts[self.built(part)?].machine.connection().copied().map(ConnectionId)
    }

    fn send(&mut self, ConnectionId(line): ConnectionId, inquiry: Inquiry) {
        let now = self.now();
        self.world.on_line(0, line, |session| {
            if let Some(session) = session {
                session.inquire(inquiry, now);
            }
        });
    }

    fn errand(&self, part: usize) -> Option<Errand> {
        let (settings, mode) = self.settings(part);
        Some(settings.errand(mode))
    }

    fn take_errands(&mut self, failure: &Error) -> Vec<Errand> {
        let World { threads, parts, .. } = &mut *self.world;
        let built = threads[self.thread].parts.values();
        built.filter_map(|part| parts[*part].machine.take_errand(failure)).collect()
    }

    fn are_scouts_out(&self, semaphore: &str) -> bool {
        self.world.hosts[self.world.plan.roles[self.thread].host].scouts.are_out(semaphore)
    }

    fn send_scouts(&mut self, errands: Vec<Errand>, occasion: Occasion) {
        let host = self.world.plan.roles[self.thread].host;
        let now = self.now();
        for mission in self.world.hosts[host].scouts.ask(errands, occasion, now) {
            let mode = mission.errand.mode;
            let settings = Settings::of_scout(Arc::new(mission), span(2 * SESSION));
            let part = self.world.parts.len();
            self.world.parts.push(Part::new(self.thread, settings, mode));
            let job = self.world.begin_acquire(part, Wait::Forever).unwrap();
            self.world.hosts[host].running_scouts.push((part, job));
        }
    }

    /// All clients have the same times here.
    fn meet_holder(&mut self, _: usize, _: Duration) {}

    fn report_pause(&mut self, _: usize, until: Instant) -> Error {
        pause_error(until - self.now(), false)
    }

    fn note_wait(&mut self) {}
}
