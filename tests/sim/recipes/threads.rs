//! The threads of the programs. Each has the library's machine of a composite, and that of a lock
//! for each of its parts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Wake, Waker};
use std::time::{Duration, Instant};

use portalock::protocol::Mode;
use portalock::simulation::{
    Action, Blueprint, CompositeMachine, ConnectionId, ConnectionKind, HeldParts, HoldId,
    HoldStatus, Inquiry, Job, Machine, Outcome, Parts, Release, ScoutReason, ScoutTarget, Settings,
    WaitStatus, cancelled_error, mode_of, pause_error,
};
use portalock::{Error, Loss, Result, Wait};

use super::plan::{GRACE, Plan, Role, SESSION};
use super::world::{Host, World};
use crate::agenda::{MS, Moment, span};
use crate::driver::{Driver, Progress};

pub struct Part {
    pub thread: usize,
    pub machine: Machine<usize>,
    pub status: HoldStatus,
    pub was_met: bool,
    pub has_joined: bool,
    pub connection: ConnectionKind,
    mode: Mode,
    acquire: Option<Job>,
}

impl Part {
    fn new(thread: usize, settings: Settings, mode: Mode) -> Self {
        let machine = Machine::new(settings);
        let status = HoldStatus::default();
        let connection = ConnectionKind::Shared;
        Self {
            thread,
            machine,
            status,
            was_met: false,
            has_joined: false,
            connection,
            mode,
            acquire: None,
        }
    }
}

/// What the program does.
#[derive(Clone, Copy)]
enum Doing {
    Idle {
        until: Moment,
    },
    Acquiring,
    Holding {
        until: Moment,
    },
    /// It has heard of a loss, and needs all of the grace to stop its work.
    Stopping {
        until: Moment,
    },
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
    machine: Option<CompositeMachine>,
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
            machine: Some(CompositeMachine::new(made.recipe, &plan.options())),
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
        self.parts[part].connection = self.choose_connection(part);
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
            let task = self.parts[part].machine.settings().scout_task.as_ref().unwrap();
            self.hosts[host].scouts.note_end(task);
        }
    }

    /// The connection of the first part that a thread holds.
    pub fn first_line_of(&self, thread: usize) -> Option<usize> {
        let machines = self.threads[thread].parts.values().map(|part| &self.parts[*part].machine);
        machines.filter(|machine| machine.is_held()).find_map(Machine::connection).copied()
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
            Doing::Acquiring => own.wakes_at.min(own.cancelled_at) <= now,
            Doing::Holding { until } => until.max(self.work_resumes_at) <= now,
            Doing::Stopping { until } => until <= now,
        };
        for part in Vec::from_iter(
            own.parts.values().copied().filter(|part| self.parts[*part].machine.needs_upkeep()),
        ) {
            self.drive(part, Job::Upkeep);
        }
        let own = &mut self.threads[thread];
        if own.bell.0.swap(false, Relaxed) || is_due {
            let mut machine = own.machine.take().unwrap();
            own.wakes_at = Moment::MAX;
            Program { world: self, thread }.go_on(&mut machine, is_due);
            self.threads[thread].machine = Some(machine);
        }
    }
}

/// One thread in its world. It gives the library's machine its parts, and hears its outcomes.
struct Program<'a> {
    world: &'a mut World,
    thread: usize,
}

impl Program<'_> {
    fn go_on(&mut self, machine: &mut CompositeMachine, is_due: bool) {
        let Thread { doing, cancelled_at, .. } = self.world.threads[self.thread];
        match doing {
            Doing::Idle { .. } if is_due => self.begin(machine),
            Doing::Acquiring if cancelled_at <= self.world.now => {
                self.world.judge.vanished(self.thread);
                machine.fail(cancelled_error(), self, |program, _| program.rest());
            }
            _ => {}
        }
        machine.follow_parts(self, Self::hear);
        if is_due && matches!(doing, Doing::Holding { .. } | Doing::Stopping { .. }) {
            self.release(machine);
        }
    }

    fn role(&self) -> &Role {
        &self.world.plan.roles[self.thread]
    }

    fn begin(&mut self, machine: &mut CompositeMachine) {
        let Role { wait, pace, .. } = *self.role();
        let now = self.world.now;
        self.world.trace(|| format!("thread {} begins: {:?}", self.thread, self.role()));
        self.world.judge.begun(self.thread, now);
        let own = &mut self.world.threads[self.thread];
        own.cancelled_at =
            pace.and_then(|pace| pace.cancel_after).map_or(Moment::MAX, |span| now + span);
        own.doing = Doing::Acquiring;
        machine.begin(wait, self);
    }

    fn hear(&mut self, outcome: Outcome) {
        let thread = self.thread;
        let now = self.world.now;
        match outcome {
            Outcome::Granted(granted) => {
                self.world.trace(|| format!("thread {thread} gets {:?}", granted.slots));
                self.world.judge.granted(thread, &granted.slots, now);
                let work = self.role().work;
                let until = now + self.world.dice.between(work / 2, work * 3 / 2);
                self.world.threads[thread].doing = Doing::Holding { until };
            }
            Outcome::Failed(error) => {
                self.world.trace(|| format!("thread {thread} fails: {error}"));
                self.world.judge.failed(thread, &error, now);
                self.rest();
            }
            Outcome::Lost(loss) => {
                self.world.trace(|| format!("thread {thread} loses: {}", loss.message));
                self.world.judge.lost(thread, &loss, now);
                // The thread hears of the loss in the step in which it happens, or in the next.
                self.world.threads[thread].doing = Doing::Stopping { until: now + GRACE - MS };
            }
        }
    }

    fn release(&mut self, machine: &mut CompositeMachine) {
        self.world.trace(|| format!("thread {} releases", self.thread));
        self.world.judge.ended(self.thread);
        if machine.begin_release(self).is_ok() {
            self.give_up_from(0);
            machine.note_released(self);
            machine.end_release();
        }
        self.rest();
    }

    fn rest(&mut self) {
        let Role { pace, starts, think, .. } = *self.role();
        let until = match pace {
            Some(pace) => pace.next(starts, self.world.now),
            None => self.world.now + self.world.dice.below(2 * think + MS),
        };
        self.world.threads[self.thread].doing = Doing::Idle { until };
    }

    /// The world's numbers of the parts that are built. A machine that does not hold ignores the
    /// calls that are meant for a hold.
    fn all_built(&self) -> Vec<usize> {
        self.world.threads[self.thread].parts.values().copied().collect()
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

impl HeldParts for Program<'_> {
    fn begin_periods(&mut self, span: Duration) {
        for part in self.all_built() {
            if let Some(Action::Call(line, attempt, call)) =
                self.world.change(part, |machine, now| machine.begin_period(span, true, now))
            {
                self.world.call(part, line, attempt, call);
            }
        }
    }

    fn limit_holds(&mut self, span: Duration) {
        for part in self.all_built() {
            self.world.change(part, |machine, now| machine.limit_hold(span, now.uptime));
        }
    }

    fn release_at(&mut self, time: Instant) {
        for part in self.all_built() {
            let _ = self
                .world
                .change(part, |machine, now| machine.release(None, Release::At(time), now));
        }
    }

    fn are_covered(&self) -> bool {
        false
    }

    fn end_of_start_pause(&self) -> Option<Instant> {
        None
    }

    /// A needless wake-up does no harm here.
    fn stop_waking(&mut self) {}
}

impl Parts for Program<'_> {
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

    fn scout_target(&self, part: usize) -> Option<ScoutTarget> {
        let (settings, mode) = self.settings(part);
        Some(settings.scout_target(mode))
    }

    fn take_scout_targets(&mut self, failure: &Error) -> Vec<ScoutTarget> {
        let World { threads, parts, .. } = &mut *self.world;
        let built = threads[self.thread].parts.values();
        built.filter_map(|part| parts[*part].machine.take_scout_target(failure)).collect()
    }

    fn are_scouts_out(&mut self, semaphore: &str) -> bool {
        let waker = self.waker();
        let host = self.role().host;
        self.world.hosts[host].scouts.are_out(semaphore, waker)
    }

    fn send_scouts(&mut self, targets: Vec<ScoutTarget>, reason: ScoutReason) {
        let host = self.world.plan.roles[self.thread].host;
        let now = self.now();
        for task in self.world.hosts[host].scouts.ask(targets, reason, now) {
            let mode = task.target.mode;
            let settings = Settings::of_scout(Arc::new(task), span(2 * SESSION));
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
