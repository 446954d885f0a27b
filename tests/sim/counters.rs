//! A busy line whose counter of tickets is lost, or set far ahead.

use portalock::protocol::Mutant;

use crate::agenda::{MS, SECOND};
use crate::dice::Dice;
use crate::effort::share_of;
use crate::setup::Setup;
use crate::world::{Outcome, World};

const WRITERS: usize = 16;
const SEEDS: u64 = 6;
/// The values at which the counter jumps, and those to which it jumps.
const JUMPS: [&[(i64, i64)]; 3] =
    [&[(1, 50_000), (50_080, 0)], &[(1, 9_000_000), (9_000_080, 0)], &[(80, 9_000_000)]];

fn run(seed: u64, jumps: &[(i64, i64)], mutant: Option<Mutant>) -> Outcome {
    let mut dice = Dice::with_seed(seed);
    let mut setup = Setup::long_line(&mut dice);
    setup.actors.truncate(WRITERS);
    for role in &mut setup.actors {
        role.think = (0, MS);
    }
    let setup =
        Setup { faults: Vec::new(), faults_until: 0, acquires_until: 4 * SECOND, mutant, ..setup };
    let mut world = World::new(setup, dice);
    world.node.keys.jumps = jumps.to_vec();
    world.run()
}

fn is_fair(outcome: &Outcome) -> bool {
    outcome.violation.is_none() && outcome.most_overtaken <= 4 * WRITERS as u64
}

#[test]
fn nobody_starves_when_the_counter_jumps() {
    for jumps in JUMPS {
        for seed in 1..=share_of(SEEDS) {
            let outcome = run(seed, jumps, None);
            let Outcome { violation, most_overtaken, .. } = &outcome;
            assert!(is_fair(&outcome), "{jumps:?}, seed {seed}: {violation:?}, {most_overtaken}");
        }
    }
}

#[cfg(feature = "mutants")]
#[test]
fn a_waiter_that_ignores_the_counter_starves() {
    assert!(!is_fair(&run(1, JUMPS[0], Some(Mutant::IgnoreCounter))));
}
