//! The cases that every test run explores.

use crate::case::Case;
use crate::effort::{is_brief, share_of};
use crate::explore::{Bounds, explore, explore_within};
use crate::steps::Property;
use portalock::protocol::Mode;

/// Returns the limit of a case in an ordinary test run. It leaves out most states of the largest
/// cases.
pub fn most() -> Bounds {
    Bounds { width: share_of(12_000) as usize, ..Bounds::NONE }
}

/// Explores the case. It must have no fault, and at least `states` states. With readers there are
/// fewer states, because readers exchange few messages. With `PORTALOCK_SOAK` the search has no
/// limit. `./dev soak explorer` sets it.
pub fn holds(case: Case, states: usize) {
    let has_readers = case.plans.iter().any(|plan| plan.wants == Mode::Shared);
    let states = if has_readers { states / 1_000 } else { states };
    let soak = std::env::var_os("PORTALOCK_SOAK").is_some();
    // So many states are left of a case that the limit cuts short.
    let left = if is_brief() { 20_000 } else { 500_000 };
    let (bounds, states) = if soak { (Bounds::NONE, states) } else { (most(), states.min(left)) };
    let outcome = explore_within(&case, bounds);
    assert!(outcome.violation.is_none(), "{}", outcome.trace);
    assert!(outcome.complete || !soak);
    assert!(outcome.states >= states, "{}: only {} states", case.name, outcome.states);
}

/// The letters are in the order of the ids. The members join in any order. A single reader blocks
/// all writers, and they block it. So it has the same states as a third writer, whatever its id.
const THREE: [[&str; 3]; 6] = [
    ["W", "W", "W"],
    ["W", "W", "R"],
    ["W", "R", "R"],
    ["R", "W", "R"],
    ["R", "R", "W"],
    ["R", "R", "R"],
];

#[test]
fn two_members_are_safe_and_served_in_two_rounds() {
    for members in [["WW", "WW"], ["WR", "RW"], ["WW", "RR"]] {
        let case = || Case::new(&members).crashes(1).timeouts(1).premature(1);
        holds(case(), 100_000);
        holds(case().reversed(), 100_000);
        holds(case().ids(&[0, 3, 2, 1]), 100_000);
        holds(case().one_pipeline(), 20_000);
        holds(case().premature(2), 300_000);
    }
}

/// Like Redis, the node runs a pipeline in one step here, which divides the states by four.
/// `./dev soak` does the same with each command as its own step.
#[test]
fn two_members_are_safe_and_served_in_three_rounds() {
    for members in [["WWW", "WWW"], ["WRW", "RWR"]] {
        holds(Case::new(&members).crashes(1).timeouts(2).premature(1).one_pipeline(), 700_000);
    }
}

#[test]
fn a_round_may_join_while_the_one_before_it_leaves() {
    holds(Case::new(&["WW", "WW"]).overlap(), 70_000);
    holds(Case::new(&["WW", "W"]).overlap().crashes(1).timeouts(1), 100_000);
    holds(Case::new(&["WR", "W"]).overlap().crashes(1).premature(1), 100_000);
    holds(Case::new(&["WW", "W"]).overlap().reversed().timeouts(1).premature(1), 300_000);
}

/// Here the node runs each command of a pipeline as its own step. `./dev soak` does the same with
/// the other mixes.
#[test]
fn three_members_survive_a_crash_and_a_timeout() {
    holds(Case::new(&["W", "R", "R"]).crashes(1).premature(1), 1_500_000);
    holds(Case::new(&["R", "R", "W"]).timeouts(1).premature(1), 1_500_000);
    holds(Case::new(&["W", "W", "W"]).crashes(1).timeouts(1), 1_000_000);
}

#[test]
fn three_members_survive_a_crash_a_timeout_and_an_early_timer() {
    for members in THREE {
        holds(Case::new(&members).crashes(1).timeouts(1).premature(1).one_pipeline(), 300_000);
    }
}

/// As in the test of three rounds, the node runs a pipeline in one step.
#[test]
fn three_members_are_safe_and_served_in_two_rounds() {
    holds(Case::new(&["WW", "WW", "WW"]).one_pipeline().timeouts(1), 500_000);
    holds(Case::new(&["WR", "RW", "WW"]).one_pipeline().reversed(), 500_000);
}

#[test]
fn four_members_are_safe_and_served() {
    // With a crash, four members have up to forty million states. `./dev soak` explores them.
    holds(Case::new(&["W", "W", "W", "W"]).one_pipeline(), 300_000);
    holds(Case::new(&["W", "R", "R", "W"]).one_pipeline(), 20_000);
}

/// Without failures a hand-over needs only the `left` event.
#[test]
fn without_failures_no_timer_is_needed() {
    for members in THREE {
        holds(Case::new(&members).timeouts(2).timerless(), 200_000);
    }
    holds(Case::new(&["WW", "WR"]).timeouts(1).timerless(), 5_000);
    holds(Case::new(&["WW", "W"]).overlap().timeouts(1).timerless(), 30_000);
}

/// Pattern subscribers receive pings and never answer. So the members need an exact count.
#[test]
fn pattern_subscribers_do_not_block_the_lock() {
    holds(Case::new(&["W", "W", "W"]).patterns(1), 200_000);
    holds(Case::new(&["W", "W", "R"]).patterns(1).reply_first(), 200_000);
    holds(Case::new(&["WW", "WW"]).patterns(2).crashes(1).timeouts(1).premature(1), 200_000);
}

/// If the node refuses exact counts, a waiter cannot tell a pattern subscriber from a silent
/// member. So it goes on waiting. This is safe. `docs/internals/safety.md` lists it as a known
/// limitation.
#[test]
fn a_pattern_subscriber_is_safe_without_exact_counts() {
    let case = || Case::new(&["W", "W", "W"]).refuses_exact();
    holds(case().patterns(1).safety_only(), 600_000);
    holds(case().timeouts(1).one_pipeline(), 10_000);
    let stuck = explore(&Case::new(&["W", "W"]).refuses_exact().patterns(1));
    assert_eq!(
        stuck.property(),
        Some(Property::Progress),
        "the limitation is gone: update section 7 of docs/internals/safety.md"
    );
}

/// The node notices no crash. So the waiters have to find the silent members.
#[test]
fn waiters_reap_members_that_only_the_list_cache_has() {
    holds(Case::new(&["W", "W"]).crashes(1).unlisted(), 700);
    holds(Case::new(&["W", "R"]).linked().crashes(1).premature(1).unlisted(), 700);
    holds(Case::new(&["W", "W", "W"]).crashes(1).one_pipeline().unlisted(), 10_000);
}

#[test]
fn waiters_reap_members_whose_crash_is_not_noticed() {
    holds(Case::new(&["W", "W"]).crashes(1).reaped(), 700);
    holds(Case::new(&["W", "R", "W"]).crashes(1).reaped(), 140_000);
    holds(Case::new(&["WW", "WW"]).crashes(1).timeouts(1).premature(1).reaped(), 80_000);
}

/// The name of a shared connection does not say who its members are. Here all members use one
/// common channel, and the rounds of a member follow each other on its connection.
#[test]
fn members_on_shared_connections_are_safe_and_served() {
    holds(Case::new(&["W", "W"]).linked().crashes(1).reaped(), 700);
    holds(Case::new(&["W", "R", "W"]).linked().crashes(1).reaped(), 140_000);
    holds(Case::new(&["WW", "WW"]).linked().crashes(1).timeouts(1).premature(1).reaped(), 80_000);
    holds(Case::new(&["WW", "W"]).linked().overlap().crashes(1).reaped(), 10_000);
    holds(Case::new(&["WR", "W"]).linked().overlap().crashes(1).timeouts(1), 100_000);
    holds(Case::new(&["WW", "WW"]).linked().overlap(), 70_000);
}

/// A client that may publish can send any message at any moment, and can repeat the messages of
/// others.
#[test]
fn garbage_and_repeated_pings_do_no_harm() {
    for members in [["W", "W"], ["W", "R"], ["R", "W"]] {
        holds(Case::new(&members).crashes(1).timeouts(1).noise(1), 50_000);
        holds(Case::new(&members).premature(1).noise(2), 50_000);
        holds(Case::new(&members).noise(3), 50_000);
    }
    holds(Case::new(&["WW", "W"]).overlap().noise(1), 50_000);
    holds(Case::new(&["W", "W"]).linked().noise(1), 4_000);
    holds(Case::new(&["W", "W"]).two_streams().noise(1), 10_000);
    holds(Case::new(&["W", "W", "W"]).one_pipeline().noise(1), 50_000);
}

/// With RESP2 replies and pushes may pass each other.
#[test]
fn replies_and_pushes_may_pass_each_other() {
    holds(Case::new(&["W", "W"]).two_streams().crashes(1).timeouts(1).premature(1), 60_000);
    holds(Case::new(&["W", "R"]).two_streams().crashes(1).timeouts(1).premature(2), 400_000);
    holds(Case::new(&["WW", "WW"]).two_streams().crashes(1), 25_000);
    holds(Case::new(&["W", "W", "W"]).two_streams(), 1_000_000);
    holds(Case::new(&["R", "W", "R"]).two_streams(), 1_000_000);
}

/// The hash of a contender leaves out the times and the ping numbers. They must not matter.
#[test]
fn contenders_with_equal_hashes_behave_alike() {
    holds(Case::new(&["W", "W"]).crashes(1).timeouts(1).premature(1).audited(), 10_000);
    holds(Case::new(&["W", "R", "R"]).patterns(1).audited(), 100_000);
    holds(Case::new(&["W", "W"]).two_streams().premature(1).refuses_exact().audited(), 1_000);
}

#[test]
fn the_reduction_does_not_change_the_result() {
    for case in [
        Case::new(&["W", "W"]).crashes(1).timeouts(1).premature(1),
        Case::new(&["W", "R"]).crashes(2).timeouts(2),
        Case::new(&["WR", "W"]).overlap(),
        Case::new(&["W", "W", "R"]),
        Case::new(&["WW", "WW"]).timeouts(1).one_pipeline(),
        Case::new(&["W", "W"]).patterns(1).premature(2),
        Case::new(&["W", "W"]).two_streams().crashes(1),
    ] {
        holds(case.clone(), 100);
        holds(case.unreduced(), 1_000);
    }
}

/// With one waiter on the lock channel the third member goes into the line, and with none the
/// second one does.
#[test]
fn members_in_the_line_are_safe_and_served() {
    holds(Case::new(&["W", "W", "W"]).on_channel(1), 1_000_000);
    for on_channel in [0, 1] {
        for members in [["W", "W", "W"], ["W", "R", "W"]] {
            let case = || Case::new(&members).on_channel(on_channel).one_pipeline();
            holds(case().reversed(), 5_000);
            holds(case().crashes(1), 40_000);
            holds(case().timeouts(1), 40_000);
            holds(case().premature(1), 40_000);
        }
    }
}

/// The node notices no crash. So the waiters in the line have to find the silent members.
#[test]
fn waiters_in_the_line_reap_silent_members() {
    for on_channel in [0, 1] {
        holds(
            Case::new(&["W", "W", "W"]).on_channel(on_channel).crashes(1).reaped().one_pipeline(),
            5_000,
        );
    }
    let case = || Case::new(&["W", "W", "W"]).on_channel(0).crashes(2).reaped().one_pipeline();
    holds(case(), 5_000);
    holds(case().hasty(), 5_000);
}

/// Members that come a second time find a line that already has tickets.
#[test]
fn members_that_come_again_find_the_line() {
    for on_channel in [0, 1] {
        holds(Case::new(&["WW", "WW"]).on_channel(on_channel).timeouts(1).one_pipeline(), 1_000);
        holds(Case::new(&["WW", "WW"]).on_channel(on_channel).crashes(1).one_pipeline(), 1_000);
    }
}

/// Without failures every waiter in the line is called.
#[test]
fn without_failures_the_line_needs_no_timer() {
    for on_channel in [0, 1] {
        let case = || Case::new(&["W", "W", "W"]).on_channel(on_channel).one_pipeline().timerless();
        holds(case(), 5_000);
        holds(case().timeouts(1), 9_000);
    }
    holds(Case::new(&["W", "W", "W"]).on_channel(1).timerless(), 20_000);
}

#[test]
fn visitors_from_the_line_are_safe_and_served() {
    let case = |members: &[&str]| Case::new(members).on_channel(0).one_pipeline().long_line();
    holds(case(&["W", "W", "W"]).premature(1), 20_000);
    holds(case(&["W", "W", "W"]).crashes(1).reaped(), 20_000);
    holds(case(&["W", "W", "W"]).premature(1).timeouts(1), 20_000);
}

/// Two of the four members go into the line.
#[test]
fn two_members_in_the_line_are_safe_and_served() {
    holds(Case::new(&["W", "W", "W", "W"]).on_channel(1).one_pipeline(), 20_000);
    holds(Case::new(&["W", "W", "W", "W"]).on_channel(2).one_pipeline(), 20_000);
}

/// Members that expect a line draw a ticket before they join the lock channel.
#[test]
fn members_that_expect_a_line_are_safe_and_served() {
    let case = |members: &[&str]| Case::new(members).expecting_line().one_pipeline();
    holds(case(&["W", "W", "W"]).timerless(), 100_000);
    holds(case(&["W", "W", "R"]).timeouts(1), 1_000_000);
    holds(case(&["WW", "WW"]).timeouts(1), 50_000);
    holds(case(&["WW", "W"]).crashes(1).timeouts(1), 10_000);
    holds(case(&["W", "W"]).crashes(1).timeouts(1).premature(1), 10_000);
    holds(case(&["W", "W"]).two_streams().crashes(1).timeouts(1), 100_000);
}

/// With RESP2 replies and calls may pass each other.
#[test]
fn replies_and_calls_may_pass_each_other() {
    holds(Case::new(&["W", "W", "W"]).on_channel(1).two_streams().one_pipeline(), 20_000);
}

/// Other members' commands may come between those of a waiter that leaves the line. Their order
/// depends on the version of RESP, and a visitor keeps its place in both.
#[test]
fn a_waiter_is_served_whatever_comes_between_the_line_and_its_seat() {
    let case = || Case::new(&["W", "W", "W"]).on_channel(0);
    holds(case().long_line().premature(1), 20_000);
    // All states of this case need more than 23 GiB, so even a soak cuts it short.
    let outcome = explore_within(&case().two_streams().timeouts(1), most());
    assert!(outcome.violation.is_none(), "{}", outcome.trace);
    assert!(outcome.states >= 20_000, "only {} states", outcome.states);
}

/// A waiter may learn at any moment that its ticket is of another counter, also while a call is on
/// its way to it.
#[test]
fn waiters_with_tickets_of_another_counter_are_safe_and_served() {
    let case = || Case::new(&["W", "W", "W"]).on_channel(0).one_pipeline();
    holds(case().other_counter(2).timerless(), 5_000);
    holds(case().other_counter(1).timeouts(1).timerless(), 5_000);
    holds(case().other_counter(1).crashes(1), 5_000);
    holds(case().other_counter(1).two_streams(), 5_000);
}

#[test]
fn a_scout_is_never_granted_and_holds_nobody_up() {
    for members in [["W", "S"], ["S", "R"]] {
        holds(Case::new(&members).crashes(1).reaped().premature(1), 100);
        holds(Case::new(&members).two_streams().crashes(1).unlisted(), 100);
        holds(Case::new(&members).deaf_scouts().premature(1), 100);
    }
    holds(Case::new(&["S", "W", "W"]).one_pipeline(), 1_000);
    holds(Case::new(&["W", "S", "R"]).one_pipeline().crashes(1).reaped(), 1_000);
}
