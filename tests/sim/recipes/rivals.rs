//! How many round trips sets and permits take while other clients want them too.

use portalock::Wait;

use super::plan::{Fault, Kind, Plan, Role};
use super::run;
use super::world::World;
use crate::agenda::{MS, Moment, SECOND};

/// A packet takes so long that the simulator's steps of a millisecond hardly count.
const DISTANCE: Moment = 49 * MS;
const ROUND_TRIP: Moment = 100 * MS;
/// By this time all clients have connected, and have met each other.
const WARM: Moment = 15 * SECOND;
const END: Moment = 35 * SECOND;

/// Each role gets a host of its own.
fn far_plan(roles: impl IntoIterator<Item = Role>) -> Plan {
    let roles = roles.into_iter().enumerate().map(|(host, role)| Role { host, ..role });
    let plan = Plan::calm(roles, END);
    Plan { distances: vec![DISTANCE; plan.roles.len()], ..plan }
}

fn set_worker() -> Role {
    Role { kind: Kind::Set(vec![0, 1, 2]), ..Role::busy(0, 1, MS) }
}

fn late_waits(world: &World) -> Vec<Moment> {
    let late = world.judge.grants.iter().filter(|grant| grant.at > WARM);
    late.map(|grant| grant.waited).collect()
}

fn mean_round_trips(waits: &[Moment]) -> f64 {
    waits.iter().sum::<Moment>() as f64 / waits.len() as f64 / ROUND_TRIP as f64
}

/// If the set asked for its first lock alone, a later request could take the others from it.
#[test]
fn a_waiter_that_has_died_costs_a_set_nothing() {
    // A crashed process starts again after a second.
    let gone = WARM + SECOND..WARM + 2 * SECOND;
    // Either worker can be the one that waits.
    for (dead, shares) in [(0, false), (0, true), (1, false), (1, true)] {
        let faults = vec![(WARM, Fault::StallWork(1_300 * MS)), (gone.start, Fault::Crash(dead))];
        let world = run(Plan { shares, faults, ..far_plan(vec![set_worker(); 2]) });

        let later =
            world.judge.grants.iter().filter(|grant| gone.contains(&(grant.at - grant.waited)));
        let longest = later.map(|grant| grant.waited).max().unwrap();
        assert!(longest < ROUND_TRIP * 3 / 2, "{longest} without {dead}, sharing: {shares}");
    }
}

#[test]
fn a_set_takes_one_round_trip_again_when_its_rivals_have_gone() {
    let passer_by = Role { think: 1 << 50, ..set_worker() };
    let world = run(far_plan([set_worker(), passer_by.clone(), passer_by]));

    let trips = mean_round_trips(&late_waits(&world));
    assert!(trips < 1.1, "{trips} round trips");
}

/// About one request comes in each round trip.
#[test]
fn racing_clients_get_a_free_permit_in_about_two_round_trips() {
    let client = Role { think: 10 * ROUND_TRIP, ..Role::busy(0, 64, 2 * ROUND_TRIP) };
    let world = run(far_plan(vec![client; 16]));

    let trips = mean_round_trips(&late_waits(&world));
    assert!(trips <= 2.5, "{trips} round trips");
}

#[test]
fn clients_that_never_collide_get_the_lowest_slots() {
    let keeper = |number| Role { starts: number * SECOND, ..Role::busy(0, 64, 600 * SECOND) };
    let world = run(far_plan((0..3).map(keeper)));

    let slots = Vec::from_iter(world.judge.grants.iter().map(|grant| grant.slots.clone()));
    assert_eq!(slots, [[0], [1], [2]]);
}

#[test]
fn only_a_resizable_client_returns_to_the_lowest_slot_right_after_a_race() {
    for is_resizable in [false, true] {
        let other_takes_lowest = |passer_by: usize| {
            let mut racers = vec![Role::busy(0, 64, 10 * ROUND_TRIP); 2];
            racers[passer_by].think = 1 << 50;
            let world = run(Plan { is_resizable, ..far_plan(racers) });
            world.judge.grants.iter().all(|grant| grant.at < WARM || grant.slots == [0])
        };
        // Either client can be the one that has lost.
        assert_eq!((0..2).all(other_takes_lowest), is_resizable);
    }
}

/// The rival's single attempt comes during a hold, and is over long before the release.
#[test]
fn a_rival_that_has_left_costs_a_set_nothing() {
    for shares in [false, true] {
        let attempt = Role {
            kind: Kind::Set(vec![0]),
            wait: Wait::Once,
            starts: WARM,
            think: 1 << 50,
            ..set_worker()
        };
        let faults = vec![(0, Fault::StallWork(WARM + SECOND))];
        let world = run(Plan { shares, faults, ..far_plan([set_worker(), attempt]) });

        assert_eq!(world.judge.refusals, 1);
        let longest = late_waits(&world).into_iter().max().unwrap();
        assert!(longest < ROUND_TRIP * 3 / 2, "{longest}, sharing: {shares}");
    }
}
