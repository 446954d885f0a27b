//! The simulator must find known faults of the protocol within the seeds of an ordinary run. Only
//! the explorer finds these:
//!
//! * `NeverRecheck` and `LeaveInSilence`: here counts and further pings make up for them.
//! * `AloneDespitePing` needs a join in several steps.
//! * `TakeSecondEcho` needs a ping that is published twice.
//! * `NeverPassOver` needs a waiter that has stopped in the line.
//! * `TakeOldCount` and `TakeEarlyPongs` show in one seed of some thousands.
//!
//! `NeverLook` needs all members with a seat to crash together, so `dead_waiters.rs` has a scene
//! for it. `ScanOnlyInTurn` needs an overload, which `arrivals.rs` has. The effect of `PutOffScan`
//! is smaller than the differences between seeds, so it has a unit test.

use portalock::protocol::Mutant;

use crate::runs::run;
use crate::scenarios::PERIOD;

/// The most seeds that are tried.
const TRIES: u64 = 2_000;

/// Few seeds show some of the faults. So the search begins with a seed that has shown the fault,
/// and goes through others of its scenario if the protocol has changed since.
fn is_caught(mutant: Mutant, first: u64) {
    let mut seeds = (0..TRIES).map(|n| first + n * PERIOD);
    let caught = seeds.find_map(|seed| Some((seed, run(seed, Some(mutant)).violation?)));
    let (seed, what) = caught.unwrap_or_else(|| panic!("{mutant:?} is not found"));
    println!("{mutant:?}: seed {seed}: {what}");
}

#[test]
fn the_simulator_finds_known_faults() {
    use Mutant::*;
    for (mutant, first) in [
        (PromoteUnresolved, 11),
        (ForgetAsker, 11),
        (PingOverwritesPong, 11),
        (KeepGhosts, 11),
        (AskOnlyWhenFewer, 92),
        (ExpectMembers, 5_198),
        (TakeOldPongs, 131),
        (ReadersBarge, 11),
        (NeverCheckLiveness, 1_852),
        (NoDeadline, 7),
        (ConfirmAtArrival, 1_064),
        (ConfirmDespitePing, 2_704),
        (KeepReapableConnection, 28_382),
        (CloseAtLoss, 227),
        (NoReprieve, 6),
        (IgnoreAnnouncement, 7),
        (IgnoreDrift, 644),
        (ReapAbsent, 2_229),
        (NeverNote, 8),
        (KeepNote, 125),
    ] {
        is_caught(mutant, first);
    }
}
