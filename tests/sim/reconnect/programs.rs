//! The processes. Their sessions are the library's. The loops around them are copies of `src/acquire/acquire.rs`,
//! `src/acquire/returning.rs` and `src/keepalive/orphans.rs`.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use portalock::protocol::{
    Contender, Entry, HolderId, Mode, Names, Stop, Timing, reservation_life,
};
use portalock::simulation::{Comeback, RequestEvent, Session, Stopped, Usage};

use super::plan::{END, Plan, Setting, Slip, TIMEOUT};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND, span};
use crate::clock::Clock;
use crate::net::{Plug, Socket};
use crate::setup::{ASK_AGAIN, COUNT_EVERY};

const LOCK: &str = "lock";
/// The time between two tries.
const PAUSE: Moment = 50 * MS;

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
}

struct Line {
    number: u64,
    session: Session<Plug>,
    sockets: Vec<Rc<RefCell<Socket>>>,
    usage: Usage,
    master: usize,
    /// The entries of its attempts.
    entries: Vec<(u64, Entry)>,
}

enum Thread {
    Idle { until: Moment },
    Trying { attempt: Attempt, until: Moment },
    Holding { attempt: Attempt, until: Moment, token: Option<u64>, place: Place },
}

#[derive(Clone)]
struct Attempt {
    number: u64,
    line: u64,
    entry: Entry,
    confirmed: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    There,
    /// The connection `old` has ended. Without a time for the next try, one is under way.
    Away {
        old: u64,
        next_try: Option<Moment>,
    },
}

impl Process {
    pub fn new(setting: Setting, clock: Clock) -> Self {
        let threads = (0..setting.threads).map(|_| Thread::Idle { until: 0 }).collect();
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
        }
    }

    pub fn is_busy(&self) -> bool {
        self.threads.iter().any(|thread| !matches!(thread, Thread::Idle { .. }))
    }

    pub fn holds(&self) -> bool {
        self.threads.iter().any(|thread| matches!(thread, Thread::Holding { .. }))
    }

    fn session(&mut self, line: u64) -> Option<&mut Session<Plug>> {
        self.lines.iter_mut().find(|its| its.number == line).map(|its| &mut its.session)
    }

    /// When `is_held` turns false.
    fn deadline(&self, attempt: &Attempt) -> Moment {
        match self.setting.reconnects {
            true => self.clock.true_span(attempt.confirmed + span(TIMEOUT)),
            false => Moment::MAX / 2,
        }
    }
}

impl Thread {
    fn attempt(&mut self) -> Option<&mut Attempt> {
        match self {
            Self::Idle { .. } => None,
            Self::Trying { attempt, .. } | Self::Holding { attempt, .. } => Some(attempt),
        }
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
            process.master = latest;
            process
                .lines
                .iter_mut()
                .filter(|line| line.master != latest)
                .for_each(|line| line.session.distrust());
        }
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
            self.act(host, thread);
            self.hear(host);
        }
        self.remove_orphans(host);
        let Process { lines, setting, .. } = &mut self.processes[host];
        lines
            .iter_mut()
            .filter(|line| !setting.shares && line.session.is_idle())
            .for_each(|line| line.session.close());
        lines.retain(|line| line.session.is_open() || line.session.next_timer().is_some());
    }

    pub fn crash(&mut self, host: usize) {
        let process = &mut self.processes[host];
        for thread in &mut process.threads {
            thread.attempt().into_iter().for_each(|attempt| self.judge.ended(attempt.number));
            *thread = Thread::Idle { until: self.now + SECOND };
        }
        process.lines.clear();
        process.orphans.clear();
    }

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
                node.master,
                |_| 0,
            );
        }
    }

    fn hear(&mut self, host: usize) {
        for at in 0..self.processes[host].lines.len() {
            for (number, event) in self.processes[host].lines[at].session.take_events() {
                self.trace(|| {
                    format!(
                        "host {host}, line {}, attempt {number}: {event:?}",
                        self.processes[host].lines[at].number
                    )
                });
                self.heard(host, at, number, event);
            }
        }
    }

    fn heard(&mut self, host: usize, line: usize, number: u64, event: RequestEvent) {
        let (now, process) = (self.now, &mut self.processes[host]);
        let (master, entries) = (process.lines[line].master, &process.lines[line].entries);
        let entry = entries.iter().find(|(its, _)| *its == number).map(|(_, entry)| entry.clone());
        if let RequestEvent::Orphaned = event {
            return process.orphans.extend(entry);
        }
        let is_own = |thread: &mut Thread| thread.attempt().is_some_and(|its| its.number == number);
        let Some(at) = process.threads.iter_mut().position(is_own) else { return };
        let mut attempt = process.threads[at].attempt().unwrap().clone();
        let deadline = process.deadline(&attempt);
        match (event, &mut process.threads[at]) {
            (RequestEvent::Renewed(_), Thread::Holding { .. }) if deadline <= now => {}
            (RequestEvent::Renewed(time), thread) => {
                attempt.confirmed = time;
                thread.attempt().unwrap().confirmed = time;
                self.judge.confirmed(number, process.deadline(&attempt));
            }
            (RequestEvent::Granted { token, .. }, thread) => {
                self.judge.granted(number, attempt.entry.mode, deadline, now);
                match (token, attempt.entry.mode) {
                    (Some(token), _) => self.judge.token(master, token, true),
                    (None, Mode::Exclusive) => {
                        self.judge.violates(format!("{number} has no token"))
                    }
                    (None, Mode::Shared) => {}
                }
                let until = now + self.dice.skewed(MS, self.plan.longest_section);
                *thread = Thread::Holding { attempt, until, token, place: Place::There };
            }
            (RequestEvent::Failed(_), thread) => *thread = Thread::Idle { until: now + PAUSE },
            (RequestEvent::Away(_), Thread::Holding { place, .. }) => {
                *place = match *place {
                    Place::There => Place::Away { old: attempt.line, next_try: Some(now) },
                    Place::Away { old, .. } => Place::Away { old, next_try: Some(now + PAUSE) },
                };
            }
            (RequestEvent::Back(_), Thread::Holding { place, token, .. }) => {
                self.judge.returns += 1;
                token.iter().for_each(|token| self.judge.token(master, *token, false));
                if let Place::Away { old, .. } = std::mem::replace(place, Place::There) {
                    process.session(old).into_iter().for_each(Session::stop_lingering);
                }
            }
            (RequestEvent::Lost(_), thread) => {
                self.judge.lost(number, now);
                *thread = Thread::Idle { until: now + PAUSE };
            }
            _ => {}
        }
    }

    fn act(&mut self, host: usize, at: usize) {
        let (now, process) = (self.now, &mut self.processes[host]);
        let instant = process.clock.instant(now);
        let (attempt, until, token, place) = match &process.threads[at] {
            Thread::Idle { until } if (*until..END).contains(&now) => return self.begin(host, at),
            Thread::Idle { .. } => return,
            Thread::Trying { attempt, until } if *until <= now => {
                let (line, number) = (attempt.line, attempt.number);
                if process.session(line).map(|its| its.stop(number, Stop::Timeout, instant))
                    != Some(Stopped::Held)
                {
                    process.threads[at] = Thread::Idle { until: now + PAUSE };
                }
                return;
            }
            Thread::Trying { .. } => return,
            Thread::Holding { attempt, until, token, place } => {
                (attempt.clone(), *until, *token, *place)
            }
        };
        let is_lost = process.deadline(&attempt) <= now;
        match place {
            _ if is_lost => self.judge.lost(attempt.number, now),
            _ if until <= now => self.judge.ended(attempt.number),
            Place::Away { old, next_try: Some(next) } if next <= now => {
                let comeback = Comeback { confirmed: attempt.confirmed, since: instant, token };
                let line = self.join(host, attempt.number, attempt.entry.clone(), Some(comeback));
                let place = Place::Away { old, next_try: line.is_none().then_some(now + PAUSE) };
                let attempt = Attempt { line: line.unwrap_or(attempt.line), ..attempt };
                self.processes[host].threads[at] = Thread::Holding { attempt, until, token, place };
                return;
            }
            _ => return,
        }
        let stopped = process.session(attempt.line).map(|session| match place {
            Place::There if !is_lost => session.stop(attempt.number, Stop::Release, instant),
            _ => {
                session.desert(attempt.number, instant);
                Stopped::Ended
            }
        });
        if !is_lost && stopped != Some(Stopped::Held) {
            process.orphans.push(attempt.entry);
            if let Place::Away { old, .. } = place {
                process.session(old).into_iter().for_each(Session::stop_lingering);
            }
        }
        process.threads[at] = Thread::Idle { until: now + self.dice.skewed(0, 300 * MS) };
        self.trace(|| {
            format!(
                "host {host}, attempt {}: {}",
                attempt.number,
                if is_lost { "deadline" } else { "release" }
            )
        });
    }

    fn new_id(&mut self) -> HolderId {
        let id = u128::from(self.now / MS) << 80 | 7 << 76 | u128::from(self.dice.word()) << 8;
        HolderId(Plan::terms().announce_in(id))
    }

    fn begin(&mut self, host: usize, at: usize) {
        let reads = self.dice.below(8) < self.plan.hosts[host].reads;
        let overlap = if self.plan.slip == Some(Slip::NoOverlap) { 0 } else { self.plan.overlap };
        let entry = Entry {
            id: self.new_id(),
            mode: if reads { Mode::Shared } else { Mode::Exclusive },
            life: reservation_life(Plan::terms(), span(overlap)),
            master_key: Names::master_key(None),
        };
        self.latest += 1;
        let number = self.latest;
        let until =
            if self.dice.one_in(4) { self.now + self.dice.skewed(MS, SECOND) } else { Moment::MAX };
        self.processes[host].threads[at] = match self.join(host, number, entry.clone(), None) {
            Some(line) => Thread::Trying {
                attempt: Attempt { number, line, entry, confirmed: Duration::ZERO },
                until,
            },
            None => Thread::Idle { until: self.now + PAUSE },
        };
    }

    /// Adds a membership to a connection, and returns the number of that.
    fn join(
        &mut self,
        host: usize,
        attempt: u64,
        entry: Entry,
        comeback: Option<Comeback>,
    ) -> Option<u64> {
        let setting = self.plan.hosts[host];
        let (usage, id) = match comeback {
            Some(_) => (Usage::Returning, self.new_id()),
            None => (if setting.reconnects { Usage::Reserving } else { Usage::Plain }, entry.id),
        };
        let is_usable =
            |line: &Line| setting.shares && line.usage == usage && line.session.is_open();
        let at = self.processes[host]
            .lines
            .iter()
            .position(is_usable)
            .unwrap_or_else(|| self.open(host, usage));
        let timing = Timing {
            count_every: span(COUNT_EVERY),
            ask_again: span(ASK_AGAIN),
            unavailable: span(TIMEOUT / 2),
            check_interval: span(250 * MS),
            channel_waiters: 2,
            non_blocking: false,
        };
        let contender = Contender::new(id, entry.mode, timing).with_mutant(self.plan.mutant());
        let process = &mut self.processes[host];
        let (line, names) = (&mut process.lines[at], Arc::new(Names::new(LOCK).unwrap()));
        if setting.reconnects {
            line.entries.push((attempt, entry.clone()));
            line.session.reserve_next(entry, comeback);
        }
        let now = process.clock.instant(self.now);
        line.session
            .add(contender, Plan::terms(), names, comeback.is_none(), attempt, now)
            .ok()
            .map(|_| line.number)
    }

    fn open(&mut self, host: usize, usage: Usage) -> usize {
        let (master, clock) = (self.processes[host].master, self.processes[host].clock);
        let plugs = (self.dial(host, master), self.plan.is_resp2.then(|| self.dial(host, master)));
        let sockets =
            std::iter::once(&plugs.0).chain(&plugs.1).map(|plug| plug.0.clone()).collect();
        let url = if self.plan.is_resp2 {
            "redis://127.0.0.1?protocol=resp2"
        } else {
            "redis://127.0.0.1"
        };
        let now = clock.instant(self.now);
        let mut session = Session::new(plugs, url, span(2 * TIMEOUT), now).unwrap();
        session.note_uptime(now, clock.elapsed(self.now));
        if self.plan.hosts[host].shares {
            session = session.shared(portalock::protocol::SharedConnectionId(self.new_id().0), now);
        }
        let lines = &mut self.processes[host].lines;
        lines.push(Line {
            number: self.latest,
            session,
            sockets,
            usage,
            master,
            entries: Vec::new(),
        });
        lines.len() - 1
    }
}
