//! An operator looks at the lock with the library's observer. It must see a holder that is away,
//! too.

use std::time::Instant;

use portalock::protocol::Names;
use portalock::simulation::{Operator, Surroundings};
use portalock::{Shape, State};

use super::jobs::Doing;
use super::plan::{END, Fault, Plan};
use super::programs::{LOCK, THREADS};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND, span};

/// The operator works on the first host.
impl Surroundings for World {
    fn now(&self) -> Instant {
        self.processes[0].clock.instant(self.now)
    }

    fn wait(&mut self, _: Instant) {
        self.step();
    }
}

impl World {
    /// Whether a thread has held from this time on, and still may believe in its lock.
    fn is_held_since(&mut self, time: Moment) -> bool {
        (0..self.processes.len() * THREADS).any(|actor| {
            let thread = self.processes[actor / THREADS].threads.get(actor % THREADS);
            thread.is_some_and(|thread| {
                !thread.is_severed
                    && matches!(thread.doing, Doing::Holding { since, .. } if since < time)
            }) && self.is_held(actor)
        })
    }
}

#[test]
fn no_lock_looks_free_while_its_holder_is_away() {
    use Fault::*;
    let (names, mut away) = (Names::new(LOCK).unwrap(), 0);
    for seed in 1..=20 {
        let faults = [Reset, HalfClose, HalfClose, Blackhole, Partition, Loading];
        let mut plan = [Plan::draw, Plan::varied][seed as usize % 2](seed, Some(&faults), None);
        // After a restart, a client that checks neither reservations nor periods can take the lock
        // of a holder that is away. That is a documented limit.
        if plan.hosts.iter().any(|host| !host.reconnects && !host.is_command) {
            plan.faults.retain(|fault| *fault != Loading);
        }
        let mut world = World::new(plan);
        while world.now < END {
            let (begun, master) = (world.now, world.masters.latest());
            let (plugs, id) = ((world.dial(0, master), None), 1 << 127 | u128::from(begun) << 32);
            let view =
                Operator::new(plugs, &mut world, span(SECOND)).view(&names, Some(Shape::Lock), id);
            if let Ok(seen) = view.and_then(|view| view.complete()) {
                let has_holder =
                    seen.members.iter().any(|member| member.holder.state == State::Held);
                assert!(
                    has_holder || !world.is_held_since(begun),
                    "seed {seed}, at {begun}: {seen:?}"
                );
                away += seen
                    .members
                    .iter()
                    .filter(|member| member.away && member.period.is_none())
                    .count();
            }
            while world.now < begun + 30 * MS {
                world.step();
            }
        }
        assert_eq!(world.judge.violation, None, "seed {seed}");
    }
    assert!(away > 20, "{away} holders were away");
}
