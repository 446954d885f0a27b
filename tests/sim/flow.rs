//! The line keeps its order, and keeps the lock busy, while waiters give up or are killed.

use portalock::Wait;
use portalock::protocol::Mutant;

use crate::agenda::{MS, Moment, SECOND, span};
use crate::dead_waiters::queue;
use crate::dice::Dice;
use crate::effort::share_of;
use crate::faults::Fault;
use crate::runs::setting;
use crate::setup::{Role, Setup, WAKE};
use crate::trace::repeated_seed;
use crate::world::{Outcome, World};

/// An acquire has its place after so many round trips: to connect, to log in, to join, to draw a
/// ticket, and to enter the line.
const ARRIVAL: f64 = 5.0;
/// The most round trips for which the lock is free while an acquire waits. About one seed in 2,000
/// exceeds this, because waiters keep giving up before they have answered the first one's ping.
const IDLE: f64 = 10.0;

/// Up to forty writers. Some are patient, and the others time out or are cancelled at any step.
fn impatient_line(dice: &mut Dice, faults: &[Fault]) -> Setup {
    let latency = dice.pick(&[(2 * MS, 5 * MS), (5 * MS, 5 * MS), (5 * MS, 20 * MS)]);
    let (crowd, trip) = (dice.pick(&[6, 10, 16, 40]), 2 * latency.1);
    let (patient, hold) = (dice.between(1, crowd), dice.pick(&[MS, trip, 4 * trip]));
    let think = dice.pick(&[0, trip, crowd * trip]);
    let role = |n: u64| {
        let mut timeout = || Wait::For(span(dice.skewed(trip / 2, 2 * crowd * (hold + trip))));
        let waits = if n < patient { [Wait::Forever; 2] } else { [timeout(), timeout()] };
        Role {
            host: n as usize % 6,
            lock: 0,
            reads: 0,
            waits: [waits[0], if n % 8 == 7 { Wait::Once } else { waits[1] }],
            section: (0, hold),
            think: (0, think),
            starts: 0,
            session: None,
            health_every: SECOND,
            fencing: false,
            cancels: dice.pick(&[0, 1, 3]),
            pace: None,
        }
    };
    Setup {
        hosts: 6,
        locks: 1,
        actors: (0..crowd).map(role).collect(),
        latency,
        spike: None,
        unavailable: vec![SECOND],
        skew: 0,
        faults: faults.to_vec(),
        fault_every: dice.pick(&[10 * trip, 50 * trip]),
        faults_until: 150 * trip,
        acquires_until: 150 * trip,
        channel_waiters: 3,
        shares: vec![false; 6],
        // A waiter that leaves early is overtaken on purpose.
        leaves_early: false,
        ..Setup::draw(dice)
    }
}

fn run_world(seed: u64, setup: Setup, dice: Dice) -> Outcome {
    World::new(setup, dice).traced_for(seed).run()
}

/// Returns by how many round trips an acquire was overtaken, and for how many the lock was free.
fn run(seed: u64, faults: &[Fault], mutant: Option<Mutant>) -> (f64, f64) {
    let mut dice = Dice::with_seed(seed);
    let setup = Setup { mutant, ..impatient_line(&mut dice, faults) };
    let trip = 2 * setup.latency.1 + WAKE;
    let Outcome { violation, overtaken_by, longest_idle, .. } = run_world(seed, setup, dice);
    assert!(violation.is_none() || mutant.is_some(), "seed {seed}: {violation:?}");
    let trips = |time: Moment| time as f64 / trip as f64;
    (trips(overtaken_by), trips(longest_idle))
}

fn check(seeds: u64) {
    let mut worst = [0.0_f64; 3];
    let first = repeated_seed().or_else(|| setting("PORTALOCK_SIM_FIRST"));
    for seed in first.unwrap_or(1)..=seeds {
        let (overtaken, idle) = run(seed, &[], None);
        assert!(overtaken <= ARRIVAL, "seed {seed}: overtaken by {overtaken:.1} round trips");
        assert!(idle <= IDLE, "seed {seed}: free for {idle:.1} round trips");
        let (killed, _) = run(seed, &[Fault::Crash, Fault::Kick], None);
        assert!(killed <= ARRIVAL, "seed {seed} with kills: overtaken by {killed:.1} round trips");
        worst = [worst[0].max(overtaken), worst[1].max(idle), worst[2].max(killed)];
    }
    println!("round trips at worst: overtaken, free, overtaken with kills: {worst:.1?}");
}

#[test]
fn a_line_keeps_its_order_and_the_lock_busy() {
    check(share_of(100));
}

/// The holder's host vanishes, so some waiters of a long line visit the lock channel. The first
/// half of the queue then gives up, and the calls reach the places of the visitors. Returns by how
/// much time an acquire was overtaken.
fn overtaken_during_visits(seed: u64, mutant: Option<Mutant>) -> Moment {
    let mut dice = Dice::with_seed(seed);
    let mut hosts = [1; 40];
    hosts[0] = 0;
    let mut setup = Setup { mutant, leaves_early: false, ..queue(&mut dice, &hosts, 60 * SECOND) };
    setup.planned.push((150 * MS, Fault::Vanish, 600 * SECOND));
    for role in &mut setup.actors[1..=20] {
        role.waits = [Wait::For(span(2_500 * MS)); 2];
        // These waiters do not come again.
        role.think = (2 * SECOND, 2 * SECOND);
    }
    let Outcome { violation, overtaken_by, .. } = run_world(seed, setup, dice);
    assert!(violation.is_none() || mutant.is_some(), "seed {seed}: {violation:?}");
    overtaken_by
}

#[test]
fn a_visitor_keeps_its_place_while_the_line_moves() {
    let mut seeds = 1..=10;
    for seed in seeds.clone() {
        assert_eq!(overtaken_during_visits(seed, None), 0, "seed {seed}");
    }
    let shows_mutant = |seed| overtaken_during_visits(seed, Some(Mutant::VisitorLosesPlace)) > 0;
    assert!(seeds.any(shows_mutant), "no call reaches the place of a visitor");
}

/// In this seed a waiter rejoins with a higher id, while the next one comes from the line.
const REJOIN_SEED: u64 = 2572;

#[test]
fn a_waiter_that_rejoins_keeps_its_place() {
    let (overtaken, _) = run(REJOIN_SEED, &[], None);
    assert!(overtaken <= ARRIVAL, "overtaken by {overtaken:.1} round trips");
}

#[test]
fn a_waiter_that_rejoins_without_a_ping_is_overtaken() {
    let (overtaken, _) = run(REJOIN_SEED, &[], Some(Mutant::RejoinWithoutPing));
    assert!(overtaken > ARRIVAL, "the seed is stale: choose one that shows the mutant");
}

#[test]
#[ignore = "long: ./dev soak sim"]
fn soak_finds_no_line_out_of_order_and_no_idle_lock() {
    check(2_000);
}

/// Serves a queue of writers that have arrived far apart, on hosts whose clocks differ by minutes.
fn skewed_queue_is_in_order(seed: u64, mutant: Option<Mutant>) -> bool {
    const HOSTS: usize = 16;
    let mut dice = Dice::with_seed(seed);
    let setup = Setup {
        hosts: HOSTS,
        shares: vec![seed.is_multiple_of(2); HOSTS],
        skew: 600 * SECOND,
        is_resp2: true,
        mutant,
        ..queue(&mut dice, &Vec::from_iter(0..HOSTS), 5 * SECOND)
    };
    let Outcome { violation, overtaken_by, .. } = run_world(seed, setup, dice);
    violation.is_none() && overtaken_by == 0
}

#[test]
fn skewed_clocks_do_not_reorder_the_queue_with_resp2() {
    for seed in 1..=share_of(40) {
        assert!(skewed_queue_is_in_order(seed, None), "seed {seed}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn the_checks_of_the_line_find_known_faults() {
    let any = |mutant, is_wrong: fn((f64, f64)) -> bool| {
        assert!((1..=200).any(|seed| is_wrong(run(seed, &[], Some(mutant)))), "{mutant:?}");
    };
    any(Mutant::JumpLine, |(overtaken, _)| overtaken > ARRIVAL);
    any(Mutant::ForgetToCall, |(_, idle)| idle > IDLE);
    any(Mutant::EnterLineUnseen, |(_, idle)| idle > IDLE);
    assert!(!(1..=40).all(|seed| skewed_queue_is_in_order(seed, Some(Mutant::SuccessorUntold))));
}
