//! The explorer must find each known fault. Each test uses the smallest case that shows the fault,
//! and the property that the fault breaks.

use portalock::protocol::Mutant;

use crate::case::Case;
use crate::explore::explore;
use crate::steps::Property;

/// The search must find the fault with and without the reduction.
fn breaks(property: Property, mutant: Mutant, case: Case) {
    breaks_reduced(property, mutant, case.clone());
    breaks_reduced(property, mutant, case.unreduced());
}

fn breaks_reduced(property: Property, mutant: Mutant, case: Case) {
    let outcome = explore(&case.mutant(mutant).only(property));
    assert_eq!(outcome.property(), Some(property), "{mutant:?} was not found");
    assert!(outcome.trace.lines().count() > 2, "the trace of the fault is too short");
}

#[test]
fn promote_unresolved_is_found() {
    breaks(Property::Exclusion, Mutant::PromoteUnresolved, Case::new(&["W", "W"]));
}

#[test]
fn forget_asker_is_found() {
    let case = || Case::new(&["WW", "W"]).overlap();
    breaks(Property::Promise, Mutant::ForgetAsker, case());
    breaks(Property::Exclusion, Mutant::ForgetAsker, case());
}

#[test]
fn ping_overwrites_pong_is_found() {
    let case = || Case::new(&["WW", "W"]).overlap();
    breaks(Property::Promise, Mutant::PingOverwritesPong, case());
    breaks(Property::Exclusion, Mutant::PingOverwritesPong, case());
}

#[test]
fn never_find_members_is_found() {
    breaks(
        Property::Progress,
        Mutant::NeverFindMembers,
        Case::new(&["W", "W"]).crashes(1).unlisted(),
    );
}

#[test]
fn keep_ghosts_is_found() {
    breaks(Property::Progress, Mutant::KeepGhosts, Case::new(&["W", "W"]).crashes(1));
}

/// One member crashes before it answers, and another one joins. So the count stays the same.
#[test]
fn ask_only_when_fewer_is_found() {
    let case = Case::new(&["W", "W", "W"]).crashes(1);
    breaks_reduced(Property::Progress, Mutant::AskOnlyWhenFewer, case);
}

/// If the node notices a crash, the count falls. If not, a waiter has to ping to find the silent
/// member.
#[test]
fn never_recheck_is_found() {
    breaks(Property::Progress, Mutant::NeverRecheck, Case::new(&["W", "W"]).crashes(1).reaped());
}

#[test]
fn take_old_count_is_found() {
    let case = Case::new(&["WW", "W"]).crashes(1).premature(1);
    breaks(Property::Heard, Mutant::TakeOldCount, case);
    let case = Case::new(&["W", "W", "W"]).premature(1);
    breaks_reduced(Property::Exclusion, Mutant::TakeOldCount, case);
}

#[test]
fn expect_members_is_found() {
    let case = || Case::new(&["WW", "W"]).overlap();
    breaks(Property::Heard, Mutant::ExpectMembers, case());
    breaks_reduced(Property::Exclusion, Mutant::ExpectMembers, case());
}

/// This fault is safe, and the next ping ends the wait. But only a timer sends that ping. Waiters
/// must not lose time because a member leaves in good order.
#[test]
fn leave_in_silence_is_found() {
    breaks(Property::Progress, Mutant::LeaveInSilence, Case::new(&["W", "W"]).timerless());
}

#[test]
fn take_old_pongs_is_found() {
    let case = || Case::new(&["W", "W"]).premature(1);
    breaks(Property::Heard, Mutant::TakeOldPongs, case());
    breaks(Property::Exclusion, Mutant::TakeOldPongs, case());
}

/// The garbage counts as the answer of a member that has not answered. The echo then removes it
/// from the roster.
#[test]
fn take_early_pongs_is_found() {
    breaks(Property::Exclusion, Mutant::TakeEarlyPongs, Case::new(&["W", "W"]).noise(1));
}

/// The roster forgets the members that answered before the second echo, but their answers still
/// count.
#[test]
fn take_second_echo_is_found() {
    breaks(Property::Exclusion, Mutant::TakeSecondEcho, Case::new(&["W", "W"]).noise(1));
}

/// With one stream this fault is harmless: a ping that is followed by a count of one came from a
/// member that has gone. With two streams the count may be older than the ping.
#[test]
fn alone_despite_ping_is_found() {
    let case = || Case::new(&["W", "W"]);
    breaks(Property::Promise, Mutant::AloneDespitePing, case().two_streams());
    breaks(Property::Exclusion, Mutant::AloneDespitePing, case().two_streams());
    let harmless = explore(&case().crashes(1).timeouts(1).mutant(Mutant::AloneDespitePing));
    assert!(harmless.violation.is_none(), "{}", harmless.trace);
}

#[test]
fn readers_barge_is_found() {
    breaks(Property::Promise, Mutant::ReadersBarge, Case::new(&["W", "R"]));
    breaks(Property::Exclusion, Mutant::ReadersBarge, Case::new(&["W", "R"]));
}

/// The last seat has become free before the waiter was in the line.
#[test]
fn go_off_unseen_is_found() {
    let case = Case::new(&["W", "W", "W"]).on_channel(1).one_pipeline().timerless();
    breaks_reduced(Property::Progress, Mutant::EnterLineUnseen, case);
}

#[test]
fn forget_to_call_is_found() {
    let case = Case::new(&["W", "W", "W"]).on_channel(0).one_pipeline().timerless();
    breaks_reduced(Property::Progress, Mutant::ForgetToCall, case);
}

/// The call to the former ticket is dropped, and no other one follows.
#[test]
fn move_unseen_is_found() {
    let case = Case::new(&["W", "W", "W"]).on_channel(0).other_counter(1).one_pipeline();
    breaks_reduced(Property::Progress, Mutant::MoveUnseen, case.timerless());
}

/// All members ahead have stopped, and their connections still stand.
#[test]
fn never_visit_is_found() {
    let case = Case::new(&["W", "W", "W"]).on_channel(0).crashes(2).reaped().one_pipeline();
    breaks_reduced(Property::Progress, Mutant::NeverCheckLiveness, case);
}

/// The first waiter in the line has stopped, and its connection still stands.
#[test]
fn never_pass_over_is_found() {
    let case = Case::new(&["W", "W", "W"]).on_channel(0).crashes(1).reaped().one_pipeline();
    breaks_reduced(Property::Progress, Mutant::NeverPassOver, case);
}

#[test]
fn the_faults_of_a_hold_are_found() {
    use crate::case::Guard::*;
    use Property::{Exclusion, Progress};
    let case = |guards: [_; 2]| Case::new(&["W", "W"]).guarded(&guards);
    breaks(Exclusion, Mutant::GrantUnreserved, case([Reservation, ChecksKeys]).crashes(1));
    breaks(Exclusion, Mutant::NoLookAtJoin, case([Period, Period]));
    breaks(Exclusion, Mutant::NoLookAtPing, case([Period, Period]));
    breaks(Exclusion, Mutant::LeaveAloud, case([Period, Period]));
    breaks(Exclusion, Mutant::LeaveAloud, case([Reservation, ChecksKeys]).timeouts(1));
    breaks(Exclusion, Mutant::UnknownIsFree, case([Period, Period]).refused_looks(1));
    breaks(Progress, Mutant::KeepEntry, case([Reservation, ChecksKeys]));
}

/// The third member waits for the earlier id, and the heir waits for the third member.
#[test]
fn heir_changes_id_is_found() {
    let case = Case::new(&["W", "W", "W"]).heirs(&[0, 1, 0]).linked().timerless();
    breaks_reduced(Property::Progress, Mutant::HeirChangesId, case);
}

/// The key check of the join finds nothing. The other member then begins its period, and leaves
/// before the heir's ping.
#[test]
fn heir_forgets_key_checks_is_found() {
    use crate::case::Guard::Period;
    let case = Case::new(&["W", "W"]).guarded(&[Period, Period]).heirs(&[1, 0]);
    breaks(Property::Exclusion, Mutant::HeirForgetsKeyChecks, case);
}

#[test]
fn scout_is_granted_is_found() {
    breaks(Property::Exclusion, Mutant::ScoutIsGranted, Case::new(&["W", "S"]));
}

#[test]
fn scout_needs_no_echo_is_found() {
    breaks(Property::Echo, Mutant::ScoutNeedsNoEcho, Case::new(&["W", "S"]).deaf_scouts());
}
