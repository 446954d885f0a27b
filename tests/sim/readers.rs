//! Crowds of readers behind one writer: what they cost, and that they get past it when it dies.

use portalock::Wait;
use portalock::protocol::Mutant;

use crate::agenda::{MS, Moment, SECOND, span};
use crate::dice::Dice;
use crate::effort::share_of;
use crate::faults::Fault;
use crate::network::Buffers;
use crate::scenarios::{HELD, session, silent_holder};
use crate::setup::{Expected, Setup};
use crate::world::{Outcome, World};

/// The writer's host vanishes at `at`, and has to be passed `more` after its time. Each reader is a
/// process.
fn crowd(dice: &mut Dice, readers: u64, wait: Wait, at: Moment, more: Moment) -> Setup {
    let timeouts = session(4 * SECOND, 500 * MS);
    let mut setup = silent_holder(dice, timeouts, readers, at, more);
    setup.planned[0].1 = Fault::Vanish;
    setup.actors[0].reads = 0;
    for role in &mut setup.actors[1..] {
        role.reads = 8;
        role.waits = [wait; 2];
        role.think = (MS, 20 * MS);
        role.session = Some(timeouts);
    }
    // The pings for a stalled writer would exceed the small output limit of other runs.
    Setup { step: 250 * MS, buffers: Buffers::REAL, ..setup }
}

fn run(seed: u64, scenario: impl Fn(&mut Dice) -> Setup) -> Outcome {
    let mut dice = Dice::with_seed(seed);
    let outcome = World::new(scenario(&mut dice), dice).traced_for(seed).run();
    assert_eq!(outcome.violation, None, "seed {seed}");
    outcome
}

/// The commands for each reader that waits for 3 s, in two of which the writer stalls.
fn cost_of_stall(seed: u64, readers: u64, mutant: Option<Mutant>) -> u64 {
    let outcome = run(seed, |dice| {
        let at = dice.pick(&[HELD, SECOND]);
        let mut setup = crowd(dice, readers, Wait::Forever, at, 0);
        setup.actors[0].section = (HELD + 3 * SECOND, HELD + 3 * SECOND);
        setup.planned = vec![(at, Fault::Pause, 2 * SECOND)];
        Setup { expected: Expected::NoLoss, acquires_until: SECOND, mutant, ..setup }
    });
    outcome.stats.commands / readers
}

#[test]
fn a_stalled_writer_costs_each_reader_the_same_in_a_crowd_of_any_size() {
    const MOST: u64 = 200;
    for (readers, seeds) in [(50, 4), (200, 1)] {
        for seed in 1..=seeds {
            let cost = cost_of_stall(seed, readers, None);
            println!("{readers} readers, seed {seed}: {cost} commands each");
            assert!(cost <= MOST);
        }
    }
    assert!(cost_of_stall(1, 50, Some(Mutant::EveryReaderScans)) > MOST);
}

#[test]
fn a_crowd_with_the_default_timeout_passes_a_dead_writer_in_its_first_acquire() {
    for seed in 1..=6 {
        let wait = Wait::For(span(5 * SECOND));
        // With RESP2, the reap can leave less than the `check_interval` that a later reader needs.
        let outcome =
            run(seed, |dice| Setup { is_resp2: false, ..crowd(dice, 40, wait, HELD, 500 * MS) });
        assert_eq!(outcome.stats.timeouts, 0, "seed {seed}");
    }
}

#[test]
fn a_stream_of_short_acquires_passes_a_dead_writer() {
    for wait in [Wait::Once, Wait::For(span(500 * MS))] {
        for seed in 1..=share_of(4) {
            run(seed, |dice| crowd(dice, 30, wait, SECOND, 3 * SECOND));
        }
    }
}

#[test]
fn the_tries_of_one_reader_pass_a_writer_that_has_died_with_a_crowd() {
    for seed in 1..=6 {
        run(seed, |dice| {
            let mut setup = crowd(dice, 60, Wait::Forever, SECOND, 3 * SECOND);
            setup.shares[0] = false;
            for role in &mut setup.actors[2..] {
                role.host = 0;
            }
            setup.actors[1].starts = SECOND;
            setup.actors[1].waits = [Wait::Once; 2];
            setup
        });
    }
}
