//! For how long a lock stays with the waiters of a dead host, and what it costs to find out.

use portalock::Wait;
use portalock::protocol::Mutant;

use crate::agenda::{MS, Moment, SECOND};
use crate::dice::Dice;
use crate::effort::share_of;
use crate::faults::Fault;
use crate::network::Buffers;
use crate::scenarios::session;
use crate::setup::{Role, Setup};
use crate::world::World;

/// The longest time for which no living program holds a lock that one wants.
const WITH_THE_DEAD: Moment = 15 * SECOND;
/// By this time all have begun to wait.
const QUEUED: Moment = 4 * SECOND;

/// Writers with default options on these hosts, in the order of their arrival. The first one holds
/// for this time.
pub fn queue(dice: &mut Dice, hosts: &[usize], hold: Moment) -> Setup {
    let role = |(place, host): (u64, &usize)| Role {
        host: *host,
        lock: 0,
        reads: 0,
        waits: [Wait::Forever; 2],
        section: if place == 0 { (hold, hold) } else { (MS, MS) },
        think: (MS, MS),
        starts: place.min(1) * 200 * MS + place * 3 * SECOND / hosts.len() as u64,
        session: Some(session(4 * SECOND, 500 * MS)),
        health_every: 0,
        fencing: false,
        cancels: 0,
        pace: None,
    };
    Setup {
        hosts: 2,
        locks: 1,
        actors: (0..).zip(hosts).map(role).collect(),
        latency: (100, 2 * MS),
        spike: None,
        buffers: Buffers { output_limit: 32 << 20, ..Buffers::SMALL },
        unavailable: vec![SECOND],
        skew: 0,
        faults: Vec::new(),
        faults_until: 0,
        acquires_until: QUEUED,
        channel_waiters: 3,
        shares: vec![false; 2],
        ..Setup::draw(dice)
    }
}

/// Host 0 dies, with or without the holder. Living waiters stand behind its waiters, or between
/// them.
#[test]
fn a_lock_does_not_stay_with_any_number_of_dead_waiters() {
    for (dead, seeds) in [(5, 24), (30, 24), (100, 24), (1_000, 6)] {
        let mut worst = 0;
        for seed in 0..share_of(seeds) {
            let mut dice = Dice::with_seed(seed);
            let mut hosts = vec![0; dead + 1];
            hosts[0] = seed as usize % 2;
            match seed % 3 {
                0 => hosts.push(1),
                1 => hosts.extend([1; 20]),
                _ => {
                    for part in 1..4 {
                        hosts.insert(dead * part / 4, 1);
                    }
                }
            }
            let death = QUEUED + dice.below(7 * SECOND);
            let planned = vec![(death, Fault::Vanish, 600 * SECOND)];
            let setup = Setup { planned, ..queue(&mut dice, &hosts, death) };
            let outcome = World::new(setup, dice).run();
            assert_eq!(outcome.violation, None, "{dead} dead, seed {seed}");
            let idle = outcome.longest_idle;
            assert!(idle <= WITH_THE_DEAD, "{dead} dead, seed {seed}: {} ms", idle / MS);
            worst = worst.max(idle);
        }
        println!("{dead} dead waiters: {} ms at worst", worst / MS);
        assert!(worst > 4 * SECOND, "the dead were in nobody's way");
    }
}

/// The holder and all waiters with a seat crash together, so that nobody calls the line.
#[test]
fn the_line_notices_that_no_seat_is_taken() {
    let worst = |mutant| {
        let idle = |seed| {
            let mut dice = Dice::with_seed(seed);
            let death = QUEUED + dice.below(7 * SECOND);
            let planned = vec![(death, Fault::Crash, 600 * SECOND)];
            let setup =
                Setup { planned, mutant, ..queue(&mut dice, &[0, 0, 0, 0, 0, 1], death + SECOND) };
            let outcome = World::new(setup, dice).run();
            assert!(outcome.violation.is_none() || mutant.is_some(), "{:?}", outcome.violation);
            outcome.longest_idle
        };
        (0..40).map(idle).max().unwrap()
    };
    let [sound, faulty] = [None, Some(Mutant::NeverLook)].map(worst);
    println!("{} ms at worst, and {} ms without looks", sound / MS, faulty / MS);
    assert!(sound <= 2 * SECOND && faulty > 2 * SECOND);
}

#[test]
fn a_long_healthy_line_stays_cheap_and_in_order() {
    let mut dice = Dice::with_seed(1);
    let mut world = World::new(queue(&mut dice, &[1; 1_000], 31 * SECOND), dice);
    world.start();
    let [before, after] = [10, 30].map(|seconds| {
        world.run_until(seconds * SECOND, |_| false);
        world.node.commands
    });
    let rate = (after - before) / 20;
    println!("{rate} commands a second");
    let outcome = world.run_on();
    assert_eq!((outcome.violation, outcome.most_overtaken), (None, 0));
    assert!(rate < 1_000, "{rate} commands a second");
}
