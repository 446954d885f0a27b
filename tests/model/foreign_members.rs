//! Cases with portalock members and one member of portalocker.

use portalock::protocol::Mode;

use crate::case::Case;
use crate::cases::{holds, most};
use crate::explore::{Bounds, explore_within};
use crate::foreign::Version::{V41, V44};

const MODES: [Mode; 2] = [Mode::Exclusive, Mode::Shared];

/// Explores a part of a case that has up to 120 million states. `./dev soak` explores more of it,
/// up to its limits.
fn has_no_fault_in_part(case: Case) {
    // These cases are a thousand steps deep.
    let outcome = explore_within(&case, Bounds { width: most().width / 4, ..most() });
    assert!(outcome.violation.is_none(), "{}", outcome.trace);
    assert!(!outcome.complete, "{}: explore the whole case", case.name);
}

/// There are never two holders, and every acquire can end.
#[test]
fn beside_portalocker_4_4_all_members_are_served() {
    let case = |ours, wants, rank| Case::new(ours).one_pipeline().foreign_member(V44, wants, rank);
    has_no_fault_in_part(case(&["W", "W"], Mode::Exclusive, 0));
    holds(case(&["W", "W"], Mode::Shared, 1), 800_000);
    holds(case(&["R", "R"], Mode::Shared, 1), 100_000);
}

/// The acquires look for a turn of the foreign member before they join.
#[test]
fn members_that_expect_a_turn_are_safe_and_served() {
    let case =
        |ours, wants| Case::new(ours).one_pipeline().expecting_turn().foreign_member(V44, wants, 1);
    // `./dev soak` explores two members.
    for ours in [&["W"], &["R"]] {
        holds(case(ours, Mode::Exclusive).crashes(1).timeouts(1).premature(1), 10_000);
        holds(case(ours, Mode::Shared).crashes(1).timeouts(1), 1_000);
    }
    holds(Case::new(&["W", "R"]).expecting_turn().crashes(1).timeouts(1), 100_000);
}

/// While others come and go, portalocker 4.1 may never win its election. But there must never be
/// two holders. Its id does not matter, because the other members always wait for a member that
/// does not send `elected`.
#[test]
fn beside_portalocker_4_1_the_lock_is_safe() {
    let case =
        |ours, wants| Case::new(ours).one_pipeline().foreign_member(V41, wants, 1).safety_only();
    has_no_fault_in_part(case(&["W", "W"], Mode::Exclusive));
    has_no_fault_in_part(case(&["W", "R"], Mode::Exclusive));
    holds(case(&["W", "W"], Mode::Shared), 100_000);
    holds(case(&["R", "R"], Mode::Exclusive), 500_000);
}

/// With failures, and with each command of a pipeline as its own step.
#[test]
fn one_member_beside_portalocker_survives_failures() {
    for version in [V41, V44] {
        for wants in MODES {
            for rank in 0..=1 {
                for ours in ["W", "R"] {
                    let case = || Case::new(&[ours]).foreign_member(version, wants, rank);
                    holds(case().crashes(1).timeouts(1).premature(1), 25_000);
                    holds(case().premature(2).safety_only(), 30_000);
                }
            }
        }
    }
}

#[cfg(feature = "mutants")]
mod mutants {
    use portalock::protocol::Mutant;

    use super::*;
    use crate::explore::explore;
    use crate::steps::Property;

    fn breaks(mutant: Mutant, case: Case) {
        let outcome = explore(&case.mutant(mutant).only(Property::Exclusion));
        assert_eq!(outcome.property(), Some(Property::Exclusion), "{mutant:?} was not found");
    }

    /// The foreign member compares the number of answers with the number of members. A portalock
    /// member may join, answer and leave before the holder has answered.
    #[test]
    fn the_explorer_finds_pending_to_foreign() {
        let case = |version| Case::new(&["W", "W"]).foreign_member(version, Mode::Exclusive, 0);
        breaks(Mutant::PendingToForeign, case(V41));
    }
}
