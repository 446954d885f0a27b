//! The processes. Their lock objects and their sessions are the library's.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use portalock::protocol::{Entry, Mode, Names, SharedConnectionId, reservation_life};
use portalock::simulation::{
    Arrival, Ballot, HoldId, Input, Job, Join, Machine, Notice, Now, Release, RequestEvent,
    ReservationTimes, Session, Settings, Topology, Usage,
};
use portalock::{LockOptions, Wait};

use super::plan::{END, Plan, Setting, Slip, TIMEOUT};
use super::sentinels::{SENTINELS, location};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND, span};
use crate::clock::Clock;
use crate::driver::{Driver, Progress};
use crate::net::{Plug, Socket};

const LOCK: &str = "lock";
/// The time after a failed acquire, and between two removals of reservations.
const PAUSE: Moment = 50 * MS;
/// The time between two questions to each sentinel.
const ASK_EVERY: Moment = SECOND;
/// No process has more threads. The number of an actor says its host and its thread.
const THREADS: usize = 8;

pub struct Process {
    setting: Setting,
    clock: Clock,
    lines: Vec<Line>,
    threads: Vec<Thread>,
    /// The reservations that another connection has to remove.
    orphans: Vec<Entry>,
    pub paused_until: Moment,
    /// The server that it takes for the master, and when it learns of a later one.
    pub master: usize,
    pub learns_at: Option<Moment>,
    ballot: Ballot,
    times: Arc<ReservationTimes>,
    /// The latest epoch that a sentinel has told it, and when it asks again.
    epoch: u64,
    pub asks_at: Moment,
}

struct Line {
    number: usize,
    session: Session<Plug>,
    sockets: Vec<Rc<RefCell<Socket>>>,
    usage: Usage,
    master: usize,
}

struct Thread {
    machine: Machine<usize>,
    doing: Doing,
    /// The number and the mode of its latest acquire.
    hold: u64,
    mode: Mode,
    /// When `is_held` turns false.
    deadline: Moment,
}

#[derive(Clone, Copy)]
enum Doing {
    Idle { until: Moment },
    Acquiring { since: Moment },
    Holding { since: Moment, until: Moment },
    Releasing(Job),
}

impl Process {
    pub fn new(plan: &Plan, setting: Setting, clock: Clock) -> Self {
        let threads =
            (0..setting.threads).map(|_| Thread::new(plan, setting, setting.begins_at)).collect();
        let (lines, orphans) = Default::default();
        Self {
            setting,
            clock,
            lines,
            threads,
            orphans,
            paused_until: 0,
            master: 0,
            learns_at: None,
            ballot: ballot(plan),
            times: Arc::default(),
            epoch: 0,
            asks_at: 0,
        }
    }

    pub fn is_busy(&self) -> bool {
        self.threads.iter().any(|thread| !matches!(thread.doing, Doing::Idle { .. }))
    }

    pub fn holds(&self) -> bool {
        self.threads.iter().any(|thread| thread.machine.is_held())
    }

    /// Whether a thread has waited from this time on.
    pub fn waits_since(&self, time: Moment) -> bool {
        self.threads
            .iter()
            .any(|thread| matches!(thread.doing, Doing::Acquiring { since } if since <= time))
    }

    /// Whether a thread has held from this time on.
    pub fn holds_since(&self, time: Moment) -> bool {
        self.threads
            .iter()
            .any(|thread| matches!(thread.doing, Doing::Holding { since, .. } if since <= time))
    }

    fn turn_to(&mut self, master: usize) {
        self.master = master;
        self.lines
            .iter_mut()
            .filter(|line| line.master != master)
            .for_each(|line| line.session.distrust());
    }

    fn line(&mut self, number: usize) -> Option<&mut Line> {
        self.lines.iter_mut().find(|its| its.number == number)
    }
}

fn ballot(plan: &Plan) -> Ballot {
    Ballot::new(SENTINELS, false, plan.mutant().into())
}

impl Thread {
    fn new(plan: &Plan, setting: Setting, until: Moment) -> Self {
        let mut options = LockOptions::new();
        options
            .fencing(true)
            .reconnect(setting.reconnects)
            .unavailable_timeout(span(TIMEOUT / 2))
            .unwrap();
        let mut settings =
            Settings::new(Arc::new(Names::new(LOCK).unwrap()), &options, span(2 * TIMEOUT));
        (settings.terms, settings.mutant, settings.timing.channel_waiters) =
            (setting.terms(), plan.mutant(), 2);
        let (machine, doing) = (Machine::new(settings), Doing::Idle { until });
        Self { machine, doing, hold: 0, mode: Mode::Exclusive, deadline: 0 }
    }
}

impl World {
    /// Lets a process do what is due.
    pub fn work(&mut self, host: usize) {
        let (now, latest, process) = (self.now, self.masters.latest(), &mut self.processes[host]);
        if now < process.paused_until {
            return;
        }
        if process.learns_at.take_if(|at| *at <= now).is_some() {
            process.turn_to(latest);
        }
        if self.plan.topology == Topology::Sentinels && process.asks_at <= now {
            self.ask_sentinels(host);
        }
        let process = &mut self.processes[host];
        let instant = process.clock.instant(now);
        for line in &mut process.lines {
            let has_news = line.sockets.iter().any(|socket| socket.borrow().is_readable());
            let is_connecting = !line.session.is_logged_in();
            if has_news
                || is_connecting
                || line.session.next_timer().is_some_and(|at| at <= instant)
            {
                line.session.process(instant);
            }
        }
        self.hear(host);
        for thread in 0..self.processes[host].threads.len() {
            self.act(host * THREADS + thread);
        }
        self.remove_orphans(host);
        let Process { lines, setting, .. } = &mut self.processes[host];
        lines
            .iter_mut()
            .filter(|line| !setting.shares && line.session.is_idle())
            .for_each(|line| line.session.close());
        lines.retain(|line| line.session.is_open() || line.session.next_timer().is_some());
    }

    /// Stands in for the threads that ask the sentinels. The library also ends its connections when they stop vouching for
    /// the master. That is left out, because it can come late.
    fn ask_sentinels(&mut self, host: usize) {
        if self.is_cut(host) {
            return;
        }
        let process = &mut self.processes[host];
        process.asks_at = self.now + ASK_EVERY;
        for at in 0..SENTINELS {
            let now = (self.now, process.clock.instant(self.now));
            let Some((names, vote)) = self.sentinels.ask(at, host, now) else { continue };
            process.ballot.record(at, vote);
            for line in &mut process.lines {
                let master = location(self.masters.all[line.master].address);
                line.session.count_votes(&process.ballot, &master, now.1);
            }
            if names.epoch >= process.epoch {
                process.epoch = names.epoch;
                process.turn_to(self.masters.at(names.address));
            }
        }
    }

    pub fn crash(&mut self, host: usize) {
        let process = &mut self.processes[host];
        for thread in &mut process.threads {
            if thread.machine.is_held() {
                self.judge.ended(thread.hold);
            }
            *thread = Thread::new(&self.plan, process.setting, self.now + SECOND);
        }
        process.lines.clear();
        process.orphans.clear();
        (process.ballot, process.epoch, process.asks_at) = (ballot(&self.plan), 0, 0);
        process.times = Arc::default();
    }

    /// Stands in for the thread that removes reservations over a connection of its own.
    fn remove_orphans(&mut self, host: usize) {
        if self.is_cut(host) || !self.now.is_multiple_of(PAUSE) {
            return;
        }
        let process = &mut self.processes[host];
        let node = &mut self.masters.all[process.master].node;
        for entry in process.orphans.drain(..) {
            let key = Names::new(LOCK).unwrap().reservation_key(entry.mode).to_string();
            node.reservations.execute(
                &[b"HDEL", key.as_bytes(), &entry.id.hex()],
                node.keys.now(),
                |_| 0,
            );
        }
    }

    /// Passes the events of the connections to the lock objects.
    fn hear(&mut self, host: usize) {
        for at in 0..self.processes[host].lines.len() {
            for (attempt, event) in self.processes[host].lines[at].session.take_events() {
                let line = self.processes[host].lines[at].number;
                self.trace(|| format!("host {host}, line {line}, {attempt:?}: {event:?}"));
                let owner =
                    self.processes[host].threads.iter().position(|its| its.hold == attempt.hold);
                // Any lock object can pass on the reservation of an earlier acquire.
                let owner = owner.or(matches!(event, RequestEvent::Orphaned(_)).then_some(0));
                if let Some(thread) = owner {
                    self.change(host * THREADS + thread, |machine, now| {
                        machine.notify(attempt, event, now)
                    });
                }
            }
        }
    }

    fn thread(&mut self, actor: usize) -> &mut Thread {
        &mut self.processes[actor / THREADS].threads[actor % THREADS]
    }

    fn act(&mut self, actor: usize) {
        if self.machine(actor).needs_upkeep() {
            self.drive(actor, Job::Upkeep);
        }
        let (now, Thread { doing, hold, .. }) = (self.now, self.thread(actor));
        let (doing, hold) = (*doing, *hold);
        self.thread(actor).doing = match doing {
            Doing::Idle { until } if (until..END).contains(&now) => self.begin(actor),
            Doing::Acquiring { .. } => match self.drive(actor, Job::Acquire(HoldId(hold))) {
                Progress::Pending(_) => return,
                Progress::Ended(Ok(())) => Doing::Holding {
                    since: now,
                    until: now + self.dice.skewed(MS, self.plan.longest_section),
                },
                Progress::Ended(Err(_)) => Doing::Idle { until: now + PAUSE },
            },
            Doing::Holding { until, .. } if until <= now || !self.machine(actor).is_held() => {
                self.trace(|| format!("actor {actor} releases hold {hold}"));
                match self.change(actor, |machine, now| machine.release(None, Release::Plain, now))
                {
                    Ok(Some(job)) => {
                        self.judge.ended(hold);
                        self.thread(actor).doing = Doing::Releasing(job);
                        return self.act(actor);
                    }
                    _ => Doing::Idle { until: now + PAUSE },
                }
            }
            Doing::Releasing(job) if matches!(self.drive(actor, job), Progress::Ended(_)) => {
                Doing::Idle { until: now + self.dice.skewed(0, 300 * MS) }
            }
            _ => return,
        };
    }

    fn arrival(&self) -> Arrival {
        Arrival::of(Duration::from_micros(self.now))
    }

    fn begin(&mut self, actor: usize) -> Doing {
        let setting = self.plan.hosts[actor / THREADS];
        let mode = if self.dice.below(8) < setting.reads { Mode::Shared } else { Mode::Exclusive };
        let wait = match self.dice.below(8) {
            0 => Wait::Once,
            1 | 2 => Wait::For(span(self.dice.skewed(MS, SECOND))),
            _ => Wait::Forever,
        };
        self.latest += 1;
        let (hold, arrival, random) = (self.latest, self.arrival(), self.dice.word());
        self.change(actor, |machine, now| {
            machine.acquire(HoldId(hold), mode, wait, arrival, random, now.instant)
        })
        .expect("the lock object is not in use");
        let thread = self.thread(actor);
        // Without the option, a program believes in its lock until it is told of the loss.
        (thread.hold, thread.mode, thread.deadline) =
            (hold, mode, if setting.reconnects { 0 } else { Moment::MAX / 2 });
        Doing::Acquiring { since: self.now }
    }

    /// Checks the fencing token of a hold against those of the master that has just confirmed it.
    fn judge_token(&mut self, actor: usize, is_new: bool) {
        let Thread { machine, hold, mode, .. } = self.thread(actor);
        let (token, line, hold, mode) =
            (machine.token(), *machine.connection().unwrap(), *hold, *mode);
        let master =
            self.processes[actor / THREADS].line(line).expect("a holder has a connection").master;
        match (token, mode) {
            (Some(token), _) => self.judge.token(master, token, is_new),
            (None, Mode::Exclusive) => self.judge.violates(format!("{hold} has no token")),
            (None, Mode::Shared) => {}
        }
    }

    fn open(&mut self, host: usize, usage: Usage) -> usize {
        let (master, clock) = (self.processes[host].master, self.processes[host].clock);
        let plugs = (self.dial(host, master), self.plan.is_resp2.then(|| self.dial(host, master)));
        let sockets =
            std::iter::once(&plugs.0).chain(&plugs.1).map(|plug| plug.0.clone()).collect();
        let protocol = if self.plan.is_resp2 { "?protocol=resp2" } else { "" };
        let address = location(self.masters.all[master].address);
        let url = format!("redis://{address}{protocol}");
        let Process { times, ballot, .. } = &self.processes[host];
        let now = clock.instant(self.now);
        let mut session =
            Session::of_client(plugs, &url, times, self.plan.topology, span(2 * TIMEOUT), now)
                .unwrap();
        session.count_votes(ballot, &address, now);
        session.note_uptime(now, clock.elapsed(self.now));
        if self.plan.hosts[host].shares {
            let id =
                self.plan.hosts[host].terms().announce_in(7 << 76 | u128::from(self.dice.word()));
            session = session.shared(SharedConnectionId(id), now);
        }
        let lines = &mut self.processes[host].lines;
        lines.push(Line { number: self.latest as usize, session, sockets, usage, master });
        lines.len() - 1
    }
}

impl Driver for World {
    fn machine(&mut self, actor: usize) -> &mut Machine<usize> {
        &mut self.thread(actor).machine
    }

    fn time(&self, actor: usize) -> Now {
        self.processes[actor / THREADS].clock.at(self.now)
    }

    fn notice(&mut self, actor: usize, notice: Notice) {
        let (now, clock) = (self.now, self.processes[actor / THREADS].clock);
        let Thread { hold, mode, deadline, .. } = *self.thread(actor);
        match notice {
            Notice::Renewed(at) => {
                let deadline = clock.true_span(at + span(self.plan.hosts[actor / THREADS].timeout));
                self.thread(actor).deadline = deadline;
                self.judge.confirmed(hold, deadline);
            }
            Notice::Granted { .. } => {
                self.judge.granted(hold, mode, deadline, now);
                self.judge_token(actor, true);
            }
            Notice::Resumed(_) => {
                self.judge.returns += 1;
                self.judge_token(actor, false);
            }
            Notice::Lost(_) => self.judge.lost(hold, now),
            Notice::Orphaned(_, entry) => self.processes[actor / THREADS].orphans.push(entry),
            _ => {}
        }
    }

    fn join(&mut self, actor: usize, join: &Join) -> Input {
        let (host, (terms, usage)) = (actor / THREADS, join.kind);
        let shares = self.plan.hosts[host].shares;
        let is_usable = |line: &Line| shares && line.usage == usage && line.session.is_open();
        let open = self.processes[host].lines.iter().position(is_usable);
        if open.is_none() && join.connect_within.is_none() {
            return Input::NoConnection;
        }
        let at = open.unwrap_or_else(|| self.open(host, usage));
        let overlap = if self.plan.slip == Some(Slip::NoOverlap) { 0 } else { self.plan.overlap };
        let life = reservation_life(terms, span(overlap));
        let entry =
            |id, mode| Entry { id, mode, life, needed: life, master_key: Names::master_key(None) };
        let (clock, now) = (self.arrival(), self.time(actor).instant);
        let Process { lines, threads, .. } = &mut self.processes[host];
        let (line, machine) = (&mut lines[at], &mut threads[actor % THREADS].machine);
        machine.joins_on(join, line.number);
        let added = line.session.add(join, machine.settings(), entry, clock, now);
        self.hear(host);
        added.map_or_else(Input::NotJoined, |_| Input::Joined { is_new: open.is_none() })
    }

    fn on_line(
        &mut self,
        actor: usize,
        line: usize,
        call: impl FnOnce(Option<&mut Session<Plug>>) -> Input,
    ) -> Input {
        let answer = call(self.processes[actor / THREADS].line(line).map(|its| &mut its.session));
        self.hear(actor / THREADS);
        answer
    }
}
