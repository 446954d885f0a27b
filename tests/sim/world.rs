//! The run of one seed, one event after the other.

use std::sync::Arc;
use std::time::Instant;

use portalock::protocol::{MutantSwitch, Names};
use portalock::simulation::ClientListCache;

use crate::agenda::{Agenda, Event, MS, Moment, SECOND};
use crate::clock::Clock;
use crate::contention::ContentionMemory;
use crate::costs::ServerBacklog;
use crate::dice::Dice;
use crate::faults::ALL_FAULTS;
use crate::host::{Actor, Doing, Host};
use crate::interleaving::{Backlogs, Interleaving};
use crate::judge::Judge;
use crate::network::{Network, Packet};
use crate::node::Node;
use crate::promise::Belief;
use crate::setup::Setup;
use crate::trace::repeated_seed;

/// The time between two checks of the waiting acquires.
const LOOK_EVERY: Moment = 250 * MS;
/// No run needs more events. A run that never ends is a fault, too.
const MOST_EVENTS: u64 = 3_000_000;

#[derive(Clone, Debug, Default)]
pub struct Stats {
    pub events: u64,
    pub commands: u64,
    pub acquires: u64,
    pub sections: u64,
    pub timeouts: u64,
    pub failures: u64,
    pub losses: u64,
    pub kills: u64,
    pub full_lists: u64,
    pub connections: u64,
    /// The most bytes that one connection had on their way to the server.
    pub most_in_flight: usize,
    pub virtual_time: Moment,
    pub faults: [u64; ALL_FAULTS.len()],
}

pub struct World {
    pub setup: Setup,
    pub dice: Dice,
    pub now: Moment,
    pub server_clock: Clock,
    pub agenda: Agenda,
    pub node: Node,
    pub backlogs: Backlogs,
    pub server_backlog: ServerBacklog,
    /// The packets that have come while the server is stalled.
    pub stalled: Option<Vec<(usize, Packet)>>,
    pub stalled_since: Moment,
    pub down: bool,
    pub names: Vec<Arc<Names>>,
    pub network: Network,
    pub hosts: Vec<Host>,
    pub actors: Vec<Actor>,
    /// The number of the latest acquire of all.
    pub holds: u64,
    pub judge: Judge,
    pub contention: Option<ContentionMemory>,
    pub beliefs: Vec<Belief>,
    pub stats: Stats,
    trace: Option<Box<dyn FnMut(String)>>,
    switch: MutantSwitch,
}

/// The result of a run.
pub struct Outcome {
    pub violation: Option<String>,
    pub stats: Stats,
    pub fingerprint: u64,
    /// The largest part of its time limit that any acquire has used.
    pub tightest: f64,
    /// The most later attempts that were served before an earlier one.
    pub most_overtaken: u64,
    /// See the fields of [`Judge`].
    pub overtaken_by: Moment,
    pub longest_idle: Moment,
}

impl World {
    pub fn new(setup: Setup, mut dice: Dice) -> Self {
        let switch = MutantSwitch::new(setup.mutant);
        let padding = "x".repeat(setup.name_padding);
        let names = |n| {
            Arc::new(
                Names::new(&format!("lock-{n}{padding}")).expect("the name of a lock is valid"),
            )
        };
        let host = |n: usize| Host {
            alive: true,
            list_cache: ClientListCache::with_connections(),
            clock: Clock::draw(&mut dice, setup.drifts),
            skew: dice.below(setup.skew + 1),
            actors: (0..setup.actors.len()).filter(|a| setup.actors[*a].host == n).collect(),
            ..Host::default()
        };
        let hosts = (0..setup.hosts).map(host).collect();
        let names: Vec<_> = (0..setup.locks).map(names).collect();
        let mut node = Node::default();
        node.reply_first = setup.reply_first;
        node.echoes = setup.echoes;
        node.is_kvrocks = setup.interleaving == Some(Interleaving::ChannelsAndMessages);
        node.lists = setup.lists;
        node.miscounts.clone_from(&setup.miscounts);
        Self {
            switch,
            now: 0,
            server_clock: Clock::draw(&mut dice, setup.drifts),
            agenda: Agenda::default(),
            node,
            backlogs: Backlogs::default(),
            server_backlog: ServerBacklog::default(),
            stalled: None,
            stalled_since: 0,
            down: false,
            network: Network::new(setup.hosts, dice.seed()),
            hosts,
            actors: (0..setup.actors.len())
                .map(|n| Actor::new(setup.machine(n, &names), 0))
                .collect(),
            names,
            holds: 0,
            judge: Judge::new(&setup),
            contention: None,
            beliefs: Vec::new(),
            stats: Stats::default(),
            trace: None,
            dice,
            setup,
        }
    }

    pub fn traced(mut self, trace: impl FnMut(String) + 'static) -> Self {
        self.trace = Some(Box::new(trace));
        self
    }

    /// Prints the trace if the user has asked for this seed.
    pub fn traced_for(self, seed: u64) -> Self {
        if repeated_seed() == Some(seed) { self.traced(|line| println!("{line}")) } else { self }
    }

    pub fn trace(&mut self, what: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace(format!("{:>10.3} ms  {}", self.now as f64 / MS as f64, what()));
        }
    }

    /// Returns the present time by the clock of a host.
    pub fn instant(&self, host: usize) -> Instant {
        self.hosts[host].clock.instant(self.now)
    }

    pub fn is_cut(&self, host: usize) -> bool {
        self.network.is_cut(host, self.now)
    }

    /// Whether a host has no failure at present.
    pub fn is_well(&self, host: usize) -> bool {
        let Host { alive, paused, crawls, .. } = &self.hosts[host];
        *alive && paused.is_none() && crawls.is_none() && !self.is_cut(host)
    }

    pub fn run(mut self) -> Outcome {
        self.start();
        self.run_on()
    }

    pub fn run_on(mut self) -> Outcome {
        while self.judge.violation.is_none() && self.is_going_on() {
            self.step();
        }
        self.finish_run()
    }

    pub fn start(&mut self) {
        let described = self.setup.describe();
        self.trace(|| described);
        for host in 0..self.hosts.len() {
            self.start_actors(host);
        }
        self.agenda.put(self.dice.below(self.setup.fault_every), Event::Mishap);
        for &(at, fault, span) in &self.setup.planned {
            self.agenda.put(at, Event::Planned(fault, span));
        }
        self.agenda.put(LOOK_EVERY, Event::Look);
    }

    pub fn run_until(&mut self, until: Moment, has_news: impl Fn(&Self) -> bool) {
        self.agenda.put(until, Event::Tick);
        while self.now < until && !has_news(self) {
            self.step();
        }
    }

    pub fn step(&mut self) {
        assert!(self.switch.is_in_force(), "another world has switched the mutant");
        let (at, event) = self.agenda.next().expect("the next check is always on the agenda");
        debug_assert!(at >= self.now, "the agenda must be in order of time");
        self.now = at;
        self.stats.events += 1;
        self.happen(event);
    }

    /// Tells whether the run goes on. It ends when all acquires have ended. If one takes too long,
    /// that is a violation.
    fn is_going_on(&mut self) -> bool {
        if self.stats.events >= MOST_EVENTS {
            self.judge.violates(format!("the run has not ended after {MOST_EVENTS} events"));
        }
        let over = self.now > self.setup.acquires_until && self.now > self.setup.faults_until;
        if over && self.actors.iter().all(|a| matches!(a.doing, Doing::Idle(_))) {
            return false;
        }
        if self.now > self.setup.acquires_until + 60 * SECOND {
            self.judge.violates("an acquire neither gets the lock nor gives up".to_owned());
        }
        true
    }

    /// Checks the waiting acquires. Otherwise a waiter that is never served would go unnoticed.
    fn look(&mut self) {
        self.judge.look(self.now);
        self.agenda.put(self.now + LOOK_EVERY, Event::Look);
    }

    fn finish_run(mut self) -> Outcome {
        self.must_have_passed();
        self.stats.commands = self.node.commands;
        self.stats.connections = self.network.next_id() as u64 - 1;
        self.stats.virtual_time = self.now;
        if let Some(what) = self.judge.violation.clone() {
            self.trace(|| format!("BROKEN {what}"));
        }
        let Judge { violation, tightest, most_overtaken, overtaken_by, longest_idle, .. } =
            self.judge;
        Outcome {
            violation,
            stats: self.stats,
            fingerprint: self.network.fingerprint().hash(),
            tightest,
            most_overtaken,
            overtaken_by,
            longest_idle,
        }
    }

    fn happen(&mut self, event: Event) {
        if let Some((host, life)) = event.process() {
            let place = &mut self.hosts[host];
            if place.life != life || !place.alive {
                return;
            }
            if let Some(put_off) = &mut place.paused {
                put_off.push(event);
                return;
            }
        }
        match event {
            Event::Up(conn) => self.up_arrives(conn),
            Event::Served => self.finish_packet(),
            Event::NextPart(conn) => self.run_parts(conn),
            Event::Down(conn) => self.down_arrives(conn),
            Event::GiveUp { conn, since } => self.give_up(conn, since),
            Event::Visit { host, line, .. } => self.visit(host, line),
            Event::Ring { host, line, due, .. } => self.ring(host, line, due),
            Event::Act { actor, .. } => self.act(actor),
            Event::Cancel { actor, serial, .. } => self.cancel(actor, serial),
            Event::Scout { host, scout, .. } => self.drive_scout(host, scout),
            Event::Tick => {}
            Event::Look => self.look(),
            Event::Mishap => self.mishap(),
            Event::Planned(fault, span) => self.inflict(fault, 0, span),
            Event::Relief(relief) => self.relieve(relief),
            Event::LossKnown { actor, serial, since, paused } => {
                self.must_know_of_loss(actor, serial, since, paused);
            }
            Event::TimeUp { actor, serial, paused } => self.must_have_ended(actor, serial, paused),
        }
    }
}

impl Event {
    /// Returns the process that handles the event, if one does.
    fn process(self) -> Option<(usize, u32)> {
        match self {
            Self::Visit { host, life, .. }
            | Self::Ring { host, life, .. }
            | Self::Scout { host, life, .. }
            | Self::Act { host, life, .. }
            | Self::Cancel { host, life, .. } => Some((host, life)),
            _ => None,
        }
    }
}
