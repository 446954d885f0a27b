//! The threads of the application, each with a lock object of the library, and the connections that
//! their process lends them.

use std::time::Duration;

use portalock::Status;
use portalock::protocol::{Mode, Phase};
use portalock::simulation::{
    Arrival, AttemptId, ConnectionKind, HoldId, Input, Job, Join, Machine, Notice, Now, Release,
    RequestEvent, Session, Wake,
};

use crate::agenda::{Event, MS, Moment, SECOND, micros};
use crate::driver::{Driver, NO_SHARING, Progress, choose_connection};
use crate::host::{Actor, Doing};
use crate::judge::Begun;
use crate::setup::{Role, WAKE, is_about_time};
use crate::socket::Plug;
use crate::world::World;

/// The most unused connections of a process.
const POOL: usize = 8;

impl World {
    /// Starts the threads of a new process.
    pub fn start_actors(&mut self, host: usize) {
        for actor in self.hosts[host].actors.clone() {
            let machine = self.setup.machine(actor, &self.names);
            self.actors[actor] = Actor::new(machine, self.actors[actor].serial + 1);
            self.rest(actor);
        }
    }

    pub fn host_of(&self, actor: usize) -> usize {
        self.setup.actors[actor].host
    }

    /// Returns the time of day at the host of an actor.
    fn day_time(&self, actor: usize) -> Moment {
        self.now + self.hosts[self.host_of(actor)].skew
    }

    pub fn arrival(&self, actor: usize) -> Arrival {
        Arrival::of(Duration::from_micros(self.day_time(actor)))
    }

    fn rest(&mut self, actor: usize) {
        if self.setup.inner_actors.contains(&actor) {
            self.actors[actor].doing = Doing::Idle(Moment::MAX);
            if let Doing::Holding(until) = &mut self.actors[actor - 1].doing {
                *until = self.now;
                self.wake(actor - 1);
            }
            return;
        }
        let Role { think: (least, most), starts, pace, .. } = self.setup.actors[actor];
        let until = match pace {
            Some(pace) => pace.next(starts, self.now),
            None => self.now.max(starts) + self.dice.between(least, most),
        };
        self.actors[actor].doing = Doing::Idle(until);
        self.act_at(actor, until);
    }

    fn act_at(&mut self, actor: usize, at: Moment) {
        let host = self.host_of(actor);
        let life = self.hosts[host].life;
        self.agenda.put(at, Event::Act { host, life, actor });
    }

    pub fn wake(&mut self, actor: usize) {
        let late = self.dice.below(WAKE);
        self.act_at(actor, self.now + late);
    }

    pub fn act(&mut self, actor: usize) {
        if self.machine(actor).needs_upkeep() {
            self.work_on(actor, Job::Upkeep);
        }
        let doing = self.actors[actor].doing;
        match doing {
            Doing::Idle(until) if self.now >= until => self.begin(actor),
            Doing::Acquiring(job) => match self.work_on(actor, job) {
                Some(Ok(())) => self.hold(actor),
                Some(Err(error)) => {
                    self.send_scouts(actor, &error);
                    self.ends(actor, error.status());
                }
                None => {}
            },
            Doing::Holding(_) if self.actors[actor].machine.loss().is_some() => self.rest(actor),
            Doing::Holding(until) if self.now >= until => self.release(actor),
            Doing::Releasing(job) if self.work_on(actor, job).is_some() => self.rest(actor),
            _ => {}
        }
    }

    /// Drives a job, and sets the timer that it asks for. Returns its result if it has ended.
    fn work_on(&mut self, actor: usize, job: Job) -> Option<portalock::Result<()>> {
        let until = match self.drive(actor, job) {
            Progress::Ended(outcome) => return Some(outcome),
            Progress::Pending(until) => until?,
        };
        let at = self.hosts[self.host_of(actor)].clock.moment(until).max(self.now);
        if std::mem::replace(&mut self.actors[actor].timer, at) != at {
            self.act_at(actor, at);
        }
        None
    }

    fn begin(&mut self, actor: usize) {
        if self.now >= self.setup.acquires_until {
            return;
        }
        let role = self.setup.actors[actor].clone();
        let wait = self.dice.pick(&role.waits);
        let mode = if self.dice.below(8) < role.reads { Mode::Shared } else { Mode::Exclusive };
        self.holds += 1;
        let (hold, arrival, random) = (HoldId(self.holds), self.arrival(actor), self.dice.word());
        self.expect_contention(actor);
        self.change(actor, |machine, now| {
            machine.acquire(hold, mode, wait, arrival, random, now.instant)
        })
        .expect("the lock object is not in use");
        let sharing = if self.setup.shares[role.host] { self.setup.sharing } else { NO_SHARING };
        let machines = self.hosts[role.host].actors.iter().map(|it| &self.actors[*it].machine);
        let shares = choose_connection(sharing, machines) == ConnectionKind::Shared;
        let me = &mut self.actors[actor];
        me.shares = shares;
        me.serial += 1;
        me.doing = Doing::Acquiring(Job::Acquire(hold));
        me.deadline = None;
        me.cancelled = false;
        let serial = me.serial;
        self.stats.acquires += 1;
        self.trace(|| format!("actor {actor} wants lock {} {mode:?} {wait:?}", role.lock));
        let begun_ms = self.day_time(actor) / MS;
        self.judge.begun(actor, Begun { lock: role.lock, mode, begun_ms, at: self.now });
        let cancel_after = match role.pace {
            Some(pace) => pace.cancel_after,
            None => (role.cancels > 0 && self.dice.one_in(role.cancels))
                .then(|| self.dice.skewed(0, SECOND)),
        };
        if let Some(span) = cancel_after {
            let (life, at) = (self.hosts[role.host].life, self.now + span);
            self.agenda.put(at, Event::Cancel { host: role.host, life, actor, serial });
        }
        self.act(actor);
    }

    /// For how long a first attempt may go on after its timeout.
    fn overrun(&self, host: usize) -> Moment {
        // A server with costs can be slow at each step, but keep answering.
        if self.setup.costs.is_some() {
            return self.setup.answer_timeout;
        }
        // The steps are the first count and the move from the line. On a shared connection, the
        // request ahead can also give up at the last moment, and the join can wait in the send queue.
        let sharing =
            if self.setup.shares[host] { self.setup.step + self.setup.queueing } else { 0 };
        2 * self.setup.step + sharing
    }

    pub fn cancel(&mut self, actor: usize, serial: u64) {
        if self.actors[actor].serial == serial
            && self.change(actor, |machine, _| machine.cancel(None)) == Wake::Threads
        {
            self.actors[actor].cancelled = true;
            self.trace(|| format!("actor {actor} is cancelled"));
            self.time_up_at(actor, self.now);
            self.wake(actor);
        }
    }

    pub fn stands(&self, host: usize, line: usize) -> bool {
        self.hosts[host].lines[line].as_ref().is_some_and(|place| place.session.is_open())
    }

    fn is_unshared(&self, host: usize, line: usize) -> bool {
        self.hosts[host].lines[line].as_ref().is_some_and(|place| !place.is_shared)
    }

    /// Adds the membership to a connection. Returns `false` if the connection refuses it.
    fn move_in(&mut self, actor: usize, join: &Join, line: usize) -> bool {
        let (host, clock, now) =
            (self.host_of(actor), self.arrival(actor), self.time(actor).instant);
        self.open_gate(host, line);
        let (me, Some(place)) = (&mut self.actors[actor], &mut self.hosts[host].lines[line]) else {
            return false;
        };
        me.machine.joins_on(join, line);
        me.status.joins_on(join, place.session.confirmed());
        let no_entry = |_, _| unreachable!("no lock has the option reconnect");
        let Ok(patience) = place.session.add(join, me.machine.settings(), no_entry, clock, now)
        else {
            self.pump(host, line);
            return false;
        };
        me.attempt = join.attempt;
        me.line = line;
        for conn in place.conns.clone() {
            self.network[conn].patience = micros(patience);
        }
        let conn = place.conn;
        self.judge.attempted(actor, join.id, conn, self.now);
        self.trace(|| format!("actor {actor} joins as {} on connection {conn}", join.id));
        self.visit(host, line);
        true
    }

    fn reuse(&mut self, actor: usize, join: &Join) -> bool {
        let host = self.host_of(actor);
        if self.actors[actor].shares
            && let Some(&(_, shared)) =
                self.hosts[host].shared.iter().rfind(|(its, _)| *its == join.kind.timeouts)
        {
            if !self.stands(host, shared) {
                return false;
            }
            let has_joined = self.move_in(actor, join, shared);
            if !has_joined && self.stands(host, shared) {
                // The connection keeps its holds, but takes no more locks.
                self.hosts[host].shared.retain(|(_, line)| *line != shared);
                self.retire(host, shared);
            }
            return has_joined;
        }
        while !self.actors[actor].shares
            && let Some(line) = self.hosts[host].pool.pop()
        {
            if self.move_in(actor, join, line) {
                return true;
            }
            self.retire(host, line);
        }
        false
    }

    fn retire(&mut self, host: usize, line: usize) {
        if let Some(place) = self.line(host, line) {
            place.retired = true;
        }
        self.pump(host, line);
    }

    pub fn phase_of(&self, actor: usize) -> Option<Phase> {
        let me = &self.actors[actor];
        let place = self.hosts[self.host_of(actor)].lines.get(me.line)?.as_ref()?;
        place.session.phase_of(&me.machine.settings().names, me.attempt)
    }

    /// Passes an event of a connection to its lock object.
    pub fn heard(&mut self, host: usize, attempt: AttemptId, what: RequestEvent) {
        let is_its = |actor: &&usize| self.actors[**actor].attempt == attempt;
        let Some(actor) = self.hosts[host].actors.iter().find(is_its).copied() else {
            return self.tell_scout(host, attempt, what);
        };
        self.trace(|| format!("actor {actor} is told {what:?}"));
        self.note_contention(actor, &what);
        if let RequestEvent::Failed(_) = what {
            self.has_failed(actor);
        }
        if self.change(actor, |machine, now| machine.notify(attempt, what, now)) == Wake::Threads {
            self.wake(actor);
        }
    }

    fn ends(&mut self, actor: usize, status: Status) {
        self.trace(|| format!("actor {actor} gives up: {status:?}"));
        if is_about_time(status) {
            self.stats.timeouts += 1;
        } else {
            self.stats.failures += 1;
        }
        self.judge_failure(actor, status);
        self.judge.ended(actor, self.now);
        self.rest(actor);
    }

    fn hold(&mut self, actor: usize) {
        if self.setup.inner_actors.contains(&(actor + 1)) {
            self.actors[actor].doing = Doing::Holding(Moment::MAX);
            return self.begin(actor + 1);
        }
        let (least, most) = self.setup.actors[actor].section;
        let until = self.now + self.dice.between(least, most);
        self.stats.sections += 1;
        self.actors[actor].doing = Doing::Holding(until);
        self.act_at(actor, until);
    }

    fn release(&mut self, actor: usize) {
        let how = self.dice.pick(&[Release::Plain, Release::Abandon]);
        self.trace(|| format!("actor {actor} releases: {how:?}"));
        // The critical section is over. The next acquire of the same process may get the lock
        // before this call returns.
        self.judge.left(actor, self.now);
        self.beliefs.retain(|belief| !belief.is_held_by(actor));
        let job = self.change(actor, |machine, now| machine.release(None, how, now));
        self.actors[actor].doing = Doing::Releasing(job.ok().flatten().expect("the lock is held"));
        self.act(actor);
    }
}

impl Driver for World {
    fn machine(&mut self, actor: usize) -> &mut Machine<usize> {
        &mut self.actors[actor].machine
    }

    fn time(&self, actor: usize) -> Now {
        self.hosts[self.host_of(actor)].clock.at(self.now)
    }

    fn notice(&mut self, actor: usize, notice: Notice) {
        self.actors[actor].status.note(&notice);
        match notice {
            Notice::Granted { .. } => self.is_granted(actor, self.actors[actor].machine.token()),
            // A waiter that goes into the line has not asked any member yet.
            Notice::Queued(_) if self.phase_of(actor) == Some(Phase::Waiting) => {
                self.judge.queued(actor)
            }
            Notice::Lost(_) => self.has_lost(actor),
            _ => {}
        }
    }

    fn join(&mut self, actor: usize, join: &Join) -> Input {
        let host = self.host_of(actor);
        if let (None, Some(deadline)) = (self.actors[actor].deadline, join.deadline) {
            self.actors[actor].deadline = Some(deadline);
            self.time_up_at(actor, self.hosts[host].clock.moment(deadline) + self.overrun(host));
        }
        if self.reuse(actor, join) {
            return Input::Joined { is_new: false };
        }
        if join.connect_within.is_none() {
            return Input::NoConnection;
        }
        let shared_for = self.actors[actor].shares.then_some(join.kind.timeouts);
        let line = self.dial(host, shared_for);
        if let Some(timeouts) = shared_for {
            self.hosts[host].shared.push((timeouts, line));
        }
        assert!(self.move_in(actor, join, line), "a new connection refuses an acquire");
        Input::Joined { is_new: true }
    }

    fn on_line<R>(
        &mut self,
        actor: usize,
        line: usize,
        call: impl FnOnce(Option<&mut Session<Plug>>) -> R,
    ) -> R {
        let host = self.host_of(actor);
        self.open_gate(host, line);
        let answer = call(self.line(host, line).map(|place| &mut place.session));
        self.pump(host, line);
        answer
    }

    fn give_back(&mut self, actor: usize, line: usize) {
        let host = self.host_of(actor);
        if !self.is_unshared(host, line) || !self.stands(host, line) {
            return;
        }
        self.hosts[host].pool.push(line);
        if self.hosts[host].pool.len() > POOL {
            let oldest = self.hosts[host].pool.remove(0);
            self.retire(host, oldest);
        }
    }

    fn discard(&mut self, actor: usize, line: usize) {
        let host = self.host_of(actor);
        if self.is_unshared(host, line) {
            self.retire(host, line);
        }
    }
}
