//! The processes and their connections. Their lock objects and their sessions are the library's.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portalock::protocol::hold::EntryTerm;
use portalock::protocol::{Entry, Mode, Names, SharedConnectionId, reservation_life};
use portalock::simulation::{
    Arrival, AttemptId, ConnectionKind, Failover, HoldKind, Input, Join, Machine, MasterCheck,
    Notice, Now, Orphan, RequestEvent, ReservationTimes, SCRIPTS, SentinelVotes, Session, Topology,
    Usage,
};

use super::jobs::{Doing, Thread};
use super::masters::Server;
use super::plan::{Plan, Setting, Slip, TIMEOUT};
use super::sentinels::location;
use super::world::World;
use crate::agenda::{MS, Moment, SECOND, span};
use crate::clock::Clock;
use crate::driver::{Driver, is_due};
use crate::socket::Plug;

pub const LOCK: &str = "lock";
/// The time after a failed acquire, and between two removals of entries.
pub const PAUSE: Moment = 50 * MS;
/// The time between two questions to each sentinel.
const ASK_EVERY: Moment = SECOND;
/// No process has more threads. The number of an actor says its host and its thread.
pub const THREADS: usize = 8;

pub struct Process {
    setting: Setting,
    pub clock: Clock,
    lines: Vec<Line>,
    pub threads: Vec<Thread>,
    /// The entries that another connection has to remove, and when that can be at the server.
    orphans: Vec<(Moment, AttemptId, Orphan)>,
    pub paused_until: Moment,
    /// The server that it takes for the master, and when it learns of a later one.
    pub master: usize,
    pub learns_at: Option<Moment>,
    votes: SentinelVotes,
    times: Arc<ReservationTimes>,
    master_check: Arc<Mutex<MasterCheck>>,
    /// When the running check ends, and the replication id that it has read.
    check_reply: Option<(Moment, u64)>,
    pub checks: usize,
    /// The latest epoch that a sentinel has told it, and when it asks again.
    epoch: u64,
    pub asks_at: Moment,
    /// The failover of that epoch.
    failover: Option<Failover>,
}

struct Line {
    number: usize,
    session: Session<Plug>,
    conns: Range<usize>,
    kind: HoldKind,
    shares: bool,
    master: usize,
}

impl Process {
    pub fn new(plan: &Plan, setting: Setting, clock: Clock) -> Self {
        let threads = threads_of(plan, setting, |setting| setting.begins_at);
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
            votes: votes(plan, setting),
            times: Arc::default(),
            master_check: Arc::default(),
            check_reply: None,
            checks: 0,
            epoch: 0,
            asks_at: 0,
            failover: None,
        }
    }

    pub fn is_busy(&self) -> bool {
        self.threads.iter().any(|thread| !matches!(thread.doing, Doing::Idle { .. }))
    }

    pub fn holds(&self) -> bool {
        self.threads.iter().any(|thread| thread.machine.is_held())
    }

    /// Whether all its open connections lead to this server.
    pub fn is_only_at(&self, master: usize) -> bool {
        self.lines.iter().all(|line| line.master == master || !line.session.is_open())
    }

    /// Whether a thread has waited from this time on.
    pub fn waits_since(&self, time: Moment) -> bool {
        self.threads
            .iter()
            .any(|thread| matches!(thread.doing, Doing::Acquiring { since, .. } if since <= time))
    }

    /// Whether a thread has held from this time on.
    pub fn holds_since(&self, time: Moment) -> bool {
        self.threads
            .iter()
            .any(|thread| matches!(thread.doing, Doing::Holding { since, .. } if since <= time))
    }

    fn turn_to(&mut self, master: usize) {
        self.master = master;
        for line in &mut self.lines {
            if line.master != master {
                line.session.end_as_demoted();
            }
        }
    }

    fn line(&mut self, number: usize) -> Option<&mut Line> {
        self.lines.iter_mut().find(|its| its.number == number)
    }
}

/// Makes the threads of a new client. If their holds are covered, the lock objects of the covers
/// follow them, in the same order.
fn threads_of(plan: &Plan, setting: Setting, begins_at: impl Fn(Setting) -> Moment) -> Vec<Thread> {
    let masters = Arc::default();
    let settings = (0..setting.threads).map(|at| setting.of_thread(at));
    let programs = settings.clone().map(|its| Thread::new(plan, its, &masters, begins_at(its)));
    let covers = settings.filter(|its| its.covers);
    programs.chain(covers.map(|its| Thread::new(plan, its, &masters, Moment::MAX))).collect()
}

fn votes(plan: &Plan, setting: Setting) -> SentinelVotes {
    let mut votes = SentinelVotes::new(plan.sentinels - setting.unlisted, false);
    if setting.max_pause > 0 {
        votes.insist_on_majority();
    }
    votes
}

impl World {
    /// Lets a process do what is due.
    pub fn work(&mut self, host: usize) {
        let (now, latest, process) = (self.now, self.masters.latest(), &mut self.processes[host]);
        if now < process.paused_until {
            return self.ask_beliefs(host);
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
            if is_due(&line.session, self.network.is_readable(line.conns.clone()), instant) {
                line.session.process(instant);
            }
        }
        self.hear(host);
        for thread in 0..self.processes[host].threads.len() {
            self.act(host * THREADS + thread);
        }
        self.remove_orphans(host);
        self.check_master(host);
        self.ask_beliefs(host);
        let lines = &mut self.processes[host].lines;
        for line in lines.iter_mut() {
            if !line.shares && line.session.is_idle() {
                line.session.close();
            }
        }
        lines.retain(|line| line.session.is_open() || line.session.next_timer().is_some());
    }

    /// Stands in for the threads that ask the sentinels. The library also ends its connections when
    /// they stop vouching for the master. That is left out, because it can come late.
    pub fn ask_sentinels(&mut self, host: usize) {
        if self.network.is_cut(host, self.now) {
            return;
        }
        let process = &mut self.processes[host];
        process.asks_at = self.now + ASK_EVERY;
        for at in 0..self.plan.sentinels - process.setting.unlisted {
            let now = (self.now, process.clock.instant(self.now));
            let Some((names, vote)) = self.sentinels.ask(at, host, now) else { continue };
            if names.epoch >= process.epoch {
                process.votes.believe(vote.clone());
            }
            let (answered, named_for) = vote.named_for;
            process.votes.record(at, vote);
            for line in &mut process.lines {
                let master = location(self.masters.all[line.master].address);
                line.session.count_votes(&process.votes, &master, now.1);
            }
            if names.epoch >= process.epoch {
                process.epoch = names.epoch;
                let by = answered.checked_sub(named_for).unwrap_or(answered);
                process.failover = Some(Failover { epoch: names.epoch, by });
                process.turn_to(self.masters.at(names.address));
            }
        }
    }

    pub fn crash(&mut self, host: usize) {
        self.replace_process(host, self.now + SECOND);
    }

    /// Ends the process of a host. The threads of the next one begin at this time.
    pub fn replace_process(&mut self, host: usize, begins_at: Moment) {
        let process = &mut self.processes[host];
        for thread in &process.threads {
            if thread.machine.is_held() || matches!(thread.doing, Doing::Overrunning { .. }) {
                self.judge.ended(thread.attempt.hold);
            }
        }
        process.threads = threads_of(&self.plan, process.setting, |_| begins_at);
        process.lines.clear();
        process.orphans.clear();
        process.votes = votes(&self.plan, process.setting);
        process.epoch = 0;
        process.asks_at = 0;
        process.times = Arc::default();
        process.master_check = Arc::default();
        process.check_reply = None;
    }

    /// Asks for each thread what `pl_lock_is_held` answers, also if its process stands still. A job
    /// under a cover relies on its lock without asking.
    fn ask_beliefs(&mut self, host: usize) {
        for actor in self.actors(host) {
            let is_covered = matches!(self.thread(actor).doing, Doing::Overrunning { .. })
                && self.plan.hosts[host].covers;
            if self.is_held(actor) || is_covered {
                let hold = self.thread(actor).attempt.hold;
                self.judge.believes(hold, self.now);
            }
        }
    }

    fn actors(&self, host: usize) -> Range<usize> {
        host * THREADS..host * THREADS + self.processes[host].threads.len()
    }

    /// Notes that a failure has ended the connections of a process.
    pub fn severed(&mut self, host: usize) {
        let process = &mut self.processes[host];
        if process.setting.reconnects {
            return;
        }
        for thread in &mut process.threads {
            thread.is_severed = true;
            self.judge.ended(thread.attempt.hold);
        }
    }

    /// Stands in for the witness of an eviction.
    pub fn evict(&mut self, host: usize) {
        for actor in self.actors(host) {
            let attempt = self.thread(actor).attempt;
            self.change(actor, |machine, now| machine.evict(attempt, now.instant));
        }
    }

    pub fn orphan(&mut self, host: usize, attempt: AttemptId, orphan: Orphan) {
        let way = self.plan.latency.1 + self.plan.hosts[host].distance;
        self.processes[host].orphans.push((self.now + 3 * way, attempt, orphan));
    }

    /// Stands in for the thread that asks to which master the URL leads.
    fn check_master(&mut self, host: usize) {
        let process = &mut self.processes[host];
        let mut check = process.master_check.lock().unwrap();
        if let Some((_, id)) = process.check_reply.take_if(|(at, _)| *at <= self.now) {
            check.end(Some(format!("{id:040x}")), process.clock.instant(self.now));
        } else if check.is_running() && process.check_reply.is_none() {
            let way = self.plan.latency.1 + self.plan.hosts[host].distance;
            let id = self.masters.all[process.master].node.replication_id;
            process.check_reply = Some((self.now + 4 * way, id));
            process.checks += 1;
        }
    }

    /// Stands in for the thread that removes entries over a connection of its own.
    fn remove_orphans(&mut self, host: usize) {
        let (now, master) = (self.now, self.processes[host].master);
        let Server { up_at, loads_until, .. } = self.masters.all[master];
        if self.network.is_cut(host, now)
            || !now.is_multiple_of(PAUSE)
            || now < up_at.max(loads_until)
        {
            return;
        }
        let due: Vec<_> =
            self.processes[host].orphans.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, attempt, orphan) in due {
            self.remove(&orphan, master);
            if let Some(&actor) = self.owners.get(&attempt.hold) {
                let _ = self.change(actor, |machine, now| machine.removed(attempt, &orphan, now));
            }
        }
    }

    pub fn remove(&mut self, orphan: &Orphan, master: usize) {
        let (mode, field, only) = match orphan {
            Orphan::Reservation(entry) => {
                let term = entry.removable_in();
                (entry.mode, entry.id.to_string(), term.map(str::to_owned))
            }
            Orphan::Period { sender: id, .. } => {
                (Mode::Exclusive, "period".into(), Some(id.to_string()))
            }
        };
        let (_, script) = SCRIPTS.iter().find(|(name, _)| *name == "remove_field").unwrap();
        let key = Names::new(LOCK).unwrap().reservation_key(mode).to_string();
        let words = ["EVAL", script, "1", &key, &field].into_iter().chain(only.as_deref());
        self.masters.all[master].node.eval(0, &words.map(str::as_bytes).collect::<Vec<_>>());
    }

    /// Passes the events of the connections to the lock objects.
    fn hear(&mut self, host: usize) {
        for at in 0..self.processes[host].lines.len() {
            for (attempt, event) in self.processes[host].lines[at].session.take_events() {
                let Line { number, master, .. } = self.processes[host].lines[at];
                self.trace(|| format!("host {host}, line {number}, {attempt:?}: {event:?}"));
                self.tell(master, attempt, event);
            }
        }
    }

    fn tell(&mut self, master: usize, attempt: AttemptId, event: RequestEvent) {
        let Some(&actor) = self.owners.get(&attempt.hold) else { return };
        if self.thread(actor).attempt == attempt {
            self.heard(actor, master, &event);
        }
        let _ = self.change(actor, |machine, now| machine.notify(attempt, event, now));
    }

    pub fn arrival(&self) -> Arrival {
        Arrival::of(Duration::from_micros(self.now))
    }

    /// The server at which a thread holds or waits.
    pub fn master_of(&mut self, actor: usize) -> Option<usize> {
        let line = *self.machine(actor).connection()?;
        Some(self.processes[actor / THREADS].line(line)?.master)
    }

    pub fn new_session(&mut self, host: usize, usage: Usage) -> &mut Session<Plug> {
        let setting = self.plan.hosts[host];
        let kind = HoldKind { timeouts: setting.timeouts(), usage, is_cover: false };
        let at = self.open(host, kind, setting.shares);
        &mut self.processes[host].lines[at].session
    }

    /// The reservation of a thread that holds.
    pub fn entry_of(&mut self, actor: usize) -> Option<Entry> {
        let (line, attempt) = (*self.machine(actor).connection()?, self.thread(actor).attempt);
        let session = &self.processes[actor / THREADS].line(line)?.session;
        session.entry_of(&Names::new(LOCK).unwrap(), attempt)
    }

    fn open(&mut self, host: usize, kind: HoldKind, shares: bool) -> usize {
        let (master, clock) = (self.processes[host].master, self.processes[host].clock);
        let first = self.network.next_id();
        let plugs = (self.dial(host, master), self.plan.is_resp2.then(|| self.dial(host, master)));
        let conns = first..self.network.next_id();
        let protocol = if self.plan.is_resp2 { "resp2" } else { "resp3" };
        let fixed = if self.plan.is_fixed { "yes" } else { "no" };
        let address = location(self.masters.all[master].address);
        let least = self.plan.reservation_time;
        let url = format!(
            "redis://{address}?protocol={protocol}&fixed_server={fixed}&reservation_time={least}"
        );
        let Process { times, votes, master_check, failover, .. } = &self.processes[host];
        let now = clock.instant(self.now);
        let mut session = Session::of_client(
            plugs,
            &url,
            Default::default(),
            times,
            (self.plan.topology, *failover),
            span(2 * TIMEOUT),
            now,
        )
        .unwrap()
        .with_master_check(master_check.clone());
        session.count_votes(votes, &address, now);
        session.note_uptime(now, clock.at(self.now).uptime);
        if shares {
            let id = kind.announce_in(7 << 76 | u128::from(self.dice.word()));
            session = session.shared(SharedConnectionId(id), now);
        }
        let lines = &mut self.processes[host].lines;
        lines.push(Line { number: first, session, conns, kind, shares, master });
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
        self.noticed(actor, notice);
    }

    fn join(&mut self, actor: usize, join: &Join) -> Input {
        let (host, HoldKind { timeouts, usage, is_cover }) = (actor / THREADS, join.kind);
        let shares = self.thread(actor).connection == ConnectionKind::Shared;
        let is_usable = |line: &Line| {
            shares
                && line.shares
                && (line.kind.usage, line.kind.is_cover) == (usage, is_cover)
                && line.session.is_open()
                && !(is_cover && line.session.is_idle())
        };
        let open = self.processes[host].lines.iter().position(is_usable);
        if open.is_none() && join.connect_within.is_none() {
            return Input::NoConnection;
        }
        let kind = HoldKind { timeouts: self.plan.hosts[host].timeouts(), ..join.kind };
        let at = open.unwrap_or_else(|| self.open(host, kind, shares));
        let overlap = if self.plan.slip == Some(Slip::NoOverlap) { 0 } else { self.plan.overlap };
        let needed = reservation_life(timeouts, span(overlap));
        let life = match self.plan.hosts[host].max_pause {
            0 => needed,
            seconds => Duration::from_secs(seconds),
        };
        let needed = needed.min(life);
        let life = life.max(Duration::from_secs(self.plan.reservation_time));
        let entry = |id, mode| Entry {
            id,
            mode,
            life,
            needed,
            extension: Duration::ZERO,
            master_key: Names::master_key(None),
            term: EntryTerm::None,
        };
        let (clock, now) = (self.arrival(), self.time(actor).instant);
        let Process { lines, threads, times, .. } = &mut self.processes[host];
        let (line, thread) = (&mut lines[at], &mut threads[actor % THREADS]);
        thread.machine.joins_on(join, line.number);
        thread.status.joins_on(join, line.session.confirmed());
        thread.attempt = join.attempt;
        if usage == Usage::Reserving && self.plan.slip != Some(Slip::OwnObjectsIgnored) {
            thread.own_time = Some(times.add_own(&thread.machine.settings().names, needed));
        }
        // The end of a connection that is open already may be on its way.
        thread.is_severed &= open.is_some();
        self.owners.insert(join.attempt.hold, actor);
        let added = line.session.add(join, thread.machine.settings(), entry, clock, now);
        self.hear(host);
        added.map_or_else(Input::NotJoined, |_| Input::Joined { is_new: open.is_none() })
    }

    fn on_line<R>(
        &mut self,
        actor: usize,
        line: usize,
        call: impl FnOnce(Option<&mut Session<Plug>>) -> R,
    ) -> R {
        let answer = call(self.processes[actor / THREADS].line(line).map(|its| &mut its.session));
        self.hear(actor / THREADS);
        answer
    }
}
