//! A request on a shared connection is cancelled. The next one joins by itself, or takes over as
//! its heir.

use portalock::Wait;
use portalock::protocol::Mutant;

use crate::agenda::{MS, Moment, SECOND, span};
use crate::arrivals::{Pace, has_patient_waiter_got_it, member, world};
use crate::effort::sample_of;
use crate::faults::Fault;
use crate::host::Doing;
use crate::setup::Role;
use crate::world::World;

/// When the first request comes. The holder and its waiters have queued by then.
const ASKED: Moment = 3 * SECOND;
/// For simulated threads that wake late, and sockets that are full for a moment.
const SLACK: Moment = 50 * MS;

pub fn cancelled_after(span: Moment, role: Role) -> Role {
    Role { pace: Some(Pace { every: 3_600 * SECOND, cancel_after: Some(span) }), ..role }
}

/// Two requests on host 1 that give up just after another one has come `at` this time. The lock
/// then counts as overloaded when that one gives up too.
pub fn signs_of_overload(reads: u64, at: Moment) -> [Role; 2] {
    [(at - MS / 2, MS), (at - MS / 4, 3 * MS)]
        .map(|(starts, span)| cancelled_after(span, member(1, reads, starts, MS)))
}

#[derive(Clone, Copy, Debug)]
struct Scene {
    is_overloaded: bool,
    round_trip: Moment,
    /// The waiters on the holder's host.
    waiters: u64,
    /// 8 if both requests read, or 0.
    reads: u64,
    fencing: bool,
    cancelled_at: Moment,
    /// The timeout of the heir, which comes 1 ms before the cancel.
    timeout: Moment,
}

impl Scene {
    /// The cancel meets each stage of the first request: its join, its ping, its way into the line,
    /// and the wait.
    fn all(is_overloaded: bool) -> Vec<Self> {
        let mut scenes = Vec::new();
        // An heir may outlast its timeout by 250 ms. So a distant one needs a longer timeout for
        // its round trips.
        for times in [[6, 10], [20, 33], [60, 100], [200, 400]] {
            let [round_trip, short] = times.map(|time| time * MS);
            for (waiters, reads) in [(0, 0), (0, 8), (2, 0), (2, 8), (6, 0), (40, 0)] {
                for step in 1..=16 {
                    let cancelled_at = ASKED + 10 * MS + step * round_trip * 7 / 10;
                    let fencing = reads == 0 && step % 2 == 0;
                    for timeout in [short, 700 * MS] {
                        scenes.push(Self {
                            is_overloaded,
                            round_trip,
                            waiters,
                            reads,
                            fencing,
                            cancelled_at,
                            timeout,
                        });
                    }
                }
            }
        }
        sample_of(scenes).collect()
    }

    fn world(self, crash: Option<Moment>, mutant: Option<Mutant>) -> World {
        let request = |starts| Role { fencing: self.fencing, ..member(1, self.reads, starts, MS) };
        let waits = [Wait::For(span(self.timeout)); 2];
        let mut actors = vec![
            member(0, 0, 0, 10 * SECOND),
            Role { waits, ..request(self.cancelled_at - MS) },
            cancelled_after(self.cancelled_at - ASKED, request(ASKED)),
            // This request opens the connection.
            cancelled_after(SECOND / 2, request(2 * SECOND)),
        ];
        if self.is_overloaded {
            actors.extend(signs_of_overload(self.reads, ASKED));
        }
        actors.extend((0..self.waiters).map(|n| member(0, 0, SECOND + 5 * n * MS, MS)));
        let mut world = world(1, actors, 10 * SECOND, |setup| {
            setup.latency = (self.round_trip / 2, self.round_trip / 2);
            setup.shares[1] = true;
            setup.leaves_early = false;
            setup.planned.extend(crash.map(|at| (at, Fault::Crash, 600 * SECOND)));
            setup.mutant = mutant;
        });
        world.start();
        world
    }

    /// The holder and its waiters crash just before the heir comes. Returns the time from the
    /// cancel to the heir's grant.
    fn time_to_free_lock(self, mutant: Option<Mutant>) -> Option<Moment> {
        let mut world = self.world(Some(self.cancelled_at - 2 * MS), mutant);
        world.run_until(self.cancelled_at + 3 * SECOND, has_patient_waiter_got_it);
        assert_eq!(world.judge.violation, None, "{self:?}");
        has_patient_waiter_got_it(&world).then(|| world.now - self.cancelled_at)
    }
}

#[test]
fn without_overload_the_request_after_a_cancelled_one_gets_a_free_lock_in_one_round_trip() {
    let is_quick = |scene: Scene, mutant| {
        scene.time_to_free_lock(mutant).is_some_and(|took| took <= scene.round_trip + SLACK)
    };
    let scenes = || Scene::all(false).into_iter();
    for scene in scenes() {
        assert!(is_quick(scene, None), "{scene:?}");
    }
    let mutant = Some(Mutant::InheritWithoutOverload);
    assert!(!scenes().all(|scene| is_quick(scene, mutant)));
}

#[test]
fn an_heir_gets_a_free_lock_soon_even_with_a_short_timeout() {
    for scene in Scene::all(true) {
        let took = scene.time_to_free_lock(None);
        // On the lock channel, the heir notices the crash by its next count. The third waiter
        // counts every 60 ms.
        let most = 60 * MS + 5 * scene.round_trip + SLACK;
        assert!(took.is_some_and(|took| took <= most), "{scene:?}: {took:?}");
    }
}

#[test]
fn an_heir_that_never_asks_times_out_on_a_free_lock() {
    let fails = |scene: Scene| scene.time_to_free_lock(Some(Mutant::HeirNeverAsks)).is_none();
    assert!(Scene::all(true).into_iter().any(fails));
}

#[test]
fn an_heir_behind_a_living_holder_times_out_in_time() {
    for scene in Scene::all(true) {
        let mut world = scene.world(None, None);
        // Like a newcomer, the heir may outlast a short timeout until it knows that it has to wait.
        let by = scene.cancelled_at + scene.timeout.max(7 * scene.round_trip) + SLACK;
        world.run_until(by, |_| false);
        assert_eq!(world.judge.violation, None, "{scene:?}");
        assert!(matches!(world.actors[1].doing, Doing::Idle(_)), "{scene:?}");
    }
}

/// A writer's host, when it comes, and when it is cancelled, in milliseconds. Hosts 1 and 2 have a
/// shared connection each.
type Writer = (usize, u64, Option<u64>);

/// The holder is stopped while these writers come. Tells whether those that stay get the lock in
/// their order.
fn order_is_kept_behind_a_silent_holder(seed: u64, writers: &[Writer]) -> bool {
    let mut actors = vec![member(0, 0, 0, ASKED + 2_800 * MS)];
    let mut staying = Vec::new();
    for &(host, comes, cancelled) in writers {
        let role = member(host, 0, ASKED + comes * MS, 100 * MS);
        match cancelled {
            Some(at) => actors.push(cancelled_after((at - comes) * MS, role)),
            None => {
                staying.push(actors.len());
                actors.push(role);
            }
        }
    }
    let mut world = world(seed, actors, 10 * SECOND, |setup| {
        setup.shares[1..=2].fill(true);
        setup.planned = vec![(ASKED - 50 * MS, Fault::Pause, 1_500 * MS)];
    });
    world.start();
    staying.into_iter().all(|actor| {
        world.run_until(20 * SECOND, |world| world.judge.holds.range(actor..).next().is_some());
        world.judge.violation.is_none() && world.judge.holds.contains_key(&actor)
    })
}

#[test]
fn a_request_that_gives_up_during_a_scan_leaves_the_order_of_the_others() {
    let scenes: [&[Writer]; 4] = [
        &[(1, 0, Some(500)), (1, 100, None), (3, 1_200, None)],
        // No other member can see the third writer, which waits within its connection.
        &[(2, 0, None), (1, 100, Some(700)), (2, 200, None), (1, 400, None)],
        &[(1, 0, Some(800)), (2, 100, Some(850)), (1, 200, None), (2, 400, None)],
        // The later writers fill the seats, and form a line.
        &[(1, 0, Some(700)), (3, 200, None), (1, 400, None), (3, 1_000, None), (3, 1_100, None)],
    ];
    for writers in scenes {
        for seed in 1..=6 {
            assert!(
                order_is_kept_behind_a_silent_holder(seed, writers),
                "{writers:?}, seed {seed}"
            );
        }
    }
}

/// No request has the time to suspect the holder, and a group is too small to count as an overload
/// for long.
#[test]
fn groups_of_short_requests_pass_a_dead_holder_far_away() {
    let request = |n: u64| Role {
        waits: [Wait::For(span(500 * MS)); 2],
        pace: Some(Pace { every: 2 * SECOND, cancel_after: None }),
        ..member(1, 0, ASKED + n * 300 * MS, MS)
    };
    let mut actors = vec![member(0, 0, 0, 10 * SECOND)];
    actors.extend((0..4).map(request));
    let end = ASKED + 12 * SECOND;
    let mut world = world(1, actors, end, |setup| {
        setup.latency = (45 * MS, 50 * MS);
        setup.shares[1] = true;
        setup.planned = vec![(ASKED - 50 * MS, Fault::Vanish, 600 * SECOND)];
    });
    world.start();
    world.run_until(end, |world| world.stats.kills > 0);
    assert_eq!((world.judge.violation, world.stats.kills), (None, 1));
}
