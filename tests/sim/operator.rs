//! An operator looks at the locks and reaps, with the library's observer. No lock may look free
//! during a hold. The checks of every run see to it that no holder is reaped before the time that
//! it announces, and no live member at all.

use std::ops::Range;
use std::time::Instant;

use portalock::protocol::Names;
use portalock::simulation::{Operator, Surroundings};
use portalock::{Shape, State};

use crate::agenda::{MS, Moment, SECOND, span};
use crate::clock::Clock;
use crate::dice::Dice;
use crate::effort::share_of;
use crate::faults::Fault;
use crate::scenarios::{self, HELD, session, silent_holder};
use crate::setup::{Expected, Setup};
use crate::socket::Plug;
use crate::world::World;

/// The line of an operator's connections. No session serves them.
pub const NO_LINE: usize = usize::MAX;

/// One question of the operator, who has the last host.
struct Visit<'a> {
    world: &'a mut World,
    conns: Range<usize>,
}

impl Surroundings for Visit<'_> {
    fn now(&self) -> Instant {
        self.world.instant(self.world.hosts.len() - 1)
    }

    fn wait(&mut self, until: Instant) {
        let Self { world, conns } = self;
        for conn in conns.clone() {
            world.pump_socket(conn, false);
            world.network[conn].socket.borrow_mut().room = world.setup.buffers.send;
        }
        let news = |world: &World| {
            let sockets = conns.clone().map(|conn| world.network[conn].socket.borrow());
            sockets
                .map(|socket| u8::from(socket.connected) + u8::from(socket.is_readable()))
                .sum::<u8>()
        };
        // With RESP2, a reply on one socket lets it write to the other one.
        let until = world.hosts[world.hosts.len() - 1].clock.moment(until).min(world.now + 5 * MS);
        let before = news(world);
        world.run_until(until, |world| news(world) != before);
    }
}

#[derive(Debug, Default)]
struct Counts {
    held: u64,
    unclear: u64,
    reaped: usize,
}

impl World {
    fn with_operator(mut setup: Setup, dice: Dice) -> Self {
        setup.hosts += 1;
        setup.shares.push(false);
        let mut world = Self::new(setup, dice);
        world.start();
        world
    }

    fn operate<T>(&mut self, timeout: Moment, ask: impl FnOnce(Operator<Plug>, u128) -> T) -> T {
        let (host, first) = (self.hosts.len() - 1, self.network.next_id());
        let plugs =
            (self.plug(host, NO_LINE), self.setup.is_resp2.then(|| self.plug(host, NO_LINE)));
        let (conns, id) = (first..self.network.next_id(), 1 << 127 | u128::from(self.dice.word()));
        let result = ask(
            Operator::new(plugs, &mut Visit { world: self, conns: conns.clone() }, span(timeout)),
            id,
        );
        for conn in conns {
            self.finish(conn);
        }
        result
    }

    /// The actors that hold a lock, each with the number of its acquire.
    fn holds_of(&self, lock: usize) -> Vec<(usize, u64)> {
        let holds = self
            .judge
            .holds
            .iter()
            .filter(|(_, hold)| hold.lock == lock && self.is_subscribed(hold.conn, lock));
        holds.map(|(actor, _)| (*actor, self.actors[*actor].serial)).collect()
    }

    fn view(&mut self, lock: usize, counts: &mut Counts) {
        let (before, names) = (self.holds_of(lock), self.names[lock].clone());
        let shape = (!self.dice.one_in(30)).then_some(Shape::Lock);
        let Ok(view) = self.operate(SECOND, |operator, id| operator.view(&names, shape, id)) else {
            return;
        };
        if view.unclear.is_some() {
            counts.unclear += 1;
        } else if view.known.members.iter().any(|member| member.holder.state == State::Held) {
            counts.held += 1;
        } else if let Some((actor, _)) =
            self.holds_of(lock).iter().find(|hold| before.contains(hold))
        {
            self.judge.violates(format!(
                "actor {actor} holds lock {lock}, but the operator sees {view:?}"
            ));
        }
    }

    fn reap(&mut self, lock: usize, timeout: Moment) -> usize {
        let names = self.names[lock].clone();
        self.operate(timeout, |operator, id| operator.reap(&names, id))
            .map_or(0, |done| done.killed)
    }

    fn reap_all(&mut self, least_silence: Moment) -> usize {
        let locks = Vec::from_iter(self.names.iter().map(|names| Names::clone(names)));
        self.operate(10 * SECOND, |operator, id| operator.reap_all(&locks, span(least_silence), id))
            .unwrap_or(0)
    }
}

#[test]
fn no_lock_looks_free_during_a_hold_and_no_live_member_is_reaped() {
    let mut counts = Counts::default();
    for seed in 1..=crate::runs::setting("PORTALOCK_SIM_OPERATORS").unwrap_or(100) {
        let mut dice = Dice::with_seed(seed);
        // The operator's pings can make a holder with a slow network give up.
        let setup = Setup { expected: Expected::Nothing, ..scenarios::of(seed)(&mut dice) };
        let mut world = World::with_operator(setup, dice);
        while world.judge.violation.is_none() && world.now < world.setup.acquires_until {
            let (lock, rest) = (world.dice.index(world.names.len()), world.dice.below(100 * MS));
            if world.dice.one_in(8) {
                counts.reaped += world.reap(lock, 2 * world.setup.unavailable[lock]);
            } else {
                world.view(lock, &mut counts);
            }
            world.run_until(world.now + rest, |_| false);
        }
        assert_eq!(world.judge.violation, None, "seed {seed}");
    }
    assert!(counts.held > 500 && counts.unclear > 20, "{counts:?}");
}

/// A holder falls silent, and nobody waits. Returns how many connections a hasty operator ends, and
/// what is wrong with that.
fn reap_silent_holder(seed: u64, clock: Option<Clock>) -> (usize, Option<String>) {
    let mut dice = Dice::with_seed(seed);
    let at = HELD + dice.below(SECOND);
    let mut setup = silent_holder(&mut dice, session(4 * SECOND, 500 * MS), 0, at, 20 * SECOND);
    setup.is_resp2 = false;
    let mut world = World::with_operator(setup, dice);
    world.hosts[1].clock = clock.unwrap_or(world.hosts[1].clock);
    world.run_until(at - MS, |_| false);
    let hold = world.holds_of(0)[0];
    world.run_until(at + MS, |_| false);
    let reaped = world.reap(0, 200 * MS);
    assert!(!world.holds_of(0).contains(&hold), "seed {seed}");
    (reaped, world.judge.violation)
}

#[test]
fn an_operator_reaps_a_silent_holder_only_after_the_time_that_it_announces() {
    let all: Vec<_> = (1..=60).map(|seed| reap_silent_holder(seed, None)).collect();
    assert_eq!(all.iter().find_map(|(_, violation)| violation.as_ref()), None);
    // A holder whose packets still get through closes its connection by itself.
    assert!(all.iter().filter(|(reaped, _)| *reaped == 1).count() > 30);
    let is_caught = |seed| reap_silent_holder(seed, Some(Clock::fast())).1.is_some();
    assert!((1..=60).any(is_caught), "an early reap goes unnoticed");
}

#[test]
fn an_operator_waits_for_more_than_a_minute_only_with_a_timeout_that_covers_it() {
    for (announced, timeout, reaps) in [(60, 1, 1), (90, 89, 0), (90, 90, 1), (90, 200, 1)] {
        let mut dice = Dice::with_seed(1);
        let setup = silent_holder(&mut dice, session(announced * SECOND, 0), 0, HELD, 400 * SECOND);
        let planned = vec![(HELD, Fault::Pause, 400 * SECOND)];
        let mut world = World::with_operator(Setup { planned, ..setup }, dice);
        world.run_until(HELD + MS, |_| false);
        let begun = world.instant(1);
        assert_eq!(world.reap(0, timeout * SECOND), reaps, "{announced} s, timeout {timeout} s");
        assert!(reaps == 0 || (world.instant(1) - begun).as_secs() >= announced);
        assert_eq!(world.judge.violation, None);
    }
}

#[test]
fn a_patrol_reaps_no_live_member_whatever_fails() {
    for seed in 1..=share_of(100) {
        let mut dice = Dice::with_seed(seed);
        let setup = Setup { expected: Expected::Nothing, ..scenarios::of(seed)(&mut dice) };
        let longest = *setup.unavailable.iter().max().unwrap();
        let mut world = World::with_operator(setup, dice);
        while world.judge.violation.is_none() && world.now < world.setup.acquires_until {
            world.reap_all(longest);
            world.run_until(world.now + 200 * MS, |_| false);
        }
        assert_eq!(world.judge.violation, None, "seed {seed}");
    }
}

#[test]
fn without_a_waiter_a_patrol_allows_a_minute_or_any_longer_time() {
    for [announced, own, allowed] in [[4, 5, 60], [90, 5, 90], [4, 70, 70]] {
        let mut reaps = 0;
        for seed in 1..=8 {
            let mut dice = Dice::with_seed(seed);
            let timeouts = session(announced * SECOND, 0);
            let setup = silent_holder(&mut dice, timeouts, 0, HELD, 200 * SECOND);
            let mut world = World::with_operator(setup, dice);
            world.run_until(HELD + MS, |_| false);
            // If the holder tried again after its loss, it would be the waiter.
            world.setup.actors[0].think = (200 * SECOND, 200 * SECOND);
            let begun = world.instant(1);
            if world.reap_all(own * SECOND) == 1 {
                let took = (world.instant(1) - begun).as_secs();
                assert!((allowed..allowed + 6).contains(&took), "seed {seed}: {took} s");
                reaps += 1;
            }
            assert_eq!(world.judge.violation, None, "seed {seed}");
        }
        assert!(reaps > 0);
    }
}
