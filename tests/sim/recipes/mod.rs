//! Semaphores, places and sets, with the library's recipes and its Lua script for offers.
//!
//! [`arrivals`] has requests at a fixed rate. [`plan`] says what is simulated, [`world`] and
//! [`threads`] run it, and [`judge`] checks the limit, the grace, the order, progress, that each refusal was
//! true, and for how long permits stay with the dead.

mod arrivals;
mod frozen;
mod judge;
mod losses;
mod plan;
mod rivals;
mod threads;
mod world;

use std::ops::Range;

use portalock::Wait;
use portalock::protocol::Mutant;
use portalock::simulation::{SCRIPTS, Sharing};

use self::plan::{Fault, Kind, Plan, Role};
use self::world::World;
use crate::agenda::{MS, Moment, SECOND};
use crate::effort::{sample_of, share_of};
use crate::runs::setting;
use crate::scripts::{CacheFault, Engine};
use crate::trace::repeated_seed;

const SEEDS: u64 = 150;
const WORK: Moment = 200 * MS;

/// Runs a plan until its end, but not until the last waiters are served.
fn run(plan: Plan) -> World {
    let mut world = World::new(plan);
    world.run_until(world.plan.end);
    assert_eq!(world.judge.violation, None, "seed {}", world.plan.seed);
    world
}

fn crowd(threads: usize, permits: u32) -> impl Iterator<Item = Role> {
    (0..threads).map(move |thread| Role::busy(thread % 8, permits, WORK))
}

/// The mean number of permits in use.
fn in_use(world: &World, time: Range<Moment>) -> f64 {
    let counts = &world.judge.in_use[(time.start / MS) as usize..(time.end / MS) as usize];
    counts.iter().sum::<usize>() as f64 / counts.len() as f64
}

/// `PORTALOCK_SIM_SEED` prints the trace of one seed, and `PORTALOCK_SIM_RECIPES` sets their
/// number.
#[test]
fn recipes_keep_their_promises() {
    let all = 1..=setting("PORTALOCK_SIM_RECIPES").unwrap_or(share_of(SEEDS));
    let (mut grants, mut refusals, mut violations) = (0, 0, Vec::new());
    for seed in repeated_seed().map_or(all, |seed| seed..=seed) {
        let world = World::new(Plan::draw(seed)).run();
        world.trace(|| format!("{:?}", world.plan));
        grants += world.judge.grants.len();
        refusals += world.judge.refusals;
        violations.extend(world.judge.violation.map(|what| format!("seed {seed}: {what}")));
    }
    assert!(violations.is_empty(), "{violations:#?}");
    assert!(grants > 0 && refusals > 0 || repeated_seed().is_some());
}

#[test]
fn sets_whose_locks_have_both_kinds_of_connection_keep_their_promises() {
    for seed in 1..=share_of(SEEDS / 2) {
        let sharing = Sharing { above: 1 + seed as usize % 3 };
        let world = World::new(Plan { shares: false, sharing, ..Plan::draw(seed) }).run();
        assert_eq!(world.judge.violation, None, "seed {seed}");
    }
}

/// In this seed, a waiter's turn at the gate comes less than a round trip before its timeout.
#[test]
fn a_turn_that_comes_too_late_ends_in_a_timeout_and_not_in_an_error_of_the_server() {
    let violation = |mutant| World::new(Plan { mutant, ..Plan::draw(631) }).run().judge.violation;
    assert_eq!(violation(None), None);
    assert!(violation(Some(Mutant::BlameServerForLateTurn)).is_some(), "the seed is stale");
}

#[test]
fn permits_stay_in_use_under_demand() {
    for permits in [16, 64] {
        let world = run(Plan::calm(crowd(2 * permits as usize, permits), 3 * SECOND));
        let share = in_use(&world, SECOND..3 * SECOND) / f64::from(permits);
        assert!(share > 0.75, "{share} of {permits}");
    }
}

#[test]
fn the_queue_of_a_stall_does_not_sustain_itself() {
    for stall in [
        Fault::StallWork(2 * SECOND),
        Fault::StallServer(2 * SECOND),
        Fault::StallServer(6 * SECOND),
    ] {
        let roles = (0..).zip(crowd(256, 64)).map(|(at, role)| Role {
            think: 24 * WORK,
            starts: at * 20 * MS,
            ..role
        });
        let (Fault::StallWork(time) | Fault::StallServer(time)) = stall else { unreachable!() };
        let world =
            run(Plan { faults: vec![(SECOND, stall)], ..Plan::calm(roles, time + 6 * SECOND) });
        let late = world.judge.grants.iter().filter(|grant| grant.at > time + 4 * SECOND);
        let mut waits: Vec<_> = late.map(|grant| grant.waited).collect();
        waits.sort_unstable();
        assert!(waits[waits.len() / 2] <= 60 * MS, "{stall:?}: {waits:?}");
    }
}

#[test]
fn a_grant_costs_the_same_with_any_number_of_waiters() {
    let cost = |waiters| {
        let mut world = World::new(Plan::calm(crowd(waiters, 16), 9 * SECOND));
        world.run_until(2 * SECOND);
        let before = (world.node.commands, world.node.counted.get(), world.judge.grants.len());
        world.run_until(4 * SECOND);
        let grants = (world.judge.grants.len() - before.2) as u64;
        assert!(
            world.judge.violation.is_none() && grants > 100,
            "{:?}, {grants} grants",
            world.judge.violation
        );
        [world.node.commands - before.0, world.node.counted.get() - before.1]
            .map(|count| count / grants)
    };
    let (few, many) = (cost(50), cost(setting("PORTALOCK_SIM_WAITERS").unwrap_or(1_000) as usize));
    println!("commands and counted channels: {few:?}, {many:?}");
    assert!(many[0] < few[0] * 5 / 4 && many[1] < few[1] * 5 / 4);
}

/// Host 7 has one thread, which begins to wait at 1 s. It fails at some moment on its way to a
/// permit.
#[test]
fn a_waiter_that_dies_or_stalls_delays_one_slot() {
    for at in sample_of((1_030..1_300).step_by(30)) {
        for fault in [Fault::Stop(7, 60 * SECOND), Fault::Crash(7)] {
            let roles = crowd(36, 16)
                .filter(|role| role.host != 7)
                .chain([Role { starts: SECOND, ..Role::busy(7, 16, WORK) }]);
            let world =
                run(Plan { faults: vec![(at * MS, fault)], ..Plan::calm(roles, 2_500 * MS) });
            let used = in_use(&world, 1_500 * MS..2_500 * MS);
            assert!(used > 11.0, "{fault:?} at {at} ms: {used}");
        }
    }
}

/// Hosts 6 and 7 hold some permits, and stop for good. The other hosts keep the rest busy.
fn dead_holders(seed: u64, permits: u32, dead: usize, work: Moment) -> Plan {
    let holders = (0..dead).map(|number| Role::busy(6 + number % 2, permits, 600 * SECOND));
    let others = (0..permits as usize + 3)
        .map(|number| Role { starts: SECOND, ..Role::busy(number % 6, permits, work) });
    let death = 2 * SECOND + seed * 530 * MS;
    Plan {
        seed,
        faults: [6, 7].map(|host| (death, Fault::Stop(host, 600 * SECOND))).into(),
        reconnects: seed % 4 == 3,
        ..Plan::calm(holders.chain(others), death + 11 * SECOND)
    }
}

#[test]
fn a_busy_semaphore_gets_back_the_permits_of_the_dead() {
    let scenes = [(2, 1, 80), (8, 4, 300), (16, 12, 300), (8, 6, 80), (4, 2, 5), (8, 4, 3_000)];
    for (seed, (permits, dead, work)) in (0..).zip(scenes) {
        let mut world = World::new(dead_holders(seed, permits, dead, work * MS));
        let death = world.plan.faults[0].0;
        world.run_until(death + MS);
        assert_eq!(world.judge.with_the_dead.len(), dead);
        while !world.judge.with_the_dead.is_empty() {
            world.run_until(world.now + 100 * MS);
            assert_eq!(world.judge.violation, None, "seed {seed}");
        }
        println!("{permits} permits, work of {work} ms: {} ms", (world.now - death) / MS);
    }
}

#[test]
fn the_judge_finds_permits_that_stay_with_the_dead() {
    let engine = Engine::Mutant(">= CHECK_MS", "< 0");
    let mut world = World::new(Plan { engine, ..dead_holders(0, 8, 4, 5 * MS) });
    world.run_until(world.plan.end);
    assert!(world.judge.violation.is_some_and(|what| what.starts_with("dead")));
}

/// The waiters of one process have one place at the gate. So the dead are threads of few processes,
/// or of one each. The slots have silent members too if the holders die, or with `reconnect`, for
/// which the first waiter has a second connection.
#[test]
fn free_permits_do_not_stay_with_any_number_of_dead_waiters() {
    let crowds = [(30, 1), (30, 30), (100, 100)].into_iter().flat_map(|crowd| {
        [(false, false), (true, false), (false, true), (true, true)].map(|kind| (crowd, kind))
    });
    for (seed, ((dead, processes), (reconnects, holders_die))) in
        sample_of((0..).zip(crowds.chain([((1_000, 200), (false, true))])))
    {
        if repeated_seed().is_some_and(|traced| traced != seed) {
            continue;
        }
        let once = |host, starts| Role { starts, think: 1 << 50, ..Role::busy(host, 2, MS) };
        let waiters =
            (0..dead).map(|number| once(2 + number % processes, 500 * MS + number as u64 * MS));
        let live = || Role { starts: 3 * SECOND, ..Role::busy(1, 2, 600 * SECOND) };
        let roles = [live(), live(), once(0, 0), once(0, 0)].into_iter().chain(waiters);
        let (death, limit) = (4 * SECOND, 15 * SECOND);
        let hosts = (2..2 + processes).chain(holders_die.then_some(0));
        let stops = hosts.map(|host| (death, Fault::Stop(host, 600 * SECOND)));
        let mut world = World::new(Plan {
            seed,
            distances: vec![MS; 2 + processes],
            faults: stops.chain([(0, Fault::StallWork(death + MS))]).collect(),
            reconnects,
            ..Plan::calm(roles, death + limit)
        });
        world.judge.reclaim_within = limit;
        world.run_until(world.plan.end);
        assert_eq!(world.judge.violation, None, "seed {seed}");
        for thread in [0, 1] {
            let grant = world.judge.grants.iter().find(|grant| grant.thread == thread);
            println!("{dead} dead: {:?} ms", grant.map(|grant| (grant.at - death) / MS));
            assert!(grant.is_some_and(|grant| grant.at > death), "seed {seed}");
        }
    }
}

/// Two of four permits are held, and a waiter needs three. It may share the holder's connection.
#[test]
fn an_attempt_behind_a_waiter_that_needs_more_is_refused_promptly() {
    for (host, take, reconnects) in
        [(0, 1, false), (1, 1, false), (1, 2, false), (0, 1, true), (1, 1, true)]
    {
        let role = |host, take, starts| Role {
            kind: Kind::Semaphore { permits: 4, take },
            starts,
            think: 1 << 50,
            ..Role::busy(host, 4, 60 * SECOND)
        };
        let attempt = Role { wait: Wait::Once, ..role(2, take, SECOND) };
        let roles = [role(0, 2, 0), role(host, 3, 500 * MS), attempt];
        let world = run(Plan { reconnects, ..Plan::calm(roles, 1_150 * MS) });
        assert_eq!((world.judge.grants.len(), world.judge.refusals), (1, 1), "{:?}", world.plan);
    }
}

#[test]
fn permits_stay_in_use_when_hashes_are_refused() {
    for fault in CacheFault::ALL {
        for reconnects in [false, true] {
            let mut world = World::new(Plan { reconnects, ..Plan::calm(crowd(8, 4), 2 * SECOND) });
            world.node.scripts.fault = Some(fault);
            let world = world.run();
            assert_eq!(world.judge.violation, None, "{fault:?}");
            let permits = in_use(&world, SECOND..2 * SECOND);
            assert!(permits > 2.75, "{permits} with {fault:?}, {reconnects}");
        }
    }
}

#[test]
fn clients_with_and_without_offers_both_get_their_turns() {
    let world = run(Plan { without_offers: 4, ..Plan::calm(crowd(32, 16), 5 * SECOND) });
    for thread in 0..32 {
        let turns = world.judge.grants.iter().filter(|grant| grant.thread == thread).count();
        assert!(turns >= 3, "thread {thread} had {turns}");
    }
}

/// A rate limit of 100 has six permits left, or a semaphore is new. One more client than that tries
/// at the same time.
#[test]
fn simultaneous_attempts_get_all_free_permits() {
    for seed in 1..=40 {
        let (permits, free) = [(100, 6), (1, 1), (2, 2), (6, 6)][seed as usize / 2 % 4];
        let once = |host| Role {
            wait: Wait::Once,
            think: 1 << 50,
            starts: SECOND,
            ..Role::busy(host, permits, MS)
        };
        let used =
            Role { kind: Kind::Semaphore { permits, take: permits - free }, starts: 0, ..once(7) };
        let roles = (0..=free as usize).map(once).chain((free < permits).then_some(used));
        let distances = (0..8).map(|host| (1 + host * seed % 7 * (seed % 3)) * MS).collect();
        let world = run(Plan {
            seed: seed / 8 * 2 + seed % 2 * 100,
            distances,
            period: 600 * SECOND,
            ..Plan::calm(roles, 4 * SECOND)
        });
        let granted = world.judge.grants.iter().filter(|grant| grant.at > SECOND).count();
        assert_eq!((granted, world.judge.refusals), (free as usize, 1), "seed {seed}");
    }
}

/// All 32 permits come free at 1 s. Eight clients wait, and another one makes an attempt while they
/// are served.
fn attempts_behind_a_queue(seed: u64) -> Plan {
    let all = Role {
        kind: Kind::Semaphore { permits: 32, take: 32 },
        think: 1 << 50,
        ..Role::busy(0, 32, MS)
    };
    let waiters = crowd(8, 32).map(|role| Role { starts: 500 * MS, think: 1 << 50, ..role });
    let attempt =
        Role { wait: Wait::Once, starts: SECOND + seed % 10 * 8 * MS, ..Role::busy(1, 32, WORK) };
    let roles = waiters.chain([all, attempt]);
    Plan { seed, faults: vec![(0, Fault::StallWork(SECOND))], ..Plan::calm(roles, 2 * SECOND) }
}

#[test]
fn an_attempt_behind_a_queue_gets_a_permit_that_is_left() {
    for seed in 0..10 {
        assert!(
            run(attempts_behind_a_queue(seed)).judge.grants.iter().any(|grant| grant.thread == 9)
        );
    }
}

/// None of these faults breaks the limit, because offers are only advice.
#[test]
fn the_judge_finds_faults_of_the_script() {
    for (right, wrong, verdict) in [
        ("if counts[at + 1] > 0", "if counts[at + 3] > 0", "order"),
        ("head = math.min(head, own)", "head = own", "order"),
        ("while #vacant > entries do", "while false do", "refusal"),
    ] {
        assert!(SCRIPTS.iter().any(|(_, script)| script.contains(right)), "{right}");
        let is_found = |plan: Plan| {
            let violation = World::new(Plan { engine: Engine::Mutant(right, wrong), ..plan })
                .run()
                .judge
                .violation;
            assert!(
                !violation.as_ref().is_some_and(|what| what.starts_with("limit")),
                "{violation:?}"
            );
            violation.is_some_and(|what| what.starts_with(verdict))
        };
        let plans =
            (1..1_000).map(Plan::draw).filter(|plan| plan.faults.is_empty() && plan.seed % 6 > 1);
        assert!((0..10).map(attempts_behind_a_queue).chain(plans).any(is_found), "{wrong}");
    }
}
