//! Planned failovers, step by step and with the times of real servers. The first host holds, and
//! the second one comes later.

use portalock::simulation::Topology;

use super::jobs::Doing;
use super::plan::{END, Plan, Setting, Weather};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND};

/// The seeds choose the protocol, shared connections, latencies and the rates of the clocks.
pub const SEEDS: std::ops::RangeInclusive<u64> = 1..=10;
pub const HOLDER: usize = 0;
pub const NEWCOMER: usize = 1;
/// The library's default at a plain URL.
const SESSION: Moment = 4 * SECOND;
/// For how long sentinels may leave an old master in its role.
const DEMOTION: Moment = 20 * SECOND;

pub fn plan(seed: u64, timeout: Moment) -> Plan {
    let plan = Plan::draw(seed, Some(&[]), None);
    let host = |at: usize, begins_at| Setting {
        reconnects: true,
        threads: 1,
        reads: 0,
        timeout,
        begins_at,
        ..plan.hosts[at]
    };
    let hosts = vec![host(HOLDER, 0), host(NEWCOMER, END)];
    Plan { hosts, weather: Weather::Storm, is_fixed: false, ..plan }
}

impl World {
    /// Changes whenever an acquire or a connection begins.
    fn acquires_and_connections(&self) -> (u64, usize) {
        (self.holds, self.network.next_id())
    }

    pub fn with_holder(plan: Plan, sentinels: i64) -> Self {
        let mut world = Self::new(plan);
        world.masters.all[0].node.sentinels = sentinels;
        loop {
            world.step();
            if let Doing::Holding { until, .. } = &mut world.processes[HOLDER].threads[0].doing {
                *until = Moment::MAX;
                return world;
            }
        }
    }

    pub fn pass(&mut self, span: Moment) {
        for _ in 0..span / MS {
            self.step();
        }
    }

    /// Promotes a replica that has not received the reservation. The new connections of this host
    /// lead to it.
    fn promote_for(&mut self, host: usize) -> usize {
        let new = self.masters.promote(0, self.now);
        self.masters.all[new].node.reservations.hashes.clear();
        self.processes[host].master = new;
        new
    }

    pub fn start_newcomer(&mut self) {
        self.processes[NEWCOMER].threads[0].doing = Doing::Idle { until: self.now };
    }

    /// Ends the connections of a host to old masters.
    fn demote_for(&mut self, host: usize) {
        self.processes[host].learns_at = Some(self.now);
    }

    #[track_caller]
    pub fn has_kept_the_hold(&self, seed: u64) {
        assert_eq!(
            (&self.judge.violation, self.judge.returns, self.judge.losses),
            (&None, 1, 0),
            "seed {seed}"
        );
    }

    #[track_caller]
    pub fn has_had_two_holders(&self, seed: u64) {
        let violation = &self.judge.violation;
        assert!(
            violation.as_ref().is_some_and(|what| what.contains("believes")),
            "seed {seed}: {violation:?}"
        );
    }
}

#[test]
fn behind_a_plain_url_the_new_master_pauses_until_sentinels_have_demoted_the_old_one() {
    let run = |seed, reservation_time, sentinels| {
        let plan = Plan { reservation_time, ..plan(seed, SESSION) };
        let mut world = World::with_holder(plan, sentinels);
        let new = world.promote_for(NEWCOMER);
        world.start_newcomer();
        // The promotion has closed the connections of the sentinels.
        world.pass(SECOND);
        world.masters.all[new].node.sentinels = sentinels;
        world.pass(DEMOTION / 2);
        // A new process knows nothing of them when it sends its first claim.
        world.crash(NEWCOMER);
        world.pass(DEMOTION / 2 - SECOND);
        world.demote_for(HOLDER);
        world.pass(DEMOTION);
        world
    };
    for seed in SEEDS {
        run(seed, seed % 2, 3).has_kept_the_hold(seed);
        run(seed, seed % 2, 0).has_had_two_holders(seed);
    }
}

#[test]
fn behind_a_plain_url_the_entry_at_the_old_master_lasts_until_sentinels_have_demoted_it() {
    let run = |seed, reservation_time, sentinels| {
        let plan = Plan { reservation_time, ..plan(seed, SESSION) };
        let mut world = World::with_holder(plan, sentinels);
        world.promote_for(HOLDER);
        world.demote_for(HOLDER);
        world.start_newcomer();
        world.pass(DEMOTION);
        world
    };
    for seed in SEEDS {
        run(seed, seed % 2, 3).has_kept_the_hold(seed);
        run(seed, seed % 2, 0).has_had_two_holders(seed);
    }
}

#[test]
fn a_holder_follows_its_address_when_the_old_master_has_no_replicas() {
    for seed in SEEDS {
        for moves_after in [0, SESSION * 2 / 3] {
            let mut world = World::with_holder(plan(seed, SESSION), 3);
            world.start_newcomer();
            world.masters.all[0].node.lacks_replicas = true;
            world.pass(moves_after);
            world.promote_for(HOLDER);
            world.pass(2 * SESSION);
            world.has_kept_the_hold(seed);
        }
    }
}

#[test]
fn a_master_without_replicas_keeps_its_holder_and_gets_few_checks() {
    for seed in SEEDS {
        for (lasts, expected) in [(SESSION / 3, 0..=0), (SESSION * 3 / 4, 2..=7)] {
            let mut world = World::with_holder(plan(seed, SESSION), 0);
            let before = world.acquires_and_connections();
            world.masters.all[0].node.lacks_replicas = true;
            world.pass(lasts);
            world.masters.all[0].node.lacks_replicas = false;
            world.pass(SESSION);
            let checks = world.processes[HOLDER].checks;
            assert!(expected.contains(&checks), "seed {seed}: {checks}");
            assert_eq!(
                world.acquires_and_connections(),
                before,
                "seed {seed}: the holder has left its connection"
            );
            assert_eq!((world.judge.violation, world.judge.losses), (None, 0), "seed {seed}");
        }
    }
}

/// That happens when its first replica connects.
#[test]
fn a_master_that_changes_its_replication_id_between_checks_keeps_its_holder() {
    for seed in SEEDS {
        let mut world = World::with_holder(plan(seed, SESSION), 0);
        let before = world.acquires_and_connections();
        world.masters.all[0].node.lacks_replicas = true;
        world.pass(SESSION / 2 + seed % 11 * 25 * MS);
        world.masters.all[0].node.replication_id += 1;
        world.pass(SESSION / 4);
        assert!(world.processes[HOLDER].checks > 0, "seed {seed}");
        assert_eq!(
            (world.acquires_and_connections(), world.judge.losses),
            (before, 0),
            "seed {seed}"
        );
    }
}

/// Each old master goes on for `overlap`. The holder stays at the first one, goes unconfirmed for
/// as long as it can bear, and returns at the third. The newcomer stays at the second.
fn fail_over_twice(plan: Plan, sentinels: i64, overlap: Moment) -> World {
    let mut world = World::with_holder(plan, sentinels);
    let second = world.promote_for(NEWCOMER);
    world.masters.all[second].node.sentinels = sentinels;
    world.start_newcomer();
    world.pass(overlap);
    // From now on the first master confirms nothing.
    world.masters.all[0].refuses_until = Moment::MAX;
    let process = &world.processes[HOLDER];
    let certainty = process.threads[0].status.certainty(|| process.clock.at(world.now).uptime);
    let left = certainty.unwrap().left.unwrap().as_micros() as Moment;
    world.pass(left - SECOND);
    world.promote_for(HOLDER);
    world.demote_for(HOLDER);
    world.pass(overlap);
    world.demote_for(NEWCOMER);
    world.pass(SESSION);
    world
}

/// The times are those of `docs/maintenance.md`. The command's long grace counts as a part of its
/// session here.
#[test]
fn the_documented_reservation_times_cover_two_quick_failovers() {
    let in_cluster = |plan| {
        let (topology, overlap) = (Topology::Cluster, 23 * SECOND);
        fail_over_twice(Plan { topology, overlap, ..plan }, 0, overlap)
    };
    let at_plain_url = |plan| fail_over_twice(plan, 3, DEMOTION);
    let covers = |run: fn(Plan) -> World, session, reservation_time| {
        for seed in SEEDS.take(5) {
            run(plan(seed, session)).has_had_two_holders(seed);
            run(Plan { reservation_time, ..plan(seed, session) }).has_kept_the_hold(seed);
        }
    };
    covers(in_cluster, 34 * SECOND, 82);
    covers(in_cluster, 44 * SECOND, 93);
    covers(at_plain_url, SESSION, 50);
    covers(at_plain_url, 20 * SECOND, 65);
}
