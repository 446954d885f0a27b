//! Proves exclusion under random faults. Many processes contend for one lock of a redis-server that
//! the test starts. Processes, connections, network paths and the server are stopped and killed
//! meanwhile.
//!
//! * `PORTALOCK_CHAOS_SECONDS`: how long faults are injected (default 20).
//! * `PORTALOCK_CHAOS_PROCESSES`: how many processes contend (default 12).
//! * `PORTALOCK_CHAOS_FAILOVERS`: how many failovers and restarts there are with default options,
//!   and again with `reconnect` (default 102).
//! * `PORTALOCK_CHAOS_SLOW_FAILOVERS`: how many there are with the default settings of Sentinel
//!   and Cluster (default 12).
//! * `PORTALOCK_CHAOS_MAX_PAUSE_FAILOVERS`: how many there are with `max_pause` in the URL
//!   (default 16).
//! * `PORTALOCK_SEED`: repeats the choice of faults of an earlier run. Their effects depend on the
//!   machine.
//! * `PORTALOCK_SERVER`: another server program.
//!
//! The parts:
//!
//! * [`worker`]: the processes. Each acquires the lock, writes and releases in a loop.
//! * [`checker`]: checks that no two hold the lock at the same time without a reason.
//! * [`excuses`]: says which faults are such a reason.
//! * [`faults`]: injects the faults.
//! * [`failovers`]: replaces the master again and again. Only `./dev soak chaos` runs it.

#[path = "../support/mod.rs"]
mod support;

mod checker;
mod excuses;
mod failovers;
mod faults;
mod worker;

use std::sync::Arc;
use std::time::{Duration, Instant};

use checker::Checker;
use faults::Chaos;
use support::wait_until;

/// The entry point of the worker processes.
#[test]
#[ignore = "other tests start it"]
fn worker_entry() {
    worker::serve();
}

fn number(variable: &str, otherwise: u64) -> u64 {
    std::env::var(variable).ok().and_then(|text| text.parse().ok()).unwrap_or(otherwise)
}

#[test]
fn two_holders_overlap_only_after_an_ended_connection_or_a_long_stop() {
    let seconds = number("PORTALOCK_CHAOS_SECONDS", 20);
    let processes = number("PORTALOCK_CHAOS_PROCESSES", 12) as usize;
    let checker = Arc::new(Checker::default());
    let mut chaos = Chaos::start(&checker, processes);
    chaos.cut_off_a_holder();
    let end = Instant::now() + Duration::from_secs(seconds);
    while Instant::now() < end {
        chaos.inject_fault();
    }
    let ended = chaos.end_all_faults();
    checker.expect_more();
    let served = wait_until(Duration::from_secs(60), || checker.has_everyone_been_served());
    let report = checker.report();
    println!("{seconds} s of faults among {processes} processes; then {ended}\n{report}");
    assert!(served, "a process gets the lock no more: {report}");
    chaos.end();
    assert_eq!(report.unexcused, 0, "two holders: {report}");
    assert!(report.sections > seconds, "too few sections: {report}");
}
