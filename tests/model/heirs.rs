//! The cases in which a waiter on a shared connection leaves its contender to an heir.

use portalock::protocol::Mode;

use crate::case::Case;
use crate::case::Guard::*;
use crate::cases::holds;
use crate::foreign::Version::V44;

/// A member without heirs has a connection of its own, unless the case says otherwise. So an heir
/// must not pass it.
#[test]
fn heirs_are_safe_and_served() {
    for members in [["W", "W"], ["W", "R"], ["R", "W"], ["R", "R"]] {
        let case = || Case::new(&members).heirs(&[2, 0]);
        holds(case().timeouts(1).premature(1), 1_000);
        holds(case().early_heirs().crashes(1).reaped(), 1_000);
        holds(case().two_streams(), 1_000);
        holds(Case::new(&members).heirs(&[1, 1]).crashes(1), 1_000);
    }
    holds(Case::new(&["W", "W"]).heirs(&[2, 2]).timerless(), 1_000);
    holds(Case::new(&["W", "W"]).heirs(&[1, 0]).linked().unreduced(), 1_000);
    holds(Case::new(&["W", "W", "W"]).heirs(&[0, 1, 0]).linked().timerless(), 1_000);
    holds(Case::new(&["W", "R", "W"]).heirs(&[0, 1, 0]).one_pipeline().timerless(), 1_000);
}

/// An heir that has to join as a newcomer gives up its seat, and may then find a line.
#[test]
fn heirs_in_the_line_are_safe_and_served() {
    let two = || Case::new(&["W", "W"]).on_channel(0).heirs(&[2, 0]);
    holds(two().timeouts(1), 1_000);
    holds(two().early_heirs().crashes(1).reaped(), 1_000);
    holds(two().two_streams().one_pipeline(), 1_000);
    let three = |on_channel| {
        Case::new(&["W", "W", "W"]).on_channel(on_channel).heirs(&[1, 0, 0]).one_pipeline()
    };
    holds(three(0).timerless().timeouts(1), 1_000);
    holds(three(1).timerless(), 1_000);
    holds(three(0).long_line(), 1_000);
    holds(three(0).crashes(1).reaped(), 1_000);
}

#[test]
fn heirs_are_safe_and_served_beside_a_foreign_member() {
    let case = Case::new(&["W"]).heirs(&[2]).foreign_member(V44, Mode::Exclusive, 0);
    holds(case.one_pipeline(), 1_000);
}

#[test]
fn heirs_respect_entries() {
    let case = |guards: [_; 2]| Case::new(&["W", "W"]).guarded(&guards).heirs(&[1, 0]);
    holds(case([Period, Period]).refused_looks(1), 1_000);
    holds(case([Period, Period]).two_streams(), 1_000);
    holds(case([ChecksKeys, Reservation]).crashes(1), 1_000);
    holds(case([Reservation, ChecksKeys]).timeouts(1), 1_000);
    holds(Case::new(&["R", "W"]).guarded(&[ChecksKeys, Both]).heirs(&[1, 0]).crashes(1), 1_000);
}

#[test]
fn inherited_contenders_with_equal_hashes_behave_alike() {
    holds(Case::new(&["W", "W"]).heirs(&[2, 0]).audited(), 1_000);
    holds(Case::new(&["R", "W"]).heirs(&[2, 0]).audited(), 1_000);
    holds(Case::new(&["R", "R"]).heirs(&[2, 0]).audited(), 1_000);
}
