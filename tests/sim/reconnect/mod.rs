//! Holds with reservations, at servers that forget and fail over. Time goes in steps of a
//! millisecond.
//!
//! * [`plan`], [`scenes`]: what is simulated. [`world`]: one run, and its failures.
//! * [`masters`]: the servers, with their [`sentinels`]. [`programs`]: the processes, with their
//!   [`jobs`].
//! * [`judge`], [`periods`], [`operator`]: the checks. [`maintenance`], [`max_pause`]: planned
//!   failovers, step by step. [`races`]: coincidences that random runs seldom have.
//! * [`defaults`]: the same failures for holds without reservations.

mod defaults;
mod jobs;
mod judge;
mod maintenance;
mod masters;
mod max_pause;
mod operator;
mod periods;
mod plan;
mod programs;
mod races;
mod scenes;
mod sentinels;
mod world;

use std::time::{Duration, Instant};

use portalock::protocol::Mutant;
use portalock::simulation::SCRIPTS;
use portalock::simulation::Sharing;

use self::judge::Judge;
use self::plan::{Fault, Plan, Slip};
use self::scenes::Scene;
use self::world::World;
use crate::effort::share_of;
use crate::runs::setting;
use crate::trace::repeated_seed;

const SEEDS: u64 = 200;

/// Few seeds show these faults. So the search begins with one that has.
const RARE: [(Slip, u64); 6] = [
    (Slip::Client(Mutant::RenewAtArrival), 534),
    (Slip::Client(Mutant::KeepEarlyEntry), 76),
    (Slip::Client(Mutant::LeaveAloud), 67),
    (Slip::Client(Mutant::SendPeriodOnce), 18),
    (Slip::Client(Mutant::SentinelMayBeAlone), 20),
    (Slip::Client(Mutant::ThreeSentinelsAreAll), 135),
];

/// [`Plan::draw`] or [`Plan::varied`].
type Draw = fn(u64, Option<&[Fault]>, Option<Slip>) -> Plan;

/// Runs seeds as long as `goes_on` says so. Returns the numbers of returns, losses, jobs with a
/// period, and unused periods.
fn must_hold(draw: Draw, first: u64, goes_on: impl Fn(u64) -> bool) -> [u64; 4] {
    let mut sums = [0; 4];
    for seed in (first..).take_while(|seed| goes_on(*seed)) {
        let Judge { violation, returns, losses, periods, .. } =
            World::run(draw(seed, None, None)).judge;
        assert_eq!(violation, None, "seed {seed}; PORTALOCK_SIM_SEED prints its trace");
        let counts = [returns, losses, periods.started, periods.unused];
        sums = std::array::from_fn(|at| sums[at] + counts[at]);
    }
    sums
}

/// Runs the usual seeds, and returns their counts. `None` if the user has asked for one seed.
fn usual_seeds_hold(draw: Draw) -> Option<[u64; 4]> {
    let Some(seed) = repeated_seed() else {
        return Some(must_hold(draw, 1, |seed| seed <= share_of(SEEDS)));
    };
    must_hold(draw, seed, |its| its == seed);
    None
}

#[test]
fn reservations_keep_their_promises() {
    let Some([returns, losses, ..]) = usual_seeds_hold(Plan::draw) else { return };
    let seeds = share_of(SEEDS);
    assert!(returns > seeds && losses > seeds / 10, "{returns} returns, {losses} losses");
}

#[test]
fn periods_keep_their_promises() {
    let Some([.., jobs, unused]) = usual_seeds_hold(Plan::varied) else { return };
    let seeds = share_of(SEEDS);
    assert!(jobs > 5 * seeds && unused > 2 * seeds, "{jobs} jobs, {unused} unused periods");
}

#[test]
fn a_period_outlasts_the_loss_at_an_unanswered_release() {
    let draw: Draw = |seed, faults, slip| Plan {
        has_unanswered_releases: true,
        ..Plan::varied(seed, faults, slip)
    };
    let [_, losses, jobs, _] = must_hold(draw, 1, |seed| seed <= share_of(SEEDS / 2));
    assert!(losses > jobs / 4, "{losses} losses, {jobs} jobs");
}

#[test]
fn processes_with_both_kinds_of_connection_keep_the_promises_of_reservations_and_periods() {
    let draw: Draw = |seed, faults, slip| Plan {
        sharing: Sharing { above: 1 },
        ..Plan::varied(seed, faults, slip)
    };
    must_hold(draw, 1, |seed| seed <= share_of(SEEDS / 2));
}

/// These worlds have too few requests for an overload, so they would seldom have heirs.
fn with_heirs(seed: u64, faults: Option<&[Fault]>, slip: Option<Slip>) -> Plan {
    Plan::varied(seed, faults, slip.or(Some(Slip::Client(Mutant::InheritWithoutOverload))))
}

#[test]
fn heirs_keep_the_promises_of_reservations_and_periods() {
    must_hold(with_heirs, 1, |seed| seed <= share_of(SEEDS / 2));
}

/// Runs a seed that was chosen for a rare event. A change of the protocol can take that event out
/// of the run. So the seed also has to show `mutant`, by a violation with the text `harm`.
fn chosen_seed_holds(draw: Draw, seed: u64, faults: &[Fault], mutant: Mutant, harm: &str) {
    let violation = |slip| World::run(draw(seed, Some(faults), slip)).judge.violation;
    assert_eq!(violation(None), None, "seed {seed}");
    let is_shown = violation(Some(Slip::Client(mutant))).is_some_and(|what| what.contains(harm));
    assert!(is_shown, "seed {seed} is stale: choose one that shows {mutant:?}");
}

/// Heirs are rare unless each process has several threads on a shared connection.
fn with_many_heirs(seed: u64, faults: Option<&[Fault]>, slip: Option<Slip>) -> Plan {
    let mut plan = with_heirs(seed, faults, slip);
    for host in &mut plan.hosts {
        (host.shares, host.threads) = (true, 4);
    }
    plan
}

/// In this seed an heir takes over a membership during a new master's pause, and a try then queues
/// behind the heir.
#[test]
fn a_try_behind_an_heir_hears_of_the_pause() {
    chosen_seed_holds(
        with_many_heirs,
        164,
        &[Fault::Restart],
        Mutant::HeirForgetsPause,
        "is refused",
    );
}

/// In this seed a request gives up before the server has told it of a pause.
#[test]
fn no_heir_takes_over_before_a_pause_is_known() {
    let faults = [Fault::Restart, Fault::Crash];
    chosen_seed_holds(with_heirs, 2_844, &faults, Mutant::InheritBeforeVerdict, "is refused");
}

#[test]
fn a_hold_ends_at_its_time_limit_and_has_its_grace() {
    let seeds = share_of(SEEDS);
    let [returns, losses, jobs, _] = must_hold(Plan::limited, 1, |seed| seed <= seeds / 2);
    assert!(
        returns > seeds / 20 && losses > seeds && jobs > seeds,
        "{returns} returns, {losses} losses, {jobs} jobs"
    );
    are_found(Plan::limited, &[(Slip::Client(Mutant::ExpireWithoutGrace), &[])]);
}

#[test]
fn a_waiter_notices_holders_that_leave_periods_behind() {
    for seed in [124, 154] {
        chosen_seed_holds(Plan::varied, seed, &[], Mutant::LeaveWithoutEvent, "lies free");
    }
}

#[test]
fn a_holder_that_skips_a_term_keeps_the_lock_for_itself() {
    let run = |seed, slip| {
        World::run(Plan::draw(seed, Some(&[Fault::Scene(Scene::SkippedTerm)]), slip)).judge
    };
    for seed in 1..=14 {
        let Judge { violation, returns, losses, .. } = run(seed, None);
        assert_eq!((violation, returns, losses), (None, 1, 0), "seed {seed}");
        let violation = run(seed, Some(Slip::Client(Mutant::VotesFromPauseCount))).violation;
        assert!(violation.is_some_and(|what| what.contains("believes")), "seed {seed}");
    }
}

#[test]
fn a_waiter_in_the_line_pauses_for_the_longer_time_of_the_holder() {
    let faults = &[Fault::Scene(Scene::StraightToLine)][..];
    let violation = |seed, slip| World::run(Plan::draw(seed, Some(faults), slip)).judge.violation;
    for seed in 1..=10 {
        assert_eq!(violation(seed, None), None, "seed {seed}");
        let violation = violation(seed, Some(Slip::Client(Mutant::CheckTellsNoTime)));
        assert!(violation.is_some_and(|what| what.contains("believes")), "seed {seed}");
    }
}

#[test]
fn no_single_attempt_is_refused_in_a_pause() {
    let faults = &[Fault::Scene(Scene::TriesInPause)][..];
    for seed in 1..=30 {
        let violation = World::run(Plan::draw(seed, Some(faults), None)).judge.violation;
        assert_eq!(violation, None, "seed {seed}");
    }
    are_found(Plan::draw, &[(Slip::Client(Mutant::RefuseUndecided), faults)]);
}

#[test]
fn a_promoted_replica_pauses_although_the_url_calls_it_fixed() {
    let faults = &[Fault::Failover, Fault::Partition, Fault::FalselyFixed][..];
    for seed in 1..=20 {
        let violation = World::run(Plan::draw(seed, Some(faults), None)).judge.violation;
        assert_eq!(violation, None, "seed {seed}");
    }
    are_found(Plan::draw, &[(Slip::Client(Mutant::PromotionIgnored), faults)]);
}

fn soak(draw: Draw) {
    let span = Duration::from_secs(setting("PORTALOCK_SIM_SECONDS").unwrap_or(600));
    let (begun, first) = (Instant::now(), setting("PORTALOCK_SIM_FIRST").unwrap_or(SEEDS + 1));
    let [returns, losses, jobs, unused] = must_hold(draw, first, |_| begun.elapsed() < span);
    println!(
        "{returns} returns, {losses} losses, {jobs} jobs with a period, {unused} unused periods"
    );
}

#[test]
#[ignore = "long: ./dev soak sim"]
fn soak_of_reservations_finds_no_violation() {
    soak(Plan::draw);
}

#[test]
#[ignore = "long: ./dev soak sim"]
fn soak_of_periods_finds_no_violation() {
    soak(Plan::varied);
}

/// Each fault is looked for among the failures that show it. The same run must be right without it.
fn are_found(draw: Draw, slips: &[(Slip, &[Fault])]) {
    for (slip, _) in slips {
        if let Slip::Lua(right, _) = slip {
            assert!(SCRIPTS.iter().any(|(_, script)| script.contains(right)), "{right}");
        }
    }
    let is_missed = |(slip, faults): &&(Slip, &[Fault])| {
        let violation = |seed, slip| World::run(draw(seed, Some(faults), slip)).judge.violation;
        let known = RARE.iter().filter(|(rare, _)| rare == slip).map(|(_, seed)| *seed);
        let found =
            known.chain(1..500).find_map(|seed| Some((seed, violation(seed, Some(*slip))?)));
        let Some((seed, what)) = found else { return true };
        println!("{slip:?}: seed {seed}: {what}");
        assert_eq!(violation(seed, None), None, "{faults:?}, seed {seed}");
        false
    };
    let missed: Vec<_> = slips.iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn the_simulator_finds_a_fault_for_each_rule_of_periods() {
    use {Fault::*, Mutant::*, Slip::*};
    are_found(
        Plan::varied,
        &[
            (Client(UnknownIsFree), &[Loading]),
            (Client(KeepUnusedPeriod), &[Reset]),
            (Client(SendPeriodOnce), &[Reset, Blackhole]),
            (Client(PassInPeriod), &[]),
            // period.lua
            (Lua("call('hset', key, FIELD,", "tostring(FIELD,"), &[]),
            (Lua("left = math.max(span, call('pttl', key))", "left = span / 2"), &[]),
            // remove_field.lua
            (Lua("not all[i + 1]:find(holder, 1, true)", "false"), &[]),
            (Lua("if holder then", "if holder then do return 0 end"), &[Reset]),
            (Lua("redis.call('pexpire', key, left)", "redis.call('pexpire', key, 1)"), &[]),
            // reserve.lua
            (Lua("left = math.max(life, call_if_used(-2, 'pttl', own))", "left = life"), &[]),
        ],
    );
}

#[test]
fn the_simulator_finds_a_fault_for_each_rule_of_reservations() {
    use {Fault::*, Mutant::*, Slip::*};
    are_found(
        Plan::draw,
        &[
            (Client(GrantUnreserved), &[HalfClose]),
            (Client(KeepEarlyEntry), &[]),
            (Lua("'exists', own, other", "'exists', other"), &[HalfClose]),
            (Lua("'exists', own, other", "'exists', own"), &[HalfClose]),
            (Client(NoLookAtJoin), &[HalfClose]),
            (Client(NoLookAtPing), &[HalfClose]),
            (Client(LeaveAloud), &[RefuseMessage]),
            (Client(KeepEarlyToken), &[Restart]),
            (Client(AnyAnswerRenews), &[RefuseClaims, HalfClose]),
            (Client(RenewAtArrival), &[HalfClose, Partition]),
            (Client(NeverReplace), &[Blackhole]),
            (Client(IgnoreReturn), &[HalfClose, Flush]),
            (Client(KeepEntry), &[]),
        ],
    );
}

#[test]
fn the_simulator_finds_a_fault_for_each_rule_of_terms() {
    use {Fault::*, Mutant::*, Slip::*};
    are_found(
        Plan::draw,
        &[
            (Lua("and mode ~= 'size' then", "and false then"), &[Restart, Partition]),
            (Lua("wait == 0 or has_entry_of_this_term(", "true or ("), &[Failover]),
            (NoOverlap, &[Failover]),
            (NoOverlap, &[Failback]),
            (Lua("is_there and claim ~= 'renewal'", "false"), &[Failover, Partition]),
            (Lua("now - since or -1", "now - since or 1e9"), &[Replacement, Partition]),
            (Client(TermUnchecked), &[Failover, Partition]),
            (Client(UptimeIsAge), &[Replacement, Partition]),
            (Client(ElectionForgotten), &[Election, Partition]),
            (Lua("ARGV[1], true, 0)", "ARGV[1], true, 1e6)"), &[Election, Partition]),
            (Client(TermWithoutEpoch), &[Failback]),
            (Client(RestartKeepsAge), &[Restart, RestartOfSentinel, Partition]),
            (Client(OldestVoteCounts), &[Failback]),
            (Client(OneSentinelVouches), &[Failback]),
            (Client(SentinelMayBeAlone), &[Failback, RestartOfSentinel, Crash]),
            (Client(ThreeSentinelsAreAll), &[Failback, RestartOfSentinel, Crash]),
            (Client(VotesNeverAge), &[Failback]),
            (Lua("if vouched < needed and", "if false and"), &[Scene(self::Scene::SkippedTerm)]),
            (Client(OneClockForAll), &[Replacement, Partition]),
            (Client(TakeoverForgotten), &[Takeover, Partition]),
            (Client(RunIdIgnored), &[Failover, Partition]),
        ],
    );
}

#[test]
fn the_simulator_finds_a_fault_for_each_rule_of_pauses() {
    use Fault::{Failover, Partition, Restart, StaleRemoval};
    use {Mutant::*, Scene::*, Slip::*};
    are_found(
        Plan::draw,
        &[
            (OwnObjectsIgnored, &[Fault::Scene(OwnTimes)]),
            (Client(OwnTimeOnly), &[Fault::Scene(MixedTimes)]),
            (Lua("wait, announcement}", "wait, 0}"), &[Fault::Scene(MixedTimes)]),
            (Client(CheckTellsNoTime), &[Fault::Scene(StraightToLine)]),
            (Client(KeepLongSession), &[Fault::Scene(LoweredSetting)]),
            (HoldersUnasked, &[Fault::Scene(BehindGate)]),
            (Client(VisitorsCount), &[Fault::Scene(Visitor)]),
            (ServerNotFixed, &[Fault::Scene(Backup)]),
            (Lua("if now < stored and", "if false and"), &[Fault::Scene(EndedPause)]),
            (Lua("text == term .. ' returned'", "false"), &[Failover]),
            (Lua("text == term .. ' returned'", "text:find('returned')"), &[Failover]),
            (Client(ReaderEndsPause), &[Restart, Partition]),
            (Client(RemoveAtOldMaster), &[Failover, StaleRemoval]),
        ],
    );
}
