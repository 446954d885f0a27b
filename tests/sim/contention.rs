//! Tries and short timeouts at a popular lock, in processes that remember contention as a client
//! does.

use portalock::protocol::Mutant;
use portalock::simulation::{BusyLocks, RequestEvent};
use portalock::{Status, Wait};

use crate::agenda::{MS, Moment, SECOND};
use crate::dice::Dice;
use crate::setup::{Role, Setup};
use crate::world::{Outcome, World};

/// What the scenes of this file add to a world with one lock.
pub struct ContentionMemory {
    of_hosts: Vec<BusyLocks>,
    /// When the latest acquire has ended without the lock.
    failed_at: Moment,
}

impl World {
    pub fn remembering_contention(mut self) -> Self {
        let of_hosts =
            (0..self.hosts.len()).map(|host| BusyLocks::new(self.instant(host))).collect();
        self.contention = Some(ContentionMemory { of_hosts, failed_at: 0 });
        self
    }

    fn busy_locks(&self, actor: usize) -> Option<&BusyLocks> {
        Some(&self.contention.as_ref()?.of_hosts[self.setup.actors[actor].host])
    }

    pub fn expect_contention(&mut self, actor: usize) {
        let Some(busy) = self.busy_locks(actor) else { return };
        let contention = busy.contention("", self.instant(self.host_of(actor)));
        self.actors[actor].machine.expect(contention);
    }

    pub fn note_contention(&self, actor: usize, event: &RequestEvent) {
        if let Some(busy) = self.busy_locks(actor) {
            busy.note("", event, || self.instant(self.host_of(actor)));
        }
    }

    /// A refusal is true only if another actor has held or wanted the lock during the try.
    pub fn judge_failure(&mut self, actor: usize, status: Status) {
        let Some(memory) = &mut self.contention else { return };
        let last_rival =
            std::mem::replace(&mut memory.failed_at, self.now).max(self.judge.freed_at);
        let is_alone = self.judge.holds.is_empty() && self.judge.waits.len() == 1;
        if status == Status::Locked && is_alone && last_rival < self.judge.waits[&actor].begun.at {
            self.judge.violates(format!("actor {actor} is refused a free lock"));
        }
    }
}

pub fn role(wait: Wait, section: Moment, think: Moment) -> Role {
    Role {
        host: 0,
        lock: 0,
        reads: 0,
        waits: [wait; 2],
        section: (section, section),
        think: (0, think),
        starts: 0,
        session: None,
        health_every: 60 * SECOND,
        fencing: false,
        cancels: 0,
        pace: None,
    }
}

/// A world with one lock, whose roles take turns among the hosts.
pub fn world(seed: u64, hosts: usize, roles: Vec<Role>, change: impl FnOnce(&mut Setup)) -> World {
    let mut dice = Dice::with_seed(seed);
    let mut setup = Setup {
        hosts,
        locks: 1,
        actors: roles
            .into_iter()
            .enumerate()
            .map(|(n, role)| Role { host: n % hosts, ..role })
            .collect(),
        latency: (9 * MS, 10 * MS),
        spike: None,
        unavailable: vec![SECOND],
        skew: 0,
        faults: Vec::new(),
        faults_until: 0,
        acquires_until: 10 * SECOND,
        channel_waiters: 3,
        shares: vec![false; hosts],
        ..Setup::draw(&mut dice)
    };
    change(&mut setup);
    World::new(setup, dice)
}

fn run(seed: u64, hosts: usize, roles: Vec<Role>, change: impl FnOnce(&mut Setup)) -> Outcome {
    world(seed, hosts, roles, change).remembering_contention().run()
}

fn tries_beside_late_releases(seed: u64, mutant: Option<Mutant>) -> Option<String> {
    let roles = vec![role(Wait::Once, 300 * MS, SECOND); 6];
    let change = |setup: &mut Setup| {
        setup.latency = (MS, 30 * MS);
        setup.mutant = mutant;
        setup.is_resp2 = seed.is_multiple_of(3);
        setup.shares[0] = true;
        setup.acquires_until = 30 * SECOND;
    };
    run(seed, 3, roles, change).violation
}

#[test]
fn a_try_after_the_last_release_is_not_refused() {
    for seed in 1..=40 {
        assert_eq!(tries_beside_late_releases(seed, None), None, "seed {seed}");
    }
    assert!(
        (1..=200)
            .any(|seed| tries_beside_late_releases(seed, Some(Mutant::RefuseByCount)).is_some())
    );
}

#[test]
fn a_refused_try_costs_few_commands_behind_a_writer_and_behind_many_readers() {
    for (holders, reads, most) in [(1, 0, 8), (100, 8, 30)] {
        let mut roles = vec![Role { reads, ..role(Wait::Forever, 11 * SECOND, 0) }; holders];
        roles.extend(vec![Role { starts: SECOND, ..role(Wait::Once, 0, 200 * MS) }; 16]);
        let Outcome { violation, stats, .. } = run(1, 16, roles, |_| ());
        assert_eq!(violation, None);
        assert!(stats.timeouts > 500 && stats.commands <= most * stats.timeouts, "{stats:?}");
    }
}
