//! One run: the server, the processes with their connections, and the failures. Time goes in steps of a millisecond.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use portalock::protocol::hold::EntryTerm;
use portalock::protocol::{Entry, Names, SharedConnectionId, reservation_life};
use portalock::simulation::{
    Arrival, HoldKind, Input, Join, Machine, Notice, Now, Refusals, RequestEvent, Session, Usage,
};

use super::judge::Judge;
use super::plan::{Fault, Plan, SESSION};
use super::threads::{Part, Thread};
use crate::agenda::{MS, Moment, SECOND, span};
use crate::clock::Clock;
use crate::dice::Dice;
use crate::driver::Driver;
use crate::net::{End, Lane, Packet, Plug, Socket};
use crate::node::Node;
use crate::runs::setting;

/// By this time after the last acquire has begun, all must have ended.
const AFTERMATH: Moment = 90 * SECOND;
/// The server has run for so long at the start.
const UPTIME: Moment = 3_600 * SECOND;

struct Conn {
    id: usize,
    host: usize,
    socket: Rc<RefCell<Socket>>,
    up: Lane,
    down: Lane,
}

/// A shared connection, as its process sees it.
struct Line {
    host: usize,
    usage: Usage,
    session: Session<Plug>,
    sockets: Vec<Rc<RefCell<Socket>>>,
}

#[derive(Default)]
pub struct Host {
    pub refusals: Arc<Refusals>,
    pub stopped_until: Moment,
}

pub struct World {
    pub plan: Plan,
    pub dice: Dice,
    pub now: Moment,
    pub clock: Clock,
    pub node: Node,
    pub judge: Judge,
    pub hosts: Vec<Host>,
    pub threads: Vec<Thread>,
    /// The parts of all threads. They are the actors of the [`Driver`].
    pub parts: Vec<Part>,
    /// The part of each hold.
    pub owners: Vec<usize>,
    pub work_resumes_at: Moment,
    server_resumes_at: Moment,
    conns: Vec<Conn>,
    lines: BTreeMap<usize, Line>,
    latest_conn: usize,
    is_traced: bool,
}

impl World {
    pub fn new(plan: Plan) -> Self {
        let hosts: Vec<_> = plan.distances.iter().map(|_| Host::default()).collect();
        let mut node = Node::default();
        (node.engine, node.replication_id, node.uptime) = (plan.engine, 1, UPTIME / SECOND);
        Self {
            dice: Dice::with_seed(plan.seed),
            now: 0,
            clock: Clock::default(),
            node,
            judge: Judge::new(plan.clone()),
            threads: plan
                .roles
                .iter()
                .map(|role| Thread::new(&plan, role, &hosts[role.host], role.starts))
                .collect(),
            hosts,
            parts: Vec::new(),
            owners: Vec::new(),
            work_resumes_at: 0,
            server_resumes_at: 0,
            conns: Vec::new(),
            lines: BTreeMap::new(),
            latest_conn: 0,
            is_traced: setting("PORTALOCK_SIM_SEED").is_some(),
            plan,
        }
    }

    /// Runs until all acquires have ended.
    pub fn run(mut self) -> Self {
        self.run_until(self.plan.end);
        while self.judge.violation.is_none() && self.threads.iter().any(Thread::is_busy) {
            self.step();
            if self.now > self.plan.end + AFTERMATH {
                self.judge.violates("progress: an acquire never ends".to_owned());
            }
        }
        self
    }

    pub fn run_until(&mut self, time: Moment) {
        while self.judge.violation.is_none() && self.now < time {
            self.step();
        }
    }

    fn step(&mut self) {
        for (at, fault) in self.plan.faults.clone() {
            if at / MS == self.now / MS {
                self.inflict(fault);
            }
        }
        let now = self.clock.instant(self.now);
        for number in Vec::from_iter(self.lines.keys().copied()) {
            let Line { host, session, sockets, .. } = self.lines.get_mut(&number).unwrap();
            let has_news = !session.is_logged_in()
                || sockets.iter().any(|socket| socket.borrow().is_readable());
            if self.hosts[*host].stopped_until <= self.now
                && (has_news || session.next_timer().is_some_and(|at| at <= now))
            {
                session.process(now);
                self.hear(number);
            }
        }
        for thread in 0..self.threads.len() {
            self.act(thread);
        }
        self.lines.retain(|_, line| line.session.is_open() || line.session.next_timer().is_some());
        self.carry();
        self.judge.look(self.now);
        self.now += MS;
    }

    pub fn trace(&self, what: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>6} ms  {}", self.now / MS, what());
        }
    }

    /// The time of day.
    pub fn arrival(&self) -> Arrival {
        Arrival::of(span(UPTIME + self.now))
    }

    fn threads_of(&self, host: usize) -> Vec<usize> {
        (0..self.threads.len()).filter(|thread| self.plan.roles[*thread].host == host).collect()
    }

    fn inflict(&mut self, fault: Fault) {
        self.trace(|| format!("FAULT {fault:?}"));
        match fault {
            Fault::Crash(host) => {
                self.lines.retain(|_, line| line.host != host);
                self.hosts[host] = Host::default();
                for thread in self.threads_of(host) {
                    self.judge.vanished(thread);
                    self.threads[thread] = Thread::new(
                        &self.plan,
                        &self.plan.roles[thread],
                        &self.hosts[host],
                        self.now + SECOND,
                    );
                }
            }
            Fault::Reset(host) => {
                self.sever(|conn| conn.host == host);
                if !self.plan.reconnects {
                    self.threads_of(host).into_iter().for_each(|thread| self.judge.ended(thread));
                }
            }
            Fault::Stop(host, time) => {
                self.hosts[host].stopped_until = self.now + time;
                self.judge.stopped(host, self.now..self.now + time);
            }
            Fault::StallServer(time) => self.server_resumes_at = self.now + time,
            Fault::StallWork(time) => self.work_resumes_at = self.now + time,
            Fault::LoseQueue => {
                self.node.reservations.records.retain(|key, _| !key.ends_with(b"lock-line"))
            }
        }
    }

    fn sever(&mut self, which: impl Fn(&Conn) -> bool) {
        for conn in self.conns.extract_if(.., |conn| which(conn)) {
            self.node.drop_client(conn.id);
            conn.socket.borrow_mut().ended = Some(End::Reset);
        }
    }

    /// Moves the packets that are due.
    fn carry(&mut self) {
        self.node.keys.advance(span(UPTIME + self.now));
        for conn in &mut self.conns {
            let (mut socket, later) =
                (conn.socket.borrow_mut(), self.now + self.plan.distances[conn.host]);
            if !socket.outbox.is_empty() {
                conn.up
                    .push(later + self.dice.below(2) * MS, Packet::Data(take(&mut socket.outbox)));
            }
            while self.server_resumes_at <= self.now
                && let Some(Packet::Data(bytes)) = conn.up.pop(self.now)
            {
                self.node.feed(conn.id, &bytes);
            }
            if let Some(output) = self.node.output(conn.id).filter(|output| !output.is_empty()) {
                conn.down.push(later, Packet::Data(take(output)));
            }
            while let Some(Packet::Data(bytes)) = conn.down.pop(self.now) {
                socket.inbox.extend(bytes);
            }
        }
        let killed: Vec<_> = self.node.take_kills().iter().map(|kill| kill.whom).collect();
        // The socket of a process that has died has no other owner.
        let is_closed =
            |conn: &Conn| conn.socket.borrow().closed || Rc::strong_count(&conn.socket) == 1;
        self.sever(|conn| killed.contains(&conn.id) || is_closed(conn) && conn.up.len() == 0);
    }

    fn dial(&mut self, host: usize) -> Plug {
        self.latest_conn += 1;
        let (id, socket) = (
            self.latest_conn,
            Socket { connected: true, room: usize::MAX / 2, ..Socket::default() },
        );
        let socket = Rc::new(RefCell::new(socket));
        self.node.accept(id);
        self.node.without_offers.extend((host < self.plan.without_offers).then_some(id));
        self.conns.push(Conn {
            id,
            host,
            socket: socket.clone(),
            up: Lane::default(),
            down: Lane::default(),
        });
        Plug(socket)
    }

    fn open(&mut self, host: usize, join: &Join) -> usize {
        let (usage, now) = (join.kind.usage, self.clock.at(self.now));
        let plugs = (self.dial(host), self.plan.is_resp2.then(|| self.dial(host)));
        let sockets = [&plugs.0].into_iter().chain(&plugs.1).map(|plug| plug.0.clone()).collect();
        let url = "redis://server?fixed_server=yes";
        let mut session =
            Session::new(plugs, url, Arc::default(), span(2 * SESSION), now.instant).unwrap();
        session.note_uptime(now.instant, now.uptime);
        let id = SharedConnectionId(join.kind.announce_in(7 << 76 | u128::from(self.dice.word())));
        self.lines.insert(
            self.latest_conn,
            Line { host, usage, session: session.shared(id, now.instant), sockets },
        );
        self.latest_conn
    }

    /// Passes the events of a connection to the parts.
    fn hear(&mut self, line: usize) {
        let events = self.lines.get_mut(&line).map(|line| line.session.take_events());
        for (attempt, event) in events.into_iter().flatten() {
            let part = self.owners[attempt.hold as usize - 1];
            let Part { thread, machine, .. } = &self.parts[part];
            let thread = *thread;
            self.trace(|| {
                format!("  thread {thread}, {}: {event:?}", machine.settings().names.channel())
            });
            if let RequestEvent::Met = event {
                self.parts[part].was_met = true;
            } else if let RequestEvent::Joins = event {
                self.parts[part].has_joined = true;
            } else if self.change(part, |machine, now| machine.notify(attempt, event, now)) {
                self.threads[thread].wake();
            }
        }
    }
}

impl Driver for World {
    fn machine(&mut self, part: usize) -> &mut Machine<usize> {
        &mut self.parts[part].machine
    }

    fn time(&self, _: usize) -> Now {
        self.clock.at(self.now)
    }

    fn notice(&mut self, part: usize, notice: Notice) {
        self.parts[part].status.note(&notice, || self.clock.at(self.now).uptime);
        if let Notice::Lost(_) = notice {
            self.threads[self.parts[part].thread].wake();
        }
    }

    fn join(&mut self, part: usize, join: &Join) -> Input {
        let host = self.plan.roles[self.parts[part].thread].host;
        let HoldKind { timeouts, usage } = join.kind;
        let is_usable =
            |line: &Line| line.host == host && line.usage == usage && line.session.is_open();
        let open = self.lines.iter().find(|(_, line)| is_usable(line)).map(|(number, _)| *number);
        if open.is_none() && join.connect_within.is_none() {
            return Input::NoConnection;
        }
        let (line, arrival) = (open.unwrap_or_else(|| self.open(host, join)), self.arrival());
        let (Part { machine, status, .. }, session) =
            (&mut self.parts[part], &mut self.lines.get_mut(&line).unwrap().session);
        machine.joins_on(join, line);
        status.joins_on(join, session.confirmed());
        let (life, master_key) =
            (reservation_life(timeouts, Duration::ZERO), Names::master_key(None));
        let entry =
            |id, mode| Entry { id, mode, life, needed: life, master_key, term: EntryTerm::None };
        let added =
            session.add(join, machine.settings(), entry, arrival, self.clock.instant(self.now));
        self.hear(line);
        added.map_or_else(Input::NotJoined, |_| Input::Joined { is_new: open.is_none() })
    }

    fn on_line<R>(
        &mut self,
        _: usize,
        line: usize,
        call: impl FnOnce(Option<&mut Session<Plug>>) -> R,
    ) -> R {
        let answer = call(self.lines.get_mut(&line).map(|line| &mut line.session));
        self.hear(line);
        answer
    }
}
