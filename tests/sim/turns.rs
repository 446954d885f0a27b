//! portalocker waits for a lock that the threads of one client pass around.

use portalock::Wait;
use portalock::protocol::Mutant;
use portalock::simulation::Sharing;

use crate::agenda::{MS, Moment, SECOND};
use crate::contention::{role, world};
use crate::effort::share_of;
use crate::setup::Role;

const END: Moment = 20 * SECOND;
/// The time between two attempts of portalocker, by default.
const CHECK_INTERVAL: Moment = 250 * MS;

/// So many threads keep the lock busy for longer than a turn, even if no new acquire begins.
const MANY: u64 = 20;

/// Returns in how many of its attempts portalocker 4.5 finds the lock channel empty, which gives it
/// the lock. In the others it pings the members. `reads` is as in [`Role`].
fn turns(
    seed: u64,
    sharing: Sharing,
    (threads, reads): (u64, u64),
    mutant: Option<Mutant>,
) -> usize {
    let threads = (0..threads).map(|at| Role {
        reads,
        starts: at * 13 * MS,
        ..role(Wait::Forever, 50 * MS, 0)
    });
    let mut world = world(seed, 1, threads.collect(), |setup| {
        setup.latency = (MS / 10, MS);
        setup.shares.fill(true);
        setup.sharing = sharing;
        setup.acquires_until = END;
        setup.mutant = mutant;
    })
    .remembering_contention();
    world.start();
    let (lock, mut turns) = (world.names[0].channel().to_owned(), 0);
    for attempt in 4..END / CHECK_INTERVAL {
        world.run_until(attempt * CHECK_INTERVAL, |_| false);
        let ping = format!(r#"{{"message":"ping","response_channel":"{lock}-f{attempt:031x}"}}"#);
        turns += usize::from(world.node.publish(lock.as_bytes(), ping.as_bytes()) == 0);
        world.flush_node();
    }
    assert_eq!(world.judge.violation, None, "seed {seed}");
    assert!(world.stats.sections > END / (200 * MS), "seed {seed}: {:?}", world.stats);
    turns
}

/// Readers on their own connections are left out: they make way for portalocker as a member, and
/// this stand-in never joins.
#[test]
fn portalocker_gets_its_turns_from_writers_and_readers_on_any_kind_of_connection() {
    for seed in 1..=share_of(16) {
        for (above, reads) in [(0, 0), (0, 8), (2, 0), (8, 0)] {
            for threads in [4, MANY] {
                let turns = turns(seed, Sharing { above }, (threads, reads), None);
                assert!(turns >= 6, "seed {seed}, {above}, {threads}, {reads}: {turns}");
            }
        }
    }
}

#[test]
fn portalocker_starves_if_a_shared_connection_ignores_its_turn() {
    assert_eq!(turns(1, Sharing::ALWAYS, (MANY, 0), Some(Mutant::PassOnDuringTurn)), 0);
}
