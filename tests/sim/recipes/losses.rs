//! Holds that end against the program's will. It works on for the whole grace.

use portalock::protocol::Mutant;

use super::plan::{Fault, GRACE, Kind, Plan, Role};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND};

const FOR_EVER: Moment = 600 * SECOND;
const HOLDER: usize = 0;
const RIVAL: usize = 1;

/// The holder never finishes its work, and the rival waits from half a second on.
fn scene(holder: Kind, rival: Kind) -> Plan {
    let holder = Role { kind: holder, think: FOR_EVER, ..Role::busy(HOLDER, 1, FOR_EVER) };
    let rival = Role { kind: rival, host: RIVAL, starts: 500 * MS, work: MS, ..holder.clone() };
    Plan::calm([holder, rival], 3 * SECOND)
}

fn one_lock_of_a_set_is_lost() -> Plan {
    let faults = vec![(SECOND, Fault::ResetFirstLock(HOLDER))];
    Plan { faults, shares: false, ..scene(Kind::Set(vec![1, 2, 3]), Kind::Set(vec![2])) }
}

fn time_limits() -> [Plan; 3] {
    [Kind::Set(vec![1, 2]), Kind::Semaphore { permits: 2, take: 2 }, Kind::Places(1)]
        .map(|kind| Plan { time_limit: SECOND, ..scene(kind.clone(), kind) })
}

fn run(plan: Plan) -> World {
    let mut world = World::new(plan);
    world.run_until(world.plan.end);
    world
}

/// Asserts that the holder's loss after about a second lets the rival in, when the grace is over.
fn lets_the_rival_in_after_the_grace(plan: Plan) {
    let judge = run(plan.clone()).judge;
    assert_eq!(judge.violation, None, "{plan:?}");
    assert_eq!(judge.losses, 1, "{plan:?}");
    let grant = judge.grants.iter().find(|grant| grant.thread == RIVAL).unwrap();
    assert!((SECOND + GRACE..SECOND + GRACE + 300 * MS).contains(&grant.at), "{}", grant.at);
}

#[test]
fn the_other_locks_of_a_set_stay_held_for_the_grace() {
    lets_the_rival_in_after_the_grace(one_lock_of_a_set_is_lost());
}

#[test]
fn a_composite_ends_at_its_time_limit_and_stays_held_for_the_grace() {
    for plan in time_limits() {
        lets_the_rival_in_after_the_grace(plan);
    }
}

/// The slot moves at various moments of the rival's join, and while it waits.
fn slot_moves() -> impl Iterator<Item = Plan> {
    let moments = (500..620).step_by(4).chain([1_000]);
    moments.flat_map(|at| [(at, true), (at, false)]).map(|(at, shares)| Plan {
        faults: vec![(at * MS, Fault::MoveSlot(300 * MS))],
        is_resp2: true,
        is_cluster: true,
        shares,
        ..scene(Kind::Set(vec![1]), Kind::Set(vec![1]))
    })
}

#[test]
fn with_resp2_a_waiter_outlasts_the_move_of_its_slot() {
    for plan in slot_moves() {
        let judge = run(plan.clone()).judge;
        assert_eq!(judge.violation, None, "{plan:?}");
        assert!(judge.grants.iter().any(|grant| grant.thread == RIVAL), "{plan:?}");
    }
}

#[test]
fn the_judge_finds_a_waiter_that_believes_an_overtaking_count() {
    let mutant = Some(Mutant::BelieveOvertakingCount);
    let mut violations =
        slot_moves().filter_map(|plan| run(Plan { mutant, ..plan }).judge.violation);
    assert!(violations.any(|violation| violation.contains("counts no subscriber")));
}

#[test]
fn the_judge_finds_a_missing_grace_and_a_missing_time_limit() {
    let is_found = |mutant, plan, verdict: &str| {
        let violation = run(Plan { mutant: Some(mutant), ..plan }).judge.violation;
        assert!(
            violation.as_ref().is_some_and(|what| what.starts_with(verdict)),
            "{mutant:?}: {violation:?}"
        );
    };
    is_found(Mutant::FreePartsAtLoss, one_lock_of_a_set_is_lost(), "limit");
    for plan in time_limits() {
        is_found(Mutant::ExpireWithoutGrace, plan.clone(), "limit");
        is_found(Mutant::CompositeWithoutLimit, plan, "time limit");
    }
}
