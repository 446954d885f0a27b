//! Holds with reservations, at servers that forget and fail over. Time goes in steps of a millisecond.
//!
//! * [`plan`]: what is simulated. [`world`]: one run, and its network.
//! * [`masters`]: the servers, with their [`sentinels`]. [`programs`]: the processes. [`judge`]: the checks.

mod judge;
mod masters;
mod plan;
mod programs;
mod sentinels;
mod world;

use std::time::{Duration, Instant};

use portalock::protocol::Mutant;

use self::plan::{Fault, Plan, Slip};
use self::world::World;
use crate::runs::setting;

const SEEDS: u64 = 200;

/// Few seeds show these faults. So the search begins with one that has.
const RARE: [(Slip, u64); 2] =
    [(Slip::Client(Mutant::RenewAtArrival), 418), (Slip::Client(Mutant::KeepEarlyEntry), 56)];

/// Runs seeds as long as `goes_on` says so. Returns the number of returns, and of losses.
fn must_hold(first: u64, goes_on: impl Fn(u64) -> bool) -> (u64, u64) {
    let (mut returns, mut losses) = (0, 0);
    for seed in (first..).take_while(|seed| goes_on(*seed)) {
        let judge = World::run(Plan::draw(seed, None, None)).judge;
        assert_eq!(judge.violation, None, "seed {seed}; PORTALOCK_SIM_SEED prints its trace");
        (returns, losses) = (returns + judge.returns, losses + judge.losses);
    }
    (returns, losses)
}

#[test]
fn reservations_keep_their_promises() {
    if let Some(seed) = setting("PORTALOCK_SIM_SEED") {
        must_hold(seed, |its| its == seed);
        return;
    }
    let (returns, losses) = must_hold(1, |seed| seed <= SEEDS);
    assert!(returns > SEEDS && losses > SEEDS / 10, "{returns} returns, {losses} losses");
}

#[test]
#[ignore = "long: ./dev soak sim"]
fn soak_of_reservations_finds_no_violation() {
    let span = Duration::from_secs(setting("PORTALOCK_SIM_SECONDS").unwrap_or(600));
    let (begun, first) = (Instant::now(), setting("PORTALOCK_SIM_FIRST").unwrap_or(SEEDS + 1));
    let (returns, losses) = must_hold(first, |_| begun.elapsed() < span);
    println!("{returns} returns, {losses} losses");
}

/// Each fault is looked for among the failures that show it. The same run must be right without it.
fn are_found(slips: &[(Slip, &[Fault])]) {
    let is_missed = |(slip, faults): &&(Slip, &[Fault])| {
        let violation =
            |seed, slip| World::run(Plan::draw(seed, Some(faults), slip)).judge.violation;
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
fn the_simulator_finds_a_fault_for_each_rule_of_reservations() {
    use {Fault::*, Mutant::*, Slip::*};
    are_found(&[
        (Client(GrantUnreserved), &[HalfClose]),
        (Client(KeepEarlyEntry), &[]),
        (Client(NoLookAtJoin), &[HalfClose]),
        (Client(NoLookAtPing), &[HalfClose]),
        (Client(LeaveAloud), &[RefuseMessage]),
        (Client(KeepEarlyToken), &[Restart]),
        (Client(AnyAnswerRenews), &[RefuseClaims, HalfClose]),
        (Client(RenewAtArrival), &[HalfClose, Partition]),
        (Client(NeverReplace), &[Blackhole]),
        (Client(IgnoreReturn), &[HalfClose, Flush]),
        (Client(KeepEntry), &[]),
    ]);
}

#[test]
fn the_simulator_finds_a_fault_for_each_rule_of_terms() {
    use {Fault::*, Mutant::*, Slip::*};
    are_found(&[
        (Lua("elseif wait > 0 then", "elseif false then"), &[Restart, Partition]),
        (Lua("wait == 0 or has_entry_of_this_term(key)", "true"), &[Failover]),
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
        (Client(VotesNeverAge), &[Failback]),
        (Client(OwnTimeOnly), &[RestartWithMixedTimes]),
        (Lua("wait, announcement}", "wait, 0}"), &[RestartWithMixedTimes]),
    ]);
}
