//! Processes that stall between starting the timer for a command and writing that command.

use portalock::Wait;
use portalock::protocol::Mutant;

use crate::agenda::{MS, SECOND};
use crate::dead_waiters::queue;
use crate::dice::Dice;
use crate::effort::share_of;
use crate::faults::Fault;
use crate::setup::{Role, Setup};
use crate::world::{Outcome, World};

const SEEDS: u64 = 80;

/// One process has three locks, which nobody else wants. It stalls once, for longer than all its
/// timeouts.
fn stall_of_a_lone_process(seed: u64, mutant: Option<Mutant>) -> Outcome {
    let mut dice = Dice::with_seed(seed);
    let setup = queue(&mut dice, &[0], 0);
    let role = |lock| Role {
        lock,
        waits: [Wait::Forever; 2],
        section: (MS, 4 * SECOND),
        session: None,
        health_every: SECOND,
        ..setup.actors[0].clone()
    };
    let distance = dice.pick(&[MS, 10 * MS, 100 * MS]);
    let setup = Setup {
        locks: 3,
        actors: (0..3).map(role).collect(),
        unavailable: vec![SECOND; 3],
        answer_timeout: 5 * SECOND,
        latency: (distance * 9 / 10, distance),
        planned: vec![(dice.below(3 * SECOND), Fault::PauseAtWrite, 6 * SECOND)],
        is_resp2: seed.is_multiple_of(3),
        shares: vec![seed.is_multiple_of(2); 2],
        mutant,
        ..setup
    };
    World::new(setup, dice).traced_for(seed).run()
}

#[test]
fn a_stall_before_a_write_does_not_count_against_the_server() {
    for seed in 1..=share_of(SEEDS) {
        let Outcome { violation, stats, .. } = stall_of_a_lone_process(seed, None);
        assert_eq!((violation, stats.losses, stats.failures), (None, 0, 0), "seed {seed}");
    }
    // A holder has only its deadline, so the mutant shows in the connections that it gives up.
    let opened = |seed, mutant| stall_of_a_lone_process(seed, mutant).stats.connections;
    let is_shown = |seed| opened(seed, Some(Mutant::BlameServerForStall)) > opened(seed, None);
    assert!((1..=SEEDS).any(is_shown));
}

#[test]
fn stalls_before_writes_keep_the_promises_beside_other_faults() {
    for seed in 1..=share_of(SEEDS) {
        let mut dice = Dice::with_seed(seed);
        let mut setup = crate::scenarios::of(seed)(&mut dice);
        for fault in setup.faults.iter_mut().filter(|fault| **fault == Fault::Pause) {
            *fault = Fault::PauseAtWrite;
        }
        assert_eq!(World::new(setup, dice).run().violation, None, "seed {seed}");
    }
}
