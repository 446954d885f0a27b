//! Restarts and failovers for locks without `reconnect`: the recovery pause that each client keeps
//! by itself, and the covers of lost holds.

use portalock::Wait;
use portalock::protocol::{Mode, Mutant};
use portalock::simulation::{
    CoverStep, HoldId, HoldStatus, Job, Machine, Notice, Release, Topology, may_be_covered,
};

use super::jobs::{Doing, Way};
use super::plan::{END, Fault, GRACE, Plan, Setting, Slip, TIMEOUT, Weather};
use super::programs::THREADS;
use super::world::World;
use super::{SEEDS, are_found};
use crate::agenda::{MS, Moment, SECOND};
use crate::driver::Driver;
use crate::effort::share_of;
use crate::trace::repeated_seed;

/// Draws a run with default options. It has only the failures for which the manual promises one
/// holder: a process starts anew only where it can date the failover, and an old master does not
/// serve beyond the pause.
fn plan(seed: u64, only: Option<&[Fault]>, slip: Option<Slip>) -> Plan {
    use Fault::*;
    let kinds: [&[Fault]; 6] = [
        &[Restart],
        &[Restart, Replacement, Reset],
        &[Failover],
        &[Failover, Restart, Replacement],
        &[Failback],
        &[Failback, Crash],
    ];
    let faults = only.unwrap_or(kinds[seed as usize % kinds.len()]);
    let mut plan = Plan { has_defaults: true, ..Plan::draw(seed, Some(faults), slip) };
    for host in &mut plan.hosts {
        *host = Setting { reconnects: false, covers: plan.dice.one_in(2), distance: 0, ..*host };
    }
    // A cover is at the new master, so it keeps out no client of the old one.
    let has_covers = plan.hosts.iter().any(|host| host.covers);
    plan.overlap = if has_covers { GRACE / 2 } else { plan.dice.pick(&[0, TIMEOUT / 2]) };
    if plan.topology == Topology::Sentinels {
        plan.weather = Weather::Mild;
    }
    plan
}

/// The same with jobs that look at their locks, so that only the pause protects them.
fn uncovered(seed: u64, only: Option<&[Fault]>, slip: Option<Slip>) -> Plan {
    let mut plan = plan(seed, only, slip);
    for host in &mut plan.hosts {
        host.covers = false;
    }
    plan
}

impl World {
    fn cover_of(&self, actor: usize) -> usize {
        actor + self.plan.hosts[actor / THREADS].threads
    }

    /// Lets a job go on after its loss: for its grace, or under a cover to its `end`.
    pub fn overrun(&mut self, actor: usize, end: Moment) -> Doing {
        if !self.plan.hosts[actor / THREADS].covers {
            return Doing::Overrunning { until: self.now + GRACE };
        }
        if self.machine(actor).loss().is_some_and(may_be_covered) {
            self.follow_loss(self.cover_of(actor), actor);
        }
        Doing::Overrunning { until: end }
    }

    pub fn end_overrun(&mut self, actor: usize) {
        let cover = self.cover_of(actor);
        if self.plan.hosts[actor / THREADS].covers {
            let hold = HoldId(self.thread(cover).attempt.hold);
            let _ = self.change(cover, |machine, _| machine.cancel(None));
            self.drive(cover, Job::Acquire(hold));
            let job =
                self.change(cover, |machine, now| machine.release(None, Release::Abandon, now));
            if let Ok(Some(job)) = job {
                self.drive(cover, job);
            }
            self.thread(cover).doing = Doing::Idle { until: Moment::MAX };
        }
        let hold = self.thread(actor).attempt.hold;
        self.judge.ended(hold);
        self.release(actor, Way::Abandon);
    }

    pub fn go_on_covering(&mut self, cover: usize) {
        let hold = HoldId(self.thread(cover).attempt.hold);
        self.drive(cover, Job::Acquire(hold));
        self.follow_loss(cover, cover);
    }

    /// Makes `cover` take the lock again, if the lock object of `loser` asks for that.
    fn follow_loss(&mut self, cover: usize, loser: usize) {
        let step = self.change(loser, |machine, now| machine.cover_step(now));
        let CoverStep::TakeAgain(settings, mode, wait) = step else { return };
        let thread = self.thread(cover);
        thread.machine = Machine::new(*settings);
        thread.status = HoldStatus::default();
        thread.doing = Doing::Covering;
        self.acquire(cover, mode, wait);
    }

    pub fn noticed_by_cover(&mut self, notice: &Notice) {
        let Notice::Granted { .. } = notice else { return };
        self.judge.covers += 1;
        if self.masters.all.len() == 1 {
            self.judge.violates("a killed connection has not freed the lock".to_owned());
        }
    }
}

#[test]
fn restarts_and_failovers_give_no_second_holder() {
    let seeds = repeated_seed().map_or(1..=share_of(SEEDS), |seed| seed..=seed);
    let (mut losses, mut covers) = (0, 0);
    for seed in seeds.clone() {
        let judge = World::run(plan(seed, None, None)).judge;
        assert_eq!(judge.violation, None, "seed {seed}; PORTALOCK_SIM_SEED prints its trace");
        losses += judge.losses;
        covers += judge.covers;
    }
    let seeds = seeds.count() as u64;
    assert!(seeds == 1 || losses > seeds && covers > seeds / 2, "{losses} losses, {covers} covers");
}

#[test]
#[ignore = "long: ./dev soak sim"]
fn soak_of_defaults_finds_no_violation() {
    super::soak(plan);
}

#[test]
fn the_simulator_finds_a_fault_for_each_rule_of_the_pause_and_of_covers() {
    use {Fault::*, Mutant::*, Slip::Client};
    let ignores = Client(IgnoreReplacement);
    are_found(uncovered, &[(ignores, &[Restart]), (ignores, &[Failover])]);
    are_found(plan, &[(Client(NeverCover), &[Restart]), (Client(CoverAtSameMaster), &[Reset])]);
}

/// Draws a run without failures, at a single server.
fn quiet(seed: u64, mutant: Option<Mutant>) -> Plan {
    uncovered(seed, Some(&[]), mutant.map(Slip::Client))
}

/// Returns a world in which the first host holds, with this session timeout, and the second waits.
fn holder_and_waiter(mut plan: Plan, timeout: Moment, has_info: bool) -> World {
    let host = |at: usize| Setting { threads: 1, reads: 0, begins_at: END, ..plan.hosts[at] };
    plan.hosts = vec![Setting { timeout, ..host(0) }, host(1)];
    plan.weather = Weather::Storm;
    let mut world = World::new(plan);
    world.masters.all[0].node.refuses_info = !has_info;
    world.hold_for_good();
    world.ask_for_good(THREADS);
    world.pass(SECOND);
    world
}

/// Runs a scene for some seeds. The second host has to get the lock in the end, and with the mutant
/// it has to get it too early.
fn needs_rule(mutant: Mutant, scene: impl Fn(u64, Option<Mutant>) -> World) {
    let outcome = |seed, mutant| {
        let mut world = scene(seed, mutant);
        let mut was_granted = false;
        for _ in 0..6 * SECOND / MS {
            world.step();
            was_granted |= world.processes[1].holds();
        }
        (was_granted, world.judge.violation)
    };
    for seed in 1..=10 {
        assert_eq!(outcome(seed, None), (true, None), "seed {seed}");
    }
    let is_shown = |seed| outcome(seed, Some(mutant)).1.is_some_and(|it| it.contains("believes"));
    assert!((1..=10).any(is_shown), "{mutant:?} is not found");
}

impl World {
    fn ask_for_good(&mut self, actor: usize) {
        self.thread(actor).doing = self.acquire(actor, Mode::Exclusive, Wait::Forever);
    }

    /// Lets the first host get the lock, and keep it.
    fn hold_for_good(&mut self) {
        self.ask_for_good(0);
        while !self.processes[0].holds_since(self.now) {
            self.step();
        }
        self.thread(0).doing = Doing::Holding { since: self.now, until: Moment::MAX };
    }

    /// Restarts the server. The holder hears nothing of it, and the waiter's connection closes.
    fn restart_behind_holders_back(&mut self) {
        self.network.isolate(0, self.now + 4 * TIMEOUT);
        self.replace_master(self.now + 10 * MS, false, true);
    }
}

#[test]
fn a_waiter_pauses_for_the_longer_time_of_a_holder_that_it_met_long_ago() {
    needs_rule(Mutant::PauseIgnoresRivals, |seed, mutant| {
        let mut world = holder_and_waiter(quiet(seed, mutant), 3 * TIMEOUT, true);
        world.pass(seed % 2 * 70 * SECOND);
        world.restart_behind_holders_back();
        world
    });
}

#[test]
fn a_long_wait_that_has_just_ended_counts_as_a_use_of_the_master() {
    needs_rule(Mutant::IgnoreReplacement, |seed, mutant| {
        let plan = Plan { longest_section: 100 * MS, ..quiet(seed, mutant) };
        let mut world = holder_and_waiter(plan, TIMEOUT, true);
        world.pass(70 * SECOND);
        world.thread(0).doing = Doing::Holding { since: world.now, until: world.now };
        world.pass(2 * SECOND);
        world.hold_for_good();
        world.restart_behind_holders_back();
        world.ask_for_good(THREADS);
        world
    });
}

#[test]
fn without_info_a_waiter_pauses_after_its_connection_has_broken() {
    needs_rule(Mutant::IgnoreBrokenWait, |seed, mutant| {
        let mut world = holder_and_waiter(quiet(seed, mutant), TIMEOUT, false);
        world.restart_behind_holders_back();
        world
    });
}

#[test]
fn a_new_process_leaves_the_grace_to_a_holder_that_has_seen_the_restart() {
    needs_rule(Mutant::GrantAtStart, |seed, mutant| {
        let mut world = holder_and_waiter(quiet(seed, mutant), TIMEOUT, true);
        world.replace_master(world.now, false, true);
        world.replace_process(1, END);
        world.ask_for_good(THREADS);
        world
    });
}

#[test]
fn a_new_process_pauses_after_a_failover_that_the_sentinels_report() {
    needs_rule(Mutant::IgnorePromotion, |seed, mutant| {
        let plan = Plan { topology: Topology::Sentinels, sentinels: 3, ..quiet(seed, mutant) };
        let mut world = holder_and_waiter(plan, TIMEOUT, true);
        world.network.isolate(0, world.now + 4 * TIMEOUT);
        let new = world.masters.promote(0, world.now);
        world.sentinels.fail_over(new);
        world.sentinels.advance(world.now);
        world.replace_process(1, END);
        world.ask_sentinels(1);
        world.ask_for_good(THREADS);
        world
    });
}
