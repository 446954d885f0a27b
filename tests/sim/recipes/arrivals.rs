//! Requests for permits that keep arriving at a fixed rate.

use super::plan::{Fault, Plan, Role};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND};
use crate::arrivals::Patience;
use crate::effort::sample_of;

const PERMITS: u32 = 16;
const WORK: Moment = 120 * MS;

/// Host 7 holds twelve permits, and stops for good. The other four can serve about 20 requests a
/// second.
fn dead_permits(seed: u64, patience: Patience, rate: u64, death: Moment) -> Plan {
    let holders = (0..12).map(|_| Role::busy(7, PERMITS, 600 * SECOND));
    let requests = patience.stream(rate, WORK).enumerate().map(|(n, (wait, pace, first))| Role {
        wait,
        pace: Some(pace),
        starts: SECOND + first,
        ..Role::busy(n % 2, PERMITS, WORK)
    });
    Plan {
        seed,
        distances: vec![9 * MS; 8],
        faults: vec![(death, Fault::Stop(7, 600 * SECOND))],
        ..Plan::calm(holders.chain(requests), death + 11 * SECOND)
    }
}

/// Runs until so many permits of the dead have been granted again, or the judge objects.
fn reclaim(plan: Plan, needed: usize) -> World {
    let death = plan.faults[0].0;
    let mut world = World::new(plan);
    world.run_until(death + MS);
    assert_eq!(world.judge.with_the_dead.len(), 12);
    while world.judge.violation.is_none() && world.judge.with_the_dead.len() > 12 - needed {
        world.run_until(world.now + 100 * MS);
    }
    world.judge.with_the_dead.clear();
    world
}

#[test]
fn an_overloaded_semaphore_gets_back_the_permits_of_the_dead_and_recovers() {
    for (seed, (patience, rate, death)) in (0..).zip([
        (Patience::Timeout(5 * SECOND), 60, 2 * SECOND),
        (Patience::Timeout(5 * SECOND), 60, 8 * SECOND),
        (Patience::Timeout(SECOND), 60, 3_300 * MS),
        (Patience::Timeout(SECOND), 25, 3 * SECOND),
        (Patience::Cancel(SECOND), 60, 4 * SECOND),
    ]) {
        let plan = Plan { end: death + 20 * SECOND, ..dead_permits(seed, patience, rate, death) };
        // A light load leaves some slots unused, although they are free.
        let mut world = reclaim(plan, if rate < 60 { 4 } else { 12 });
        assert_eq!(world.judge.violation, None, "seed {seed}");
        println!("{patience:?}, {rate} a second: {} ms", (world.now - death) / MS);
        let from = world.now + 6 * SECOND;
        world.run_until(from + 2 * SECOND);
        let served = world.judge.grants.iter().filter(|grant| grant.at > from).count() as u64;
        assert!(served >= 2 * rate * 9 / 10, "seed {seed}: {served}");
    }
}

/// The time of the death decides where in its own client's queues a check of the holders begins.
#[test]
fn a_busy_semaphore_gets_back_the_permits_of_the_dead_whenever_they_die() {
    for seed in sample_of(0..14) {
        let plan = dead_permits(seed, Patience::Timeout(SECOND), 60, 3 * SECOND + seed * 150 * MS);
        assert_eq!(reclaim(plan, 12).judge.violation, None, "seed {seed}");
    }
}

/// The four living permits serve these requests, so none of them joins a dead slot for long.
#[test]
fn a_busy_semaphore_reaps_the_dead_although_the_server_takes_no_further_connection() {
    for seed in sample_of(0..8) {
        let death = 3 * SECOND + seed * 150 * MS;
        let mut world = World::new(Plan {
            is_full: true,
            reconnects: seed % 4 == 1,
            is_cluster: seed % 4 == 2,
            ..dead_permits(seed, Patience::Timeout(5 * SECOND), 25, death)
        });
        world.judge.reclaim_within = 600 * SECOND;
        world.run_until(death + 10 * SECOND);
        assert_eq!(world.judge.violation, None, "seed {seed}");
        let reaps = &world.reaps;
        assert!(matches!(reaps[..], [(at, 7)] if at >= death + 4_500 * MS), "{seed}: {reaps:?}");
    }
}

/// Any of the clients may get the server's order to check the holders, and its scouts have to work.
#[test]
fn sixty_clients_get_back_the_permit_of_a_frozen_holder_within_ten_seconds() {
    const CLIENTS: usize = 60;
    for seed in sample_of(0..8) {
        let death = 2 * SECOND + seed * 270 * MS;
        let holder = Role::busy(CLIENTS, 4, 600 * SECOND);
        let workers =
            (0..CLIENTS).map(|host| Role { starts: SECOND, ..Role::busy(host, 4, 100 * MS) });
        let mut world = World::new(Plan {
            seed,
            distances: vec![MS; CLIENTS + 1],
            faults: vec![(death, Fault::Stop(CLIENTS, 600 * SECOND))],
            ..Plan::calm(workers.chain([holder]), death + 11 * SECOND)
        });
        while world.reaps.is_empty() && world.now < death + 10 * SECOND {
            world.run_until(world.now + 100 * MS);
        }
        assert_eq!(world.judge.violation, None, "seed {seed}");
        let reaps = &world.reaps;
        assert!(
            matches!(reaps[..], [(at, CLIENTS)] if at >= death + 4_500 * MS),
            "{seed}: {reaps:?}"
        );
    }
}
