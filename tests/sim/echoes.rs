//! Servers that lose or garble the messages that a connection publishes to itself.

use portalock::Wait;

use crate::agenda::{MS, Moment, SECOND};
use crate::dice::Dice;
use crate::effort::share_of;
use crate::node::Echoes;
use crate::scenarios::{HELD, session, silent_holder};
use crate::setup::{Expected, Setup};
use crate::world::World;

const SEEDS: u64 = 60;

fn without_other_faults(dice: &mut Dice, echoes: Echoes) -> Setup {
    let mut setup = Setup::draw(dice);
    for role in &mut setup.actors {
        role.session = Some(session(4 * SECOND, 0));
        role.waits = [Wait::Forever; 2];
    }
    Setup { echoes, faults: Vec::new(), latency: (100, 2 * MS), spike: None, ..setup }
}

fn violation_with_echoes_from(mut world: World, from: Moment) -> Option<String> {
    world.start();
    world.judge.trouble(None, 0, from);
    while world.now < from {
        world.step();
    }
    world.node.echoes = Echoes::Intact;
    world.run_on().violation
}

#[test]
fn all_waiters_are_served_after_a_time_without_echoes() {
    for seed in 1..=share_of(SEEDS) {
        let mut dice = Dice::with_seed(seed);
        let end = dice.between(200 * MS, 2 * SECOND);
        let world = World::new(without_other_faults(&mut dice, Echoes::Lost), dice);
        assert_eq!(violation_with_echoes_from(world, end), None, "seed {seed}");
    }
}

/// The replies arrive in pieces. A grant before the last piece would be lost with its connection.
#[test]
fn no_lock_is_lost_on_a_server_that_garbles_echoes() {
    for seed in 1..=share_of(SEEDS) {
        let mut dice = Dice::with_seed(seed);
        let setup = without_other_faults(&mut dice, Echoes::Garbled);
        let setup = Setup { is_resp2: true, expected: Expected::NoLoss, ..setup };
        let mut world = World::new(setup, dice);
        world.judge.trouble(None, 0, SECOND);
        let outcome = world.run();
        assert_eq!((outcome.violation, outcome.stats.losses), (None, 0), "seed {seed}");
        assert!(outcome.stats.sections > 0, "seed {seed}");
    }
}

#[test]
fn a_dead_holder_is_reaped_after_a_time_without_echoes() {
    for seed in 1..=share_of(SEEDS) {
        let mut dice = Dice::with_seed(seed);
        let setup = silent_holder(&mut dice, session(4 * SECOND, 0), 1, HELD, 5 * SECOND);
        let world = World::new(Setup { echoes: Echoes::Lost, is_resp2: false, ..setup }, dice);
        assert_eq!(violation_with_echoes_from(world, 3 * SECOND), None, "seed {seed}");
    }
}
