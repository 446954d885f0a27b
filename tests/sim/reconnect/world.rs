//! One run, and its failures.

use std::collections::BTreeMap;

use portalock::protocol::{MutantSwitch, Names};
use portalock::simulation::{Topology, clock_key};

use super::judge::Judge;
use super::masters::Masters;
use super::plan::{END, Fault, Plan, Setting, TIMEOUT, Weather};
use super::programs::Process;
use super::sentinels::Sentinels;
use crate::agenda::{MS, Moment, SECOND};
use crate::clock::Clock;
use crate::dice::Dice;
use crate::network::{Conn, Network};
use crate::node::Shift;
use crate::socket::Plug;
use crate::trace::repeated_seed;

/// By this time after the last failure all acquires must have ended.
const AFTERMATH: Moment = 120 * SECOND;

pub struct World {
    pub plan: Plan,
    pub dice: Dice,
    pub now: Moment,
    pub masters: Masters,
    pub sentinels: Sentinels,
    pub processes: Vec<Process>,
    pub judge: Judge,
    /// The number of the latest acquire of all.
    pub holds: u64,
    /// The actor of each hold.
    pub owners: BTreeMap<u64, usize>,
    pub network: Network,
    is_traced: bool,
    /// Whether the waiter of a scene has asked for the holders.
    pub has_asked: bool,
    /// The time of the latest failure.
    pub failed_at: Moment,
    next_fault: Moment,
    switch: MutantSwitch,
}

impl World {
    pub fn new(plan: Plan) -> Self {
        let switch = MutantSwitch::new(plan.mutant());
        let mut dice = plan.dice.clone();
        let mut world = Self {
            switch,
            now: 0,
            masters: Masters::new(
                Clock::draw(&mut dice, true),
                plan.engine,
                plan.topology == Topology::Cluster,
            ),
            processes: plan
                .hosts
                .iter()
                .map(|its| Process::new(&plan, *its, Clock::draw(&mut dice, true)))
                .collect(),
            sentinels: Sentinels::new(plan.sentinels),
            judge: Judge::new(&plan),
            holds: 0,
            owners: BTreeMap::new(),
            network: Network::new(plan.hosts.len(), dice.seed()),
            is_traced: repeated_seed().is_some(),
            has_asked: false,
            failed_at: 0,
            next_fault: SECOND,
            dice,
            plan,
        };
        world.masters.all[0].node.hides_replication_id = world.plan.hides_replication_id;
        world.trace(|| {
            format!(
                "{:?} {:?} RESP2: {}",
                world.plan.weather, world.plan.hosts, world.plan.is_resp2
            )
        });
        world
    }

    pub fn run(plan: Plan) -> Self {
        let mut world = Self::new(plan);
        while world.judge.violation.is_none()
            && (world.now < END || world.processes.iter().any(Process::is_busy))
        {
            world.step();
        }
        world
    }

    /// Lets a millisecond pass.
    pub fn step(&mut self) {
        assert!(self.switch.is_in_force(), "another world has switched the mutant");
        self.masters.advance(self.now);
        if !self.plan.faults.is_empty() && (self.next_fault..END).contains(&self.now) {
            self.next_fault = self.now + self.mishap();
        }
        if self.sentinels.advance(self.now) {
            for process in &mut self.processes {
                process.asks_at = 0;
            }
        }
        for host in 0..self.processes.len() {
            self.work(host);
        }
        self.carry();
        self.judge.look(self.processes.iter().any(Process::is_busy), self.now);
        self.look_for_unused_periods();
        self.now += MS;
        if self.now > END + AFTERMATH {
            self.judge.violates("an acquire never ends".to_owned());
        }
    }

    fn look_for_unused_periods(&mut self) {
        if self.plan.is_varied && self.now.is_multiple_of(20 * MS) {
            let master = self.masters.latest();
            if let Some(what) = self.judge.periods.look(&self.masters.all[master].kept(), self.now)
            {
                self.judge.violates(what);
            }
        }
    }

    pub fn trace(&self, what: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>6} ms  {}", self.now / MS, what());
        }
    }

    pub fn dial(&mut self, host: usize, master: usize) -> Plug {
        self.network.dial(host, master, self.now + self.plan.latency.1)
    }

    fn carry(&mut self) {
        for conn in self.network.live() {
            let written = &conn.socket.borrow().outbox;
            if !written.is_empty() && self.processes[conn.host].holds() {
                self.masters.all[conn.server].note_holders_packet(written, self.now);
            }
        }
        let (least, most) = self.plan.latency;
        self.network.carry(&mut self.masters, self.now, |host, _| {
            self.plan.hosts[host].distance + self.dice.between(least, most)
        });
        let kills = self.masters.all.iter_mut().flat_map(|server| server.node.take_kills());
        for whom in kills.map(|kill| kill.whom).collect::<Vec<_>>() {
            self.sever(|conn| conn.id == whom, true);
        }
    }

    /// Ends connections at the server.
    pub fn sever(&mut self, which: impl Fn(&Conn) -> bool, tells: bool) {
        let told_at = tells.then_some(self.now + self.plan.latency.1);
        self.network.sever(&mut self.masters, which, told_at);
    }

    /// Ends the connections of a host at the server, and does not tell it.
    pub fn disconnect(&mut self, host: usize) {
        self.sever(|conn| conn.host == host, false);
    }

    /// Lets a client with another address start the clock of the present master, long ago.
    fn warm_up(&mut self) {
        let key = clock_key("elsewhere:1", &Names::master_key(None));
        let master = self.masters.latest();
        let node = &mut self.masters.all[master].node;
        node.reservations
            .texts
            .insert(key.into(), format!("{:040x} 0", node.replication_id).into());
    }

    pub fn replace(&mut self, up_by: Moment, is_old: bool) {
        let tells = self.dice.one_in(2);
        self.replace_master(up_by, is_old, tells);
    }

    /// Like [`replace`](Self::replace). `tells` says whether the old connections close.
    pub fn replace_master(&mut self, up_by: Moment, is_old: bool, tells: bool) {
        let master = self.masters.latest();
        self.sever(|conn| conn.server == master, tells);
        self.masters.all[master].up_at = Moment::MAX;
        self.masters.replace(up_by.min(self.now + TIMEOUT / 5), is_old);
        for process in &mut self.processes {
            if process.master == master {
                process.master = self.masters.latest();
            }
        }
    }

    fn fail_over(&mut self, goes_back: bool) {
        let (now, is_mild) = (self.now, self.plan.weather == Weather::Mild);
        let lag = self.dice.skewed(0, 60) as usize;
        let former = goes_back.then(|| self.masters.go_back()).flatten();
        let address = former.unwrap_or_else(|| self.masters.promote(lag, now));
        if self.plan.topology == Topology::Sentinels {
            self.sentinels.fail_over(address);
            if !is_mild {
                self.sentinels.lag(self.processes.len(), &mut self.dice, now);
            }
            return;
        }
        for process in &mut self.processes {
            // A holder that stays at the old master while the others go on may have to give up.
            let at = now + self.dice.below(if is_mild { 1 } else { self.plan.overlap + 1 });
            process.learns_at = Some(process.learns_at.map_or(at, |before| before.min(at)));
        }
    }

    /// Brings a failure. Returns the time until the next one.
    fn mishap(&mut self) -> Moment {
        let is_mild = self.plan.weather == Weather::Mild;
        let (fault, now, master) =
            (self.dice.pick(&self.plan.faults), self.now, self.masters.latest());
        let until = now + self.dice.between(MS, if is_mild { TIMEOUT / 3 } else { 3 * TIMEOUT });
        let can_fail = |host: &usize| {
            let Setting { reconnects, is_command, .. } = self.plan.hosts[*host];
            reconnects || self.plan.has_defaults || is_command && fault == Fault::Reset
        };
        let hosts: Vec<_> = (0..self.processes.len()).filter(can_fail).collect();
        // Failures of holders matter most.
        let holder = hosts.iter().copied().find(|host| self.processes[*host].holds());
        let host = match holder {
            Some(holder) if !self.dice.one_in(4) => holder,
            _ => self.dice.pick(&hosts),
        };
        self.trace(|| format!("FAULT {fault:?} of host {host} until {} ms", until / MS));
        let cuts_off = [Fault::Crash, Fault::Partition, Fault::Failover, Fault::Failback];
        self.judge.periods.failure(until + self.plan.overlap, cuts_off.contains(&fault));
        self.judge.expects_nothing();
        self.failed_at = now;
        match fault {
            Fault::Scene(scene) => return self.play(scene, until),
            Fault::StaleRemoval | Fault::FalselyFixed => {}
            Fault::Reset | Fault::HalfClose => {
                self.sever(|conn| conn.host == host, fault == Fault::Reset);
                self.severed(host);
            }
            Fault::Blackhole => self.network.blackhole(host),
            Fault::Partition => {
                let ways = self.dice.pick(&[[true, true], [true, false], [false, true]]);
                self.network.cut(host, ways, until);
            }
            Fault::Pause => self.processes[host].paused_until = until,
            Fault::Crash => self.crash(host),
            Fault::RefuseMessage => {
                let own: Vec<_> = self
                    .network
                    .live()
                    .filter(|conn| conn.host == host)
                    .map(|conn| conn.id)
                    .collect();
                self.masters.all[master].node.refuses_message_of =
                    (!own.is_empty()).then(|| self.dice.pick(&own));
            }
            Fault::Flush => {
                self.masters.all[master].node.reservations.hashes.clear();
                self.judge.periods.flush(now);
            }
            Fault::Evict => {
                for host in 0..self.processes.len() {
                    self.evict(host);
                }
                for hash in self.masters.all[master].node.reservations.hashes.values_mut() {
                    hash.fields.remove(&b"period"[..]);
                }
                self.judge.periods.flush(now);
            }
            Fault::Loading => {
                self.replace(now, false);
                self.masters.load(master, until);
                for host in 0..self.processes.len() {
                    self.severed(host);
                }
            }
            Fault::RefuseClaims => self.masters.all[master].refuses_until = until,
            Fault::Restart | Fault::Election => self.replace(until, fault != Fault::Restart),
            Fault::Replacement => {
                self.replace(until, true);
                self.warm_up();
            }
            Fault::Takeover => {
                self.replace(until, true);
                let master = self.masters.latest();
                let node = &mut self.masters.all[master].node;
                node.has_stood = Some(false);
                node.shift = Some(Shift::TookOver);
            }
            Fault::Failover | Fault::Failback => self.fail_over(fault == Fault::Failback),
            Fault::RestartOfSentinel => self.sentinels.restart(&mut self.dice, now),
        }
        if is_mild {
            2 * TIMEOUT + self.plan.overlap
        } else if self.dice.one_in(2) {
            // The next one meets what this one has left.
            until - now
        } else {
            self.dice.skewed(10 * MS, 3 * SECOND)
        }
    }
}
