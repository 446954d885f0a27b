//! One client with its router, its lock objects and their connections to several servers.

use std::collections::BTreeMap;
use std::sync::Arc;

use portalock::protocol::{Mode, Mutant, MutantSwitch, Names, SharedConnectionId};
use portalock::simulation::{
    Address, Arrival, ConnectionKind, HoldId, Input, Job, Join, Machine, Need, Notice, Now,
    Release, Router, SentinelRoutes, Session, Settings, Sharing, Topology,
};
use portalock::{ClientOptions, LockOptions, Wait};

use super::deployment::{Deployment, Health, MASTERS, SENTINELS, SERVERS, location, server_at};
use super::workers::{News, Workers};
use crate::agenda::{MS, Moment, SECOND, span};
use crate::clock::Clock;
use crate::dice::Dice;
use crate::driver::{Driver, Progress, choose_connection, is_due, passing_error};
use crate::network::{Network, UP};
use crate::node::Node;
use crate::socket::Plug;

/// Time goes in these steps.
pub const TICK: Moment = 5 * MS;
const CONNECT_TIMEOUT: Moment = 10 * SECOND;

struct Connection {
    address: Address,
    session: Session<Plug>,
    kind: ConnectionKind,
    /// Whether the next lock of that kind may use it.
    is_pooled: bool,
}

/// In a cluster, the number of a lock is its slot.
pub struct Lock {
    machine: Machine<usize>,
    pub job: Option<Job>,
    /// The number of its latest acquire, and the kind of connection for that.
    hold: u64,
    connection: ConnectionKind,
    /// The router's latest answer.
    route: Option<Address>,
    server: usize,
    /// The server at which it is held.
    pub held_at: Option<usize>,
}

pub struct World {
    pub dice: Dice,
    pub now: Moment,
    pub deployment: Deployment,
    pub workers: Workers,
    pub locks: Vec<Lock>,
    pub keeps_connections: bool,
    pub sharing: Sharing,
    /// The servers that the router has named to callers without a lock. `None` stands for an error.
    pub routes: Vec<Option<usize>>,
    /// How many connections were opened to a node of the cluster that the router's map lacked.
    pub unmapped_connections: usize,
    is_cluster: bool,
    clock: Clock,
    nodes: [Node; SERVERS],
    network: Network,
    /// By their ids in the network.
    connections: BTreeMap<usize, Connection>,
    /// The number of the latest acquire of all.
    holds: u64,
    switch: MutantSwitch,
}

impl World {
    pub fn new(topology: Topology, seed: u64, mutant: Option<Mutant>) -> Self {
        let switch = MutantSwitch::new(mutant);
        let (mut dice, clock) = (Dice::with_seed(seed), Clock::default());
        let router = match topology {
            Topology::Single => Router::for_server(location(0)),
            Topology::Sentinels => {
                let (name, label) = ("main".to_owned(), "the master".to_owned());
                Router::for_sentinels(SentinelRoutes::new(name, label, SENTINELS, false))
            }
            Topology::Cluster => {
                let mut seeds: Vec<_> = (0..MASTERS).map(location).collect();
                dice.shuffle(&mut seeds);
                seeds.truncate(1 + dice.index(MASTERS));
                Router::for_cluster("the cluster".to_owned(), seeds)
            }
        };
        let lock = |number| {
            let names = Arc::new(Names::new(&format!("lock-{number}")).unwrap());
            let settings = Settings::new(names, &LockOptions::new(), span(CONNECT_TIMEOUT));
            Lock {
                machine: Machine::new(settings),
                job: None,
                hold: 0,
                connection: ConnectionKind::Own,
                route: None,
                server: 0,
                held_at: None,
            }
        };
        Self {
            switch,
            now: 0,
            deployment: Deployment::new(dice.between(1, 4) * TICK),
            workers: Workers::new(router, clock),
            locks: (0..MASTERS).map(lock).collect(),
            keeps_connections: true,
            sharing: Sharing::of(&ClientOptions::new()),
            routes: Vec::new(),
            unmapped_connections: 0,
            is_cluster: topology == Topology::Cluster,
            nodes: Default::default(),
            network: Network::new(1, seed),
            connections: BTreeMap::new(),
            holds: 0,
            clock,
            dice,
        }
    }

    pub fn start_acquire(&mut self, lock: usize, timeout: Moment) {
        self.holds += 1;
        let (hold, random) = (HoldId(self.holds), self.dice.word());
        let (wait, arrival) = (Wait::For(span(timeout)), Arrival::of(span(self.now)));
        self.change(lock, |machine, now| {
            machine.acquire(hold, Mode::Exclusive, wait, arrival, random, now.instant)
        })
        .expect("the lock object is not in use");
        let connection = choose_connection(self.sharing, self.locks.iter().map(|it| &it.machine));
        let lock = &mut self.locks[lock];
        (lock.job, lock.hold, lock.connection) = (Some(Job::Acquire(hold)), hold.0, connection);
    }

    /// Returns the server that has granted the lock.
    pub fn acquire(&mut self, lock: usize, timeout: Moment) -> Option<usize> {
        self.start_acquire(lock, timeout);
        self.finish(lock);
        self.locks[lock].held_at
    }

    pub fn release(&mut self, lock: usize) {
        let job = self.change(lock, |machine, now| machine.release(None, Release::Plain, now));
        self.locks[lock].job = job.expect("the lock is held");
        self.finish(lock);
    }

    fn finish(&mut self, lock: usize) {
        assert!(self.reaches(2 * CONNECT_TIMEOUT, |world| world.locks[lock].job.is_none()));
    }

    /// Asks the router as an observer does, or a lock with reservations.
    pub fn request(&mut self, slot: Option<u16>, reserves: bool) {
        self.workers.request(Need { slot, reserves, login: 0 }, None);
    }

    /// Whether a majority of the sentinels lets locks with reservations go on.
    pub fn is_vouched_for(&self) -> bool {
        self.workers.router.allows_reservations(self.clock.instant(self.now))
    }

    pub fn close(&mut self) {
        if let Some(sentinels) = self.workers.router.sentinels() {
            sentinels.close(self.clock.instant(self.now));
        }
        self.step();
    }

    pub fn run_for(&mut self, time: Moment) {
        self.reaches(time, |_| false);
    }

    pub fn run_for_up_to(&mut self, time: Moment) {
        let time = self.dice.below(time);
        self.run_for(time);
    }

    /// Runs until the condition is true. Returns `false` if that takes more than this time.
    pub fn reaches(&mut self, within: Moment, condition: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + within;
        while !condition(self) && self.now < end {
            self.step();
        }
        condition(self)
    }

    fn step(&mut self) {
        assert!(self.switch.is_in_force(), "another world has switched the mutant");
        self.now += TICK;
        self.route();
        self.carry();
        for id in Vec::from_iter(self.connections.keys().copied()) {
            self.serve(id);
        }
        for lock in 0..self.locks.len() {
            if let Some(job) = self.locks[lock].job
                && let Progress::Ended(_) = self.drive(lock, job)
            {
                self.locks[lock].job = None;
            }
        }
    }

    /// Passes the router's answers on, and ends connections as `src/connection/master_monitor.rs`
    /// does.
    fn route(&mut self) {
        let now = self.clock.instant(self.now);
        while let Some(news) = self.workers.poll(&self.deployment, self.now) {
            match news {
                News::Route(None, found) => {
                    self.routes.push(found.ok().map(|all| server_at(&all[0])))
                }
                News::Route(Some(lock), found) => {
                    if let Ok(addresses) = &found {
                        self.locks[lock].route = addresses.first().cloned();
                    }
                    let _ = self.change(lock, |machine, _| {
                        machine.resolved(found.map(|all| all.len()), now)
                    });
                }
                News::MasterNamed => {
                    self.abort(|router, to| router.leads_to(None, to, now) == Some(false))
                }
                News::CutOff => self.abort(|_, _| true),
            }
        }
        let lapse = self.workers.router.sentinels().and_then(|sentinels| sentinels.lapse());
        if lapse.is_some_and(|lapse| lapse <= now) {
            self.abort(|_, _| true);
        }
    }

    fn abort(&mut self, is_wrong: impl Fn(&Router<u64>, &Address) -> bool) {
        for Connection { address, session, .. } in self.connections.values_mut() {
            if session.is_open() && is_wrong(&self.workers.router, address) {
                session.end_as_demoted();
            }
        }
    }

    fn carry(&mut self) {
        for (server, health) in self.deployment.servers.into_iter().enumerate() {
            if health != Health::Up {
                self.network.stall(server, self.now + TICK);
            }
        }
        // A command arrives in the step after it was written, and its reply takes the rest of the
        // round trip.
        let way_back = self.deployment.round_trip - TICK;
        self.network.carry(
            &mut self.nodes,
            self.now,
            |_, way| if way == UP { 0 } else { way_back },
        );
    }

    /// Lets the session of a connection do what is due.
    fn serve(&mut self, id: usize) {
        let now = self.clock.instant(self.now);
        let Connection { session, .. } = self.connections.get_mut(&id).unwrap();
        if is_due(session, self.network.is_readable(id..id + 1), now) {
            session.process(now);
        }
        self.hear(id);
        // A failed acquire still needs the address.
        if self.network[id].is_closed() && self.locks.iter().all(|lock| lock.job.is_none()) {
            self.connections.remove(&id);
        }
    }

    fn hear(&mut self, id: usize) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        for (attempt, event) in connection.session.take_events() {
            if let Some(lock) = self.locks.iter().position(|lock| lock.hold == attempt.hold) {
                let _ = self.change(lock, |machine, now| machine.notify(attempt, event, now));
            }
        }
    }

    fn connect(&mut self, lock: usize, join: &Join) -> usize {
        let address = self.locks[lock].route.clone().expect("the router has answered");
        if self.is_cluster && self.workers.router.anchors(&address).is_empty() {
            self.unmapped_connections += 1;
        }
        let (id, now) = (self.network.next_id(), self.clock.at(self.now));
        let plug = self.network.connect(&mut self.nodes, 0, server_at(&address));
        let (plugs, timeout) = ((plug, None), span(CONNECT_TIMEOUT));
        let mut session =
            Session::new(plugs, "redis://server", Arc::default(), timeout, now.instant).unwrap();
        session.note_uptime(now.instant, now.uptime);
        let kind = self.locks[lock].connection;
        if kind == ConnectionKind::Shared {
            let shared_id = join.kind.announce_in(7 << 76 | u128::from(self.dice.word()));
            session = session.shared(SharedConnectionId(shared_id), now.instant);
        }
        self.connections.insert(id, Connection { address, session, kind, is_pooled: false });
        if let Some(sentinels) = self.workers.router.sentinels() {
            sentinels.watch(now.instant);
        }
        id
    }
}

impl Driver for World {
    fn machine(&mut self, lock: usize) -> &mut Machine<usize> {
        &mut self.locks[lock].machine
    }

    fn time(&self, _: usize) -> Now {
        self.clock.at(self.now)
    }

    fn notice(&mut self, lock: usize, notice: Notice) {
        let lock = &mut self.locks[lock];
        match notice {
            Notice::Granted { .. } => lock.held_at = Some(lock.server),
            Notice::Unheld => lock.held_at = None,
            _ => {}
        }
    }

    fn resolve(&mut self, lock: usize) {
        self.workers
            .request(Need { slot: Some(lock as u16), reserves: false, login: 0 }, Some(lock));
    }

    fn stop_resolving(&mut self, lock: usize) {
        let error = passing_error();
        let _ = self.change(lock, |machine, now| machine.resolved(Err(error), now.instant));
    }

    fn doubt(&mut self, lock: usize, id: Option<usize>) {
        let address = id.map(|id| &self.connections[&id].address);
        self.workers.router.doubt(Some(lock as u16), address, self.clock.instant(self.now));
    }

    fn join(&mut self, lock: usize, join: &Join) -> Input {
        let (now, router) = (self.clock.instant(self.now), &self.workers.router);
        let pooled = self.connections.iter().find_map(|(id, connection)| {
            let leads_there =
                router.leads_to(Some(lock as u16), &connection.address, now) == Some(true);
            let is_free = connection.is_pooled && connection.kind == self.locks[lock].connection;
            (is_free && connection.session.is_open() && leads_there).then_some(*id)
        });
        if pooled.is_none() && join.connect_within.is_none() {
            return Input::NoConnection;
        }
        let address =
            pooled.map(|id| &self.connections[&id].address).or(self.locks[lock].route.as_ref());
        // The simulated servers know no slots, so the refusal comes without a round trip.
        if self.is_cluster
            && let Some(address) = address
            && let Some(master) = self.deployment.redirect(server_at(address), lock)
        {
            self.workers.router.moved(lock as u16, master);
            self.workers.router.doubt(Some(lock as u16), Some(address), now);
            return Input::NotJoined(passing_error());
        }
        let id = pooled.unwrap_or_else(|| self.connect(lock, join));
        let connection = self.connections.get_mut(&id).unwrap();
        let Lock { machine, server, .. } = &mut self.locks[lock];
        *server = server_at(&connection.address);
        machine.joins_on(join, id);
        let no_entry = |_, _| unreachable!("no lock has the option reconnect");
        let arrival = Arrival::of(span(self.now));
        let added = connection.session.add(join, machine.settings(), no_entry, arrival, now);
        connection.is_pooled = added.is_ok() && connection.kind == ConnectionKind::Shared;
        self.hear(id);
        added.map_or_else(Input::NotJoined, |_| Input::Joined { is_new: pooled.is_none() })
    }

    fn on_line<R>(
        &mut self,
        _: usize,
        id: usize,
        call: impl FnOnce(Option<&mut Session<Plug>>) -> R,
    ) -> R {
        let answer = call(self.connections.get_mut(&id).map(|connection| &mut connection.session));
        self.hear(id);
        answer
    }

    fn give_back(&mut self, _: usize, id: usize) {
        match self.connections.get_mut(&id).filter(|it| it.kind == ConnectionKind::Own) {
            Some(connection) if self.keeps_connections => connection.is_pooled = true,
            Some(connection) => connection.session.close(),
            None => {}
        }
    }
}
