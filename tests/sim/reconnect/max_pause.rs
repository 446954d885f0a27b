//! Sentinel URLs with `max_pause`. The first host holds, and the second one comes after the
//! failover.

use std::time::Duration;

use portalock::protocol::{Mutant, MutantSwitch};
use portalock::simulation::{MaxPause, Topology, VOUCHES_FOR};

use super::maintenance::{self, HOLDER, NEWCOMER, SEEDS};
use super::must_hold;
use super::plan::{Fault, GRACE, Plan, Slip};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND, span};

const MAX_PAUSE: u64 = 8;
/// The pause by a clock that is 1 % slow, the votes after it, and a few round trips.
const GRANT_WITHIN: Moment = MAX_PAUSE * SECOND + 1_500 * MS;

/// Gives a host the parameter, and the default session that follows from it.
fn set_max_pause(plan: &mut Plan, host: usize, seconds: u64) {
    let _switch = MutantSwitch::new(plan.mutant());
    let max_pause = MaxPause::new(Duration::from_secs(seconds));
    plan.hosts[host].max_pause = seconds;
    plan.hosts[host].timeout = max_pause.default_session(span(GRACE)).as_micros() as Moment;
}

fn plan(seed: u64, mutant: Option<Mutant>) -> Plan {
    let mut plan = Plan {
        topology: Topology::Sentinels,
        sentinels: 3,
        overlap: VOUCHES_FOR.as_micros() as Moment,
        slip: mutant.map(Slip::Client),
        ..maintenance::plan(seed, SECOND)
    };
    set_max_pause(&mut plan, HOLDER, MAX_PAUSE);
    set_max_pause(&mut plan, NEWCOMER, MAX_PAUSE);
    plan
}

impl World {
    /// Fails over to a replica that lacks the reservation, just after the holder's last votes.
    fn fail_over_and_start_newcomer(&mut self) {
        self.ask_sentinels(HOLDER);
        let new = self.masters.promote(0, self.now);
        self.masters.all[new].node.reservations.hashes.clear();
        self.sentinels.fail_over(new);
        self.sentinels.advance(self.now);
        // At the old master the newcomer would meet the holder, and learn its times.
        self.ask_sentinels(NEWCOMER);
        self.start_newcomer();
    }

    /// Returns whether the newcomer gets the lock within this time.
    fn grants_newcomer_within(&mut self, time: Moment) -> bool {
        (0..time / MS).any(|_| {
            self.step();
            self.processes[NEWCOMER].holds()
        })
    }

    #[track_caller]
    fn has_stopped_the_holder_in_time(&self, seed: u64) {
        assert_eq!((&self.judge.violation, self.judge.losses), (&None, 1), "seed {seed}");
    }
}

/// The holder goes on at the old master, and hears no sentinel any more.
fn fail_over_unnoticed(plan: Plan, seed: u64, grant_within: Moment) -> World {
    let mut world = World::with_holder(plan, 0);
    // The failover meets any moment between two renewals.
    world.pass(seed % 11 * 130 * MS);
    world.fail_over_and_start_newcomer();
    world.sentinels.hide_from(&[HOLDER], Moment::MAX);
    assert!(world.grants_newcomer_within(grant_within), "seed {seed}");
    world
}

#[test]
fn a_holder_that_misses_a_failover_stops_within_max_pause() {
    for seed in SEEDS {
        let run = |mutant| fail_over_unnoticed(plan(seed, mutant), seed, GRANT_WITHIN);
        run(None).has_stopped_the_holder_in_time(seed);
    }
    let finds_mutant = |seed| {
        let plan = plan(seed, Some(Mutant::MaxPauseWithoutVotes));
        let violation = fail_over_unnoticed(plan, seed, GRANT_WITHIN).judge.violation;
        violation.is_some_and(|what| what.contains("believes"))
    };
    assert!(SEEDS.into_iter().any(finds_mutant));
}

#[test]
fn a_holder_keeps_its_lock_through_a_planned_failover() {
    for seed in SEEDS {
        let mut world = World::with_holder(plan(seed, None), 0);
        world.fail_over_and_start_newcomer();
        world.pass(GRANT_WITHIN + SECOND);
        world.has_kept_the_hold(seed);
    }
}

#[test]
fn a_crashed_holder_blocks_its_lock_for_max_pause() {
    for seed in SEEDS {
        let mut world = World::with_holder(plan(seed, None), 0);
        world.start_newcomer();
        world.crash(HOLDER);
        world.processes[HOLDER].paused_until = Moment::MAX;
        assert!(world.grants_newcomer_within((MAX_PAUSE + 1) * SECOND), "seed {seed}");
        assert_eq!(world.judge.violation, None, "seed {seed}");
    }
}

#[test]
fn one_sentinel_keeps_no_holder_going_although_the_url_lists_only_two() {
    let run = |seed, mutant| {
        let mut plan = plan(seed, mutant);
        plan.hosts[HOLDER].unlisted = 1;
        let mut world = World::with_holder(plan, 0);
        world.sentinels.isolate_first_with(HOLDER);
        world.fail_over_and_start_newcomer();
        assert!(world.grants_newcomer_within(GRANT_WITHIN), "seed {seed}");
        world
    };
    for seed in SEEDS {
        run(seed, None).has_stopped_the_holder_in_time(seed);
        run(seed, Some(Mutant::MaxPauseByOneSentinel)).has_had_two_holders(seed);
    }
}

/// The holder has the default session for default sentinels. `docs/maintenance.md` has the order of
/// the steps.
#[test]
fn a_reservation_time_covers_the_holders_that_do_not_have_max_pause_yet() {
    let run = |seed, reservation_time| {
        let mut plan = Plan { reservation_time, ..plan(seed, None) };
        plan.hosts[HOLDER].max_pause = 0;
        plan.hosts[HOLDER].timeout = 44 * SECOND;
        fail_over_unnoticed(plan, seed, 50 * SECOND)
    };
    for seed in SEEDS.take(3) {
        run(seed, 0).has_had_two_holders(seed);
        run(seed, 48).has_stopped_the_holder_in_time(seed);
    }
}

/// The first host has the default session, and the others set a shorter one.
#[test]
fn reservations_keep_their_promises_with_max_pause() {
    let draw = |seed, _: Option<&[Fault]>, slip| {
        use Fault::*;
        let faults = [Failover, Failback, Restart, RestartOfSentinel, Partition, Pause, Crash];
        let mut plan = Plan::draw(seed, Some(&faults), slip);
        for host in &mut plan.hosts {
            host.max_pause = 5;
        }
        set_max_pause(&mut plan, 0, 5);
        plan
    };
    let [returns, losses, ..] = must_hold(draw, 1, |seed| seed <= 60);
    assert!(returns > 0 && losses > 0, "{returns} returns, {losses} losses");
}
