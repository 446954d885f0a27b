//! Races that random runs seldom have. Each test stages its race, and the seeds
//! vary the timing. A mutant shows that some of them hit the deciding moment.

use portalock::Wait;
use portalock::protocol::{Mode, Mutant};

use super::jobs::Way;
use super::maintenance::{self, HOLDER, NEWCOMER};
use super::plan::{END, Plan, Slip, TIMEOUT};
use super::programs::THREADS;
use super::world::World;
use crate::agenda::MS;

const SEEDS: u64 = 60;

/// No seed may have a violation. With `mutant`, one has to have a violation with the text `harm`.
fn check(race: impl Fn(Plan) -> World, mutant: Mutant, harm: &str) {
    let violation = |seed, slip| {
        let mut world = race(Plan { slip, ..maintenance::plan(seed, TIMEOUT) });
        world.pass(2 * TIMEOUT);
        world.judge.violation
    };
    for seed in 1..=SEEDS {
        assert_eq!(violation(seed, None), None, "seed {seed}");
    }
    let mut violations = (1..=SEEDS).filter_map(|seed| violation(seed, Some(Slip::Client(mutant))));
    assert!(violations.any(|what| what.contains(harm)), "no seed shows {mutant:?}");
}

impl World {
    /// Lets a random time pass, of up to so many round trips.
    fn pass_up_to(&mut self, round_trips: u64) {
        let time = self.dice.between(0, round_trips * 2 * self.plan.latency.1);
        self.pass(time);
    }

    fn has_unread_bytes(&self, host: usize) -> bool {
        self.network.live().any(|conn| conn.host == host && !conn.socket.borrow().inbox.is_empty())
    }

    fn reset_holder(&mut self) {
        self.sever(|conn| conn.host == HOLDER, true);
    }

    fn let_newcomer_try(&mut self) {
        let actor = NEWCOMER * THREADS;
        self.thread(actor).doing = self.acquire(actor, Mode::Exclusive, Wait::Once);
    }
}

#[test]
fn the_end_of_a_try_to_return_does_not_confirm_a_release() {
    let race = |mut plan: Plan| {
        // The judge cannot tell whose entry a shared connection has.
        plan.hosts[HOLDER].shares = false;
        let mut world = World::with_holder(plan, 0);
        world.reset_holder();
        world.pass_up_to(4);
        world.release(HOLDER, Way::Confirmed);
        world
    };
    check(race, Mutant::ReturnConfirmsRelease, "its entry is there");
}

#[test]
fn a_try_that_is_cut_off_before_the_verdict_on_its_claim_is_not_refused() {
    let race = |plan| {
        let mut world = World::with_holder(plan, 0);
        world.crash(HOLDER);
        world.processes[HOLDER].paused_until = END;
        // This stall uses up some of the try's time, so it ends before its connection fails.
        let stall = TIMEOUT + 300 * MS;
        world.processes[NEWCOMER].paused_until = world.now + stall;
        world.let_newcomer_try();
        world.pass(stall);
        world.replace(world.now, false);
        // The holder is dead, so "locked" would be untrue even after the pause.
        let master = world.masters.latest();
        world.masters.all[master].unheld_until = END;
        world.pass_up_to(4);
        world.network.isolate(NEWCOMER, END);
        world
    };
    check(race, Mutant::RefuseUnanswered, "is refused");
}

#[test]
fn a_hold_that_is_released_during_its_return_refuses_no_try() {
    let race = |mut plan: Plan| {
        // A distant try stays on the lock channel for the whole return.
        plan.hosts[NEWCOMER].distance = 40 * MS;
        let mut world = World::with_holder(plan, 0);
        // The holder notices the restart only when the try has joined.
        let stall = world.dice.between(40 * MS, 200 * MS);
        world.processes[HOLDER].paused_until = world.now + stall;
        world.reset_holder();
        world.replace(world.now, false);
        world.let_newcomer_try();
        world.pass(stall);
        world.pass_up_to(3);
        // A reply that is already there is read before the release, and so still as a holder.
        while world.has_unread_bytes(HOLDER) {
            world.step();
        }
        world.release(HOLDER, Way::Plain);
        world
    };
    check(race, Mutant::AnnounceEndedReturn, "is refused");
}
