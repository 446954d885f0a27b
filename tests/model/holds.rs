//! The cases in which each contender has its hold.

use crate::case::Case;
use crate::case::Guard::*;
use crate::cases::holds;

#[test]
fn no_grant_counts_while_a_holder_with_a_reservation_may_be_at_work() {
    for guards in [[Reservation, ChecksKeys], [ChecksKeys, Reservation], [Reservation, Reservation]]
    {
        let case = |members: [&str; 2]| Case::new(&members).guarded(&guards);
        holds(case(["W", "W"]).crashes(1).timeouts(1).premature(1), 5_000);
        holds(case(["W", "R"]).crashes(1).timeouts(1), 5_000);
        holds(case(["W", "W"]).crashes(1).reaped(), 500);
        holds(case(["W", "W"]).crashes(1).two_streams(), 500);
    }
    holds(
        Case::new(&["WW", "W"]).guarded(&[Reservation, ChecksKeys]).timeouts(1).one_pipeline(),
        5_000,
    );
}

#[test]
fn no_grant_counts_in_a_period() {
    for guards in [[Period, Period], [Both, Period], [Period, Both]] {
        let case = |members: [&str; 2]| Case::new(&members).guarded(&guards);
        holds(case(["W", "W"]).crashes(1).timeouts(1).refused_looks(1), 5_000);
        holds(case(["R", "W"]).crashes(1).refused_looks(1), 5_000);
        holds(case(["W", "W"]).two_streams(), 500);
    }
}

#[test]
fn three_members_respect_entries() {
    let case = |guards| Case::new(&["W", "W", "W"]).guarded(guards).one_pipeline();
    holds(case(&[Both, ChecksKeys, Reservation]).crashes(1), 100_000);
    holds(case(&[Period, Period, Period]).on_channel(0), 10_000);
}
