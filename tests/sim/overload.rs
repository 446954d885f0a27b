//! One lock gets more requests than it can serve. They come at random times, and give up after half
//! a second.

use portalock::Wait;
use portalock::protocol::Mutant;

use crate::agenda::{MS, Moment, SECOND, span};
use crate::arrivals::{Pace, has_patient_waiter_got_it, member, world};
use crate::dice::Dice;
use crate::effort::{sample_of, share_of};
use crate::faults::Fault;
use crate::heirs::{cancelled_after, signs_of_overload};
use crate::scenarios::HELD;
use crate::setup::Role;
use crate::world::World;

const WORK: Moment = 10 * MS;
const LIMIT: Moment = 500 * MS;
const LOADS: [u64; 3] = [2, 5, 10];

/// How a request gives up.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Limit {
    Timeout,
    /// As with a context in Go: a cancel comes at the deadline. The library's limit ends 20 ms
    /// later, or with `leaves_early` at the deadline, rounded up.
    Deadline,
    /// The library does not know the time.
    Cancel,
}

#[derive(Clone, Copy, Debug)]
struct Flood {
    round_trip: Moment,
    /// The requests as a multiple of the possible grants.
    load: u64,
    limit: Limit,
    hosts: usize,
    is_shared: bool,
    leaves_early: bool,
    fencing: bool,
    is_resp2: bool,
    mutant: Option<Mutant>,
}

/// A flood on own connections, with `leave_early`.
const FAR: Flood = Flood {
    round_trip: 10 * MS,
    load: 5,
    limit: Limit::Deadline,
    hosts: 4,
    is_shared: false,
    leaves_early: true,
    fencing: false,
    is_resp2: false,
    mutant: None,
};

const SHARED: Flood = Flood { is_shared: true, leaves_early: false, ..FAR };

impl Flood {
    /// The least time from one grant to the next. A hand-over takes one round trip, and a fencing
    /// token another.
    fn turn(self) -> Moment {
        WORK + self.round_trip * if self.fencing { 2 } else { 1 }
    }

    /// Each thread makes one request in a cycle, at a time of its own.
    fn requests(self, seed: u64, starts: Moment) -> Vec<Role> {
        let (wait, cancel_after) = match self.limit {
            Limit::Timeout => (Wait::For(span(LIMIT)), None),
            Limit::Deadline if self.leaves_early => (Wait::For(span(LIMIT + MS)), Some(LIMIT)),
            Limit::Deadline => (Wait::For(span(LIMIT + 20 * MS)), Some(LIMIT)),
            Limit::Cancel => (Wait::Forever, Some(LIMIT)),
        };
        let cycle = LIMIT + SECOND;
        let mut dice = Dice::with_seed(!seed);
        let role = |_| Role {
            waits: [wait; 2],
            pace: Some(Pace { every: cycle, cancel_after }),
            fencing: self.fencing,
            ..member(dice.index(self.hosts), 0, starts + dice.below(cycle), WORK)
        };
        (0..self.load * cycle / self.turn()).map(role).collect()
    }

    /// The world has one host more than the flood, with connections of its own.
    fn world(self, seed: u64, actors: Vec<Role>, end: Moment) -> World {
        let mut world = world(seed, actors, end, |setup| {
            setup.latency = (self.round_trip * 9 / 20, self.round_trip * 11 / 20);
            setup.hosts = self.hosts + 1;
            setup.shares = vec![self.is_shared; self.hosts];
            setup.shares.push(false);
            setup.leaves_early = self.leaves_early;
            setup.is_resp2 = self.is_resp2;
            setup.mutant = self.mutant;
        });
        world.start();
        world
    }

    /// Returns the percentage of the possible grants that are made once the queue is full.
    fn served(self, seed: u64) -> u64 {
        let (start, turns) = (3 * LIMIT, 150);
        let end = start + turns * self.turn();
        let mut world = self.world(seed, self.requests(seed, 0), end);
        let [before, after] = [start, end].map(|at| {
            world.run_until(at, |_| false);
            world.stats.sections
        });
        assert_eq!(world.judge.violation, None, "{self:?}, seed {seed}");
        100 * (after - before) / turns
    }

    fn must_serve(self, least: u64) {
        for seed in 1..=share_of(3) {
            let served = self.served(seed);
            assert!(served >= least, "{self:?}, seed {seed}: {served} %");
        }
    }
}

fn each_load_and_distance(floods: &[Flood]) {
    let mut cases = Vec::new();
    for &flood in floods {
        for load in LOADS {
            cases.extend([MS, 10 * MS].map(|round_trip| Flood { load, round_trip, ..flood }));
        }
    }
    for case in sample_of(cases) {
        case.must_serve(70);
    }
}

#[test]
fn own_connections_that_leave_early_get_most_of_the_possible_grants() {
    each_load_and_distance(&[
        Flood { limit: Limit::Timeout, ..FAR },
        Flood { limit: Limit::Deadline, ..FAR },
        Flood { fencing: true, ..FAR },
    ]);
}

#[test]
fn own_connections_near_the_server_need_not_leave_early() {
    for load in LOADS {
        let near = Flood { load, round_trip: MS, limit: Limit::Timeout, ..FAR };
        Flood { leaves_early: false, ..near }.must_serve(70);
    }
}

#[test]
fn shared_connections_get_most_of_the_possible_grants() {
    each_load_and_distance(&[
        Flood { limit: Limit::Timeout, ..SHARED },
        Flood { limit: Limit::Deadline, ..SHARED },
        Flood { limit: Limit::Cancel, ..SHARED },
        Flood { fencing: true, ..SHARED },
    ]);
}

/// With more shared connections than seats, the heirs take over places in the line.
#[test]
fn many_shared_connections_get_most_of_the_possible_grants() {
    for load in LOADS {
        Flood { load, hosts: 12, ..SHARED }.must_serve(70);
    }
}

#[test]
fn the_other_floods_still_get_some_grants() {
    for load in [2, 5] {
        Flood { load, is_resp2: true, ..FAR }.must_serve(10);
        Flood { load, is_resp2: true, ..SHARED }.must_serve(30);
    }
    for limit in [Limit::Timeout, Limit::Deadline, Limit::Cancel] {
        Flood { load: 2, limit, leaves_early: false, ..FAR }.must_serve(45);
    }
}

#[test]
fn without_heirs_shared_connections_get_few_grants() {
    let flood = Flood { load: 10, mutant: Some(Mutant::NeverInherit), ..SHARED };
    assert!(flood.served(1) < 35);
}

#[test]
fn each_shared_connection_overtakes_a_patient_waiter_at_most_once() {
    let shared = [2, 4, 16].map(|hosts| Flood { hosts, ..SHARED });
    for flood in shared.into_iter().chain([FAR, Flood { leaves_early: false, ..FAR }]) {
        let hosts = flood.hosts;
        for (first_hold, seed) in [MS, 1_500 * MS].into_iter().cycle().zip(1..=2 * share_of(4)) {
            let (comes, end) = (SECOND + seed * 37 % 400 * MS, 6 * SECOND);
            let mut actors = vec![member(hosts, 0, 0, first_hold), member(hosts, 0, comes, MS)];
            actors.extend(flood.requests(seed, HELD));
            let mut world = flood.world(seed, actors, end);
            // By this time, all requests that came before the patient one have ended.
            world.run_until(comes + LIMIT, has_patient_waiter_got_it);
            let before = world.stats.sections;
            world.run_until(end, has_patient_waiter_got_it);
            assert_eq!(world.judge.violation, None);
            assert!(has_patient_waiter_got_it(&world), "{flood:?}, seed {seed}");
            let overtaken = world.stats.sections - before;
            assert!(overtaken <= hosts as u64, "{flood:?}, seed {seed}: {overtaken} times");
        }
    }
}

/// Behind one long holder, which may be dead, a request on host 1 gives up after `limit`. A later
/// request waits on the same shared connection, and `others` have come between the two. Tells
/// whether all are served in their order.
fn order_is_kept(
    (is_dead, others, reads): (bool, u64, u64),
    is_overloaded: bool,
    limit: u64,
    mutant: Option<Mutant>,
) -> bool {
    let giving_up = cancelled_after(limit * MS, member(1, reads, 200 * MS, MS));
    let mut actors = vec![member(0, 0, 0, 2 * SECOND), giving_up];
    actors.extend((0..others).map(|n| member(2 + n as usize, 0, (300 + 100 * n) * MS, MS)));
    actors.push(member(1, reads, SECOND, MS));
    if is_overloaded {
        actors.extend(signs_of_overload(reads, 200 * MS));
    }
    let world = world(limit, actors, 2 * SECOND, |setup| {
        setup.hosts = 8;
        setup.shares = vec![true; 8];
        setup.latency = (5 * MS, 5 * MS);
        if is_dead {
            setup.planned.push((150 * MS, Fault::Vanish, 600 * SECOND));
        }
        setup.mutant = mutant;
    });
    let outcome = world.run();
    outcome.violation.is_none() && outcome.overtaken_by == 0
}

#[test]
fn behind_one_holder_a_request_that_gives_up_changes_no_order() {
    for case in [(false, 1, 0), (false, 6, 0), (false, 1, 8), (true, 1, 0), (true, 6, 0)] {
        // The steps are shorter than a round trip, so the first request also gives up during a
        // ping.
        for limit in sample_of((1_000..1_500).step_by(5)) {
            assert!(order_is_kept(case, false, limit, None), "{case:?}, {limit} ms");
            assert!(order_is_kept(case, true, limit, None), "{case:?}, {limit} ms, overloaded");
        }
    }
    assert!(!order_is_kept((false, 1, 0), true, 1_000, Some(Mutant::InheritAnyPlace)));
}

/// The holds take no time, so the last waiter gets the lock shortly before its timeout.
#[test]
fn nobody_leaves_a_line_that_can_be_served_in_time() {
    for seed in 1..=share_of(8) {
        let flood = Flood { hosts: 2, ..FAR };
        let burst = |flood: Flood, wait| {
            let request = |n: usize| Role { waits: [wait; 2], ..member(n % 2, 0, 0, 0) };
            flood.world(seed, (0..40).map(request).collect(), SECOND)
        };
        let mut patient = burst(flood, Wait::For(span(790 * MS)));
        patient.run_until(10 * SECOND, |world| world.stats.sections == 40);
        let wait = Wait::For(span(patient.now + 4 * flood.round_trip));
        // Other timeouts lead to other packet times, so a rare run is too slow for its last waiter
        // even without `leave_early`.
        let usual = burst(Flood { leaves_early: false, ..flood }, wait).run_on().stats.timeouts;
        let hurried = burst(flood, wait).run_on();
        assert_eq!(hurried.violation, None, "seed {seed}");
        assert!(hurried.stats.timeouts <= usual, "seed {seed}");
    }
}

/// The last waiter finds a hopeless line, but all others give up. The holder releases shortly
/// before that waiter's timeout.
#[test]
fn nobody_leaves_a_line_that_has_emptied() {
    for seed in 1..=share_of(8) {
        let waiting =
            |starts, limit| Role { waits: [Wait::For(span(limit)); 2], ..member(1, 0, starts, MS) };
        let mut actors = vec![member(0, 0, 0, 2_900 * MS), waiting(SECOND, 2 * SECOND)];
        actors.extend((0..250).map(|n| waiting(300 * MS + 2 * n * MS, 1_900 * MS)));
        let mut world = FAR.world(seed, actors, 2 * SECOND);
        world.run_until(4 * SECOND, has_patient_waiter_got_it);
        assert!(has_patient_waiter_got_it(&world), "seed {seed}");
    }
}

/// A request has 4 s, and finds 80 waiters with quick holds, which wait for `patience`. Its own
/// round trips take 100 ms until `slow_until`, so it takes the line for hopeless. `later` waiters
/// come after it, and the holder releases in the last quarter of its time. Tells whether it is
/// served.
fn slow_waiter_is_served(
    seed: u64,
    leaves_early: bool,
    patience: Wait,
    slow_until: Moment,
    later: u64,
) -> bool {
    let near = Flood { round_trip: MS, leaves_early, ..FAR };
    let slow =
        Role { waits: [Wait::For(span(4 * SECOND)); 2], ..member(near.hosts, 0, SECOND, MS) };
    let mut actors = vec![member(0, 0, 0, 4_100 * MS), slow];
    let earlier = |n: u64| Role { waits: [patience; 2], ..member(1, 0, (300 + 5 * n) * MS, 0) };
    actors.extend((0..80).map(earlier));
    actors.extend((0..later).map(|n| member(2, 0, (2_000 + 5 * n) * MS, 0)));
    let mut world = near.world(seed, actors, 3 * SECOND);
    world.hosts[near.hosts].crawls = Some([50 * MS; 2]);
    world.run_until(slow_until, has_patient_waiter_got_it);
    world.hosts[near.hosts].crawls = None;
    world.run_until(6 * SECOND, has_patient_waiter_got_it);
    has_patient_waiter_got_it(&world)
}

/// This is why leaving early is an option.
#[test]
fn a_far_waiter_in_a_line_of_near_ones_is_served_unless_it_leaves_early() {
    for seed in 1..=share_of(8) {
        let is_served =
            |leaves, later| slow_waiter_is_served(seed, leaves, Wait::Forever, 6 * SECOND, later);
        assert!(is_served(false, 0) && is_served(false, 80), "seed {seed}");
        assert!(!is_served(true, 80), "seed {seed}");
    }
}

#[test]
fn a_slow_first_reply_does_not_make_a_line_hopeless() {
    let patience = Wait::For(span(2_500 * MS));
    for seed in 1..=share_of(8) {
        assert!(slow_waiter_is_served(seed, true, patience, 2 * SECOND, 80), "seed {seed}");
    }
}

/// A far request has 4 s, and finds 8 waiters. 80 more come while it is on its way into the line,
/// which then stands still. The holder releases shortly before the request's timeout.
#[test]
fn waiters_with_later_tickets_cost_a_far_waiter_no_grant() {
    for (seed, burst_after) in (1..).zip((100..450).step_by(50)) {
        let near = Flood { round_trip: MS, leaves_early: false, ..FAR };
        let waits = [Wait::For(span(4 * SECOND)); 2];
        let far = Role { waits, ..member(near.hosts, 0, SECOND, MS) };
        let mut actors = vec![member(0, 0, 0, 4_420 * MS), far];
        actors.extend((0..8).map(|n: u64| member(1, 0, (300 + 5 * n) * MS, 0)));
        actors.extend((0..80).map(|_| member(2, 0, SECOND + burst_after * MS, 0)));
        let mut world = near.world(seed, actors, 3 * SECOND);
        world.hosts[near.hosts].crawls = Some([50 * MS; 2]);
        world.run_until(6 * SECOND, has_patient_waiter_got_it);
        assert!(has_patient_waiter_got_it(&world), "the burst came after {burst_after} ms");
    }
}
