//! Requests for permits that keep arriving at a fixed rate.

use super::plan::{Fault, Plan, Role};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND};
use crate::arrivals::Patience;
use crate::scripts::Engine;

const PERMITS: u32 = 16;
const WORK: Moment = 120 * MS;

/// Host 7 holds twelve permits, and stops for good. The other four can serve about 20 requests a second.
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

/// Runs until the permits of the dead are back, or the judge objects.
fn reclaim(plan: Plan) -> World {
    let death = plan.faults[0].0;
    let mut world = World::new(plan);
    world.run_until(death + MS);
    assert_eq!(world.judge.with_the_dead.len(), 12);
    while world.judge.violation.is_none() && !world.judge.with_the_dead.is_empty() {
        world.run_until(world.now + 100 * MS);
    }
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
        let mut world =
            reclaim(Plan { end: death + 20 * SECOND, ..dead_permits(seed, patience, rate, death) });
        assert_eq!(world.judge.violation, None, "seed {seed}");
        println!("{patience:?}, {rate} a second: {} ms", (world.now - death) / MS);
        let from = world.now + 6 * SECOND;
        world.run_until(from + 2 * SECOND);
        let served = world.judge.grants.iter().filter(|grant| grant.at > from).count() as u64;
        assert!(served >= 2 * rate * 9 / 10, "seed {seed}: {served}");
    }
}

#[test]
fn the_judge_finds_checks_that_get_no_time() {
    let engine = Engine::Mutant("has_ordered and last or 0", "0");
    let plan = dead_permits(1, Patience::Timeout(5 * SECOND), 60, 8 * SECOND);
    let violation = reclaim(Plan { engine, ..plan }).judge.violation;
    assert!(violation.is_some_and(|what| what.starts_with("dead")));
}
