//! Requests for free locks keep arriving at a server that can serve them all, but could not log in
//! each of them.

use portalock::protocol::Mutant;
use portalock::simulation::Sharing;
use portalock::{ClientOptions, Wait};

use crate::agenda::{MS, Moment, SECOND, span};
use crate::arrivals::{self, Pace, Patience, member};
use crate::costs::Costs;
use crate::effort::share_of;
use crate::faults::Fault;
use crate::network::Buffers;
use crate::setup::{Role, Setup};
use crate::world::World;

const RATE: u64 = 400;
const WORK: Moment = 10 * MS;
/// The locks take about a third of the server's time, and a login for each would take twice its time.
const COSTS: Costs = Costs { login: 5 * MS, other: 300 };
const DISTURBED_AT: Moment = 2 * SECOND;
const NEAR: (Moment, Moment) = (100, 300);

/// Gives each request a lock of its own.
fn service(seed: u64, patience: Patience, hosts: usize, change: impl FnOnce(&mut Setup)) -> World {
    let role = |(lock, (wait, pace, starts)): (usize, (Wait, Pace, Moment))| Role {
        lock,
        waits: [wait; 2],
        pace: Some(pace),
        ..member(lock % hosts, 0, starts, WORK)
    };
    start(seed, patience.stream(RATE, WORK).enumerate().map(role).collect(), hosts, change)
}

fn start(seed: u64, actors: Vec<Role>, hosts: usize, change: impl FnOnce(&mut Setup)) -> World {
    let mut world = arrivals::world(seed, actors, 60 * SECOND, |setup| {
        setup.hosts = hosts;
        setup.shares = vec![true; hosts];
        setup.sharing = Sharing::of(&ClientOptions::new());
        setup.locks = setup.actors.len();
        setup.unavailable = vec![SECOND; setup.locks];
        setup.answer_timeout = 5 * SECOND;
        setup.latency = NEAR;
        change(setup);
    });
    world.start();
    world
}

/// Makes logins costly, and plans the fault for one second.
fn disturb(setup: &mut Setup, fault: Fault) {
    // With RESP2, the same commands come in several packets.
    let other = if setup.is_resp2 { COSTS.other / 3 } else { COSTS.other };
    setup.costs = Some(Costs { other, ..COSTS });
    // The judge has to allow for the server's backlog.
    setup.queueing = 100 * MS;
    setup.planned = vec![(DISTURBED_AT, fault, SECOND)];
}

struct Recovery {
    /// The grants in the fourth second after the disturbance.
    grants: u64,
    /// The connections since the disturbance began.
    connections: usize,
    violation: Option<String>,
}

fn recovery(
    seed: u64,
    fault: Fault,
    patience: Patience,
    hosts: usize,
    may_share: bool,
) -> Recovery {
    let mut world = service(seed, patience, hosts, |setup| {
        disturb(setup, fault);
        setup.shares.fill(may_share);
    });
    let mut run_until = |until| {
        world.run_until(until, |_| false);
        let accepted = (1..world.network.next_id()).filter(|id| world.network[*id].has_spoken);
        (world.stats.sections, accepted.count() / (1 + usize::from(world.setup.is_resp2)))
    };
    let (_, connections_before) = run_until(DISTURBED_AT);
    let (grants_before, _) = run_until(DISTURBED_AT + 4 * SECOND);
    let (grants, connections) = run_until(DISTURBED_AT + 5 * SECOND);
    Recovery {
        grants: grants - grants_before,
        connections: connections - connections_before,
        violation: world.judge.violation,
    }
}

const PATIENCES: [Patience; 4] = [
    Patience::Timeout(2 * SECOND),
    Patience::Timeout(100 * MS),
    Patience::Cancel(2 * SECOND),
    Patience::Cancel(300 * MS),
];

#[test]
fn a_service_recovers_from_a_stall_and_from_a_restart() {
    for seed in 1..=share_of(6) {
        for fault in [Fault::Stall, Fault::Restart] {
            for (patience, hosts) in PATIENCES.into_iter().flat_map(|its| [(its, 1), (its, 5)]) {
                let Recovery { grants, connections, violation } =
                    recovery(seed, fault, patience, hosts, true);
                let case = format!("seed {seed}, {fault:?}, {patience:?}, {hosts} hosts");
                assert_eq!(violation, None, "{case}");
                assert!(grants >= RATE * 9 / 10, "{case}: {grants} grants");
                assert!(connections < RATE as usize, "{case}: {connections} connections");
            }
        }
    }
}

#[test]
fn a_fleet_collapses_if_each_lock_has_its_own_connection() {
    for fault in [Fault::Stall, Fault::Restart] {
        let Recovery { grants, connections, .. } = recovery(1, fault, PATIENCES[0], 5, false);
        assert!(grants < RATE / 2, "{fault:?}: {grants} grants");
        assert!(connections > 2 * RATE as usize, "{fault:?}: {connections} connections");
    }
}

/// The fleet's cold start has already made the logins late.
#[test]
fn a_fleet_with_resp2_recovers() {
    for seed in 1..=share_of(3) {
        let mut world = service(seed, PATIENCES[0], 10, |setup| {
            setup.is_resp2 = true;
            disturb(setup, Fault::Stall);
        });
        world.run_until(17 * SECOND, |_| false);
        let before = world.stats.sections;
        world.run_until(20 * SECOND, |_| false);
        let grants = (world.stats.sections - before) / 3;
        assert_eq!(world.judge.violation, None, "seed {seed}");
        assert!(grants >= RATE * 9 / 10, "seed {seed}: {grants} grants");
    }
}

/// For five seconds after the fault, the server is too slow for the requests. Before and afterwards,
/// they take four fifths of its time. Returns the grants a second once it has been fast for 4 s.
fn grants_after_overload(seed: u64, fault: Fault, hosts: usize) -> u64 {
    let [usual, slow] = [800, 1_360].map(|other| Some(Costs { other, ..COSTS }));
    let mut world = service(seed, PATIENCES[0], hosts, |setup| {
        setup.is_resp2 = false;
        disturb(setup, fault);
        (setup.costs, setup.queueing) = (usual, 5 * SECOND);
    });
    world.run_until(DISTURBED_AT, |_| false);
    world.setup.costs = slow;
    world.run_until(DISTURBED_AT + 5 * SECOND, |_| false);
    world.setup.costs = usual;
    world.run_until(DISTURBED_AT + 9 * SECOND, |_| false);
    let before = world.stats.sections;
    world.run_until(DISTURBED_AT + 11 * SECOND, |_| false);
    assert_eq!(world.judge.violation, None, "seed {seed}");
    (world.stats.sections - before) / 2
}

#[test]
fn a_service_recovers_from_more_requests_than_the_server_could_serve() {
    for seed in 1..=share_of(4) {
        for fault in [Fault::Stall, Fault::Restart] {
            for hosts in [1, 5, 10] {
                let grants = grants_after_overload(seed, fault, hosts);
                assert!(grants >= RATE * 9 / 10, "seed {seed}, {fault:?}, {hosts} hosts: {grants}");
            }
        }
    }
}

/// The network carries about half of the requests. Returns the grants a second once the send queue
/// is full.
fn grants_on_a_narrow_path(seed: u64, patience: Patience, mutant: Option<Mutant>) -> u64 {
    let mut world = service(seed, patience, 1, |setup| {
        setup.is_resp2 = false;
        setup.bandwidth.insert(0, 1_500_000);
        setup.queueing = 5 * SECOND;
        setup.mutant = mutant;
    });
    world.run_until(6 * SECOND, |_| false);
    let before = world.stats.sections;
    world.run_until(9 * SECOND, |_| false);
    assert_eq!((&world.judge.violation, world.stats.losses), (&None, 0), "seed {seed}");
    (world.stats.sections - before) / 3
}

#[test]
fn under_a_lasting_overload_the_newest_requests_are_served() {
    let cancel = Patience::Cancel(2 * SECOND);
    for seed in 1..=share_of(4) {
        for patience in [PATIENCES[0], PATIENCES[1], cancel] {
            let grants = grants_on_a_narrow_path(seed, patience, None);
            assert!(grants > RATE / 3, "seed {seed}, {patience:?}: {grants} grants");
        }
    }
    assert_eq!(grants_on_a_narrow_path(1, cancel, Some(Mutant::SendOldestJoinsFirst)), 0);
}

/// The requests want 13 locks, each of which is held for a third of the time. Returns the grants in
/// the sixth second after a restart.
fn grants_of_popular_locks(seed: u64) -> u64 {
    let mut world = service(seed, PATIENCES[0], 1, |setup| {
        for (number, actor) in setup.actors.iter_mut().enumerate() {
            actor.lock = (number * number / 7 + number) % 13;
        }
        setup.is_resp2 = false;
        disturb(setup, Fault::Restart);
        // A hand-over takes more packets than a free lock, so each has to cost less.
        setup.costs = Some(Costs { login: 2 * MS, other: 145 });
    });
    world.run_until(DISTURBED_AT + 6 * SECOND, |_| false);
    let before = world.stats.sections;
    world.run_until(DISTURBED_AT + 7 * SECOND, |_| false);
    assert_eq!(world.judge.violation, None, "seed {seed}");
    world.stats.sections - before
}

#[test]
fn popular_locks_recover() {
    for seed in 1..=share_of(6) {
        let grants = grants_of_popular_locks(seed);
        assert!(grants >= RATE * 9 / 10, "seed {seed}: {grants} grants");
    }
}

/// Each request takes a second lock while it holds its first. Returns how many acquires fail.
fn failures_with_nested_locks(seed: u64) -> u64 {
    let timeout = SECOND + 500 * MS;
    let roles = |(number, (_, pace, starts)): (usize, (Wait, Pace, Moment))| {
        let waits = [Wait::For(span(timeout)); 2];
        [2 * number, 2 * number + 1].map(|lock| Role {
            lock,
            waits,
            pace: Some(pace),
            ..member(0, 0, starts, WORK)
        })
    };
    let requests = Patience::Timeout(2 * timeout).stream(RATE / 2, WORK);
    let mut world = start(seed, requests.enumerate().flat_map(roles).collect(), 1, |setup| {
        setup.inner_actors = (1..setup.actors.len()).step_by(2).collect();
        disturb(setup, Fault::Stall);
    });
    world.run_until(DISTURBED_AT + 6 * SECOND, |_| false);
    assert_eq!(world.judge.violation, None, "seed {seed}");
    assert!(world.stats.sections > 0, "seed {seed}");
    world.stats.failures + world.stats.timeouts
}

#[test]
fn few_nested_acquires_fail_after_a_stall() {
    for seed in 1..=share_of(6) {
        let failures = failures_with_nested_locks(seed);
        assert!(failures < RATE / 20, "seed {seed}: {failures}");
    }
}

/// The round trip grows to `round_trip` from one moment to the next. Returns how many requests fail
/// in each of the following seconds.
fn failures_after_move(wait: Wait, round_trip: Moment) -> Vec<u64> {
    let far = (round_trip / 2, round_trip / 2 + MS);
    let mut world = service(1, Patience::Timeout(3 * SECOND), 1, |setup| {
        for role in &mut setup.actors {
            role.waits = [wait; 2];
        }
        // The judge takes its limits from these. Joins queue until the send window has grown.
        (setup.latency, setup.queueing) = (far, 2 * round_trip);
        setup.buffers = Buffers::REAL;
    });
    world.setup.latency = NEAR;
    world.run_until(DISTURBED_AT, |_| false);
    world.setup.latency = far;
    let failures = (1..=8).map(|second| {
        let before = world.stats.failures + world.stats.timeouts;
        world.run_until(DISTURBED_AT + second * SECOND, |_| false);
        world.stats.failures + world.stats.timeouts - before
    });
    let failures = failures.collect();
    assert_eq!(world.judge.violation, None);
    failures
}

#[test]
fn no_request_fails_because_the_server_moves_away() {
    let short = Wait::For(span(50 * MS));
    // At a greater distance, one connection would not carry this rate.
    for (wait, round_trip) in [(short, 30), (short, 100), (short, 200), (Wait::Once, 300)] {
        assert_eq!(failures_after_move(wait, round_trip * MS), [0; 8], "{round_trip} ms");
    }
}

/// Each request has a thread of its own, and every fourth keeps its connection until the end.
#[test]
fn no_request_fails_because_logins_become_uneven() {
    const GAP: Moment = 12 * MS;
    const END: Moment = 10 * SECOND;
    let uneven = (2 * MS, 60 * MS);
    for seed in 1..=share_of(6) {
        let role = |number: u64| Role {
            lock: number as usize,
            waits: [Wait::For(span(2 * SECOND)); 2],
            ..member(0, 0, number * GAP, if number.is_multiple_of(4) { END } else { WORK })
        };
        let mut world = arrivals::world(seed, (0..END / GAP).map(role).collect(), END, |setup| {
            setup.locks = setup.actors.len();
            setup.unavailable = vec![SECOND; setup.locks];
            // The judge takes its limits from this.
            setup.latency = uneven;
            setup.shares.fill(true);
            setup.sharing = Sharing::of(&ClientOptions::new());
        });
        world.start();
        world.setup.latency = NEAR;
        world.run_until(DISTURBED_AT, |_| false);
        world.setup.latency = uneven;
        world.run_until(END, |_| false);
        let failures = world.stats.failures + world.stats.timeouts;
        assert_eq!((failures, world.judge.violation), (0, None), "seed {seed}");
    }
}
