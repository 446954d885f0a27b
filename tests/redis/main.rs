//! Tests of the Rust API against a real server. They show exclusion, the order of waiters,
//! hand-overs, timeouts, losses and error messages. Each test starts its own server. Without the
//! feature `all-tests`, only those are built that take little time and need no other program.
//!
//! Variables:
//! * `PORTALOCK_SERVER`: the server program. The default is `redis-server` or `valkey-server`.
//! * `PORTALOCK_RESP2`: all locks use two connections, as for a server without RESP3.
//! * `PORTALOCK_IN_MEMORY`: locks of the memory transport instead of a server. `needs-a-server.txt`
//!   lists the tests that cannot run this way.
//! * `PORTALOCK_SEED`: repeats the random choices of a run.
//! * `PORTALOCK_STORM_SECONDS`: how long each test in `faults::storm` runs.

// The tests that are left out share these helpers.
#![cfg_attr(not(feature = "all-tests"), allow(dead_code, unused_imports))]

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod api;
#[cfg(feature = "all-tests")]
mod connections;
mod faults;
mod grants;
mod logged;
mod matched_texts;
#[cfg(feature = "all-tests")]
mod pages;
#[cfg(feature = "all-tests")]
mod recipes;
#[cfg(feature = "all-tests")]
mod reconnect;
#[cfg(feature = "all-tests")]
mod restarts;
#[cfg(feature = "all-tests")]
mod scale;
#[cfg(feature = "all-tests")]
mod servers;

use std::time::Duration;

use portalock::{Error, Lock, LockOptions, Result, Status, Wait};

use support::locks::{
    client, come_in_order, fenced_lock, lock, lone_lock, lone_locks, seldom_checked,
    seldom_checked_lock, sharing_client,
};

/// Longer than any successful step takes.
const LONG: Duration = Duration::from_secs(20);

/// The limit for a step that has to succeed at once.
fn soon() -> Duration {
    support::timing::at_most(Duration::from_secs(1))
}

/// Worker processes start here; see [`support::worker`].
#[test]
#[ignore = "other tests start it"]
fn worker_entry() {
    support::worker::serve();
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn wait(count: u64) -> Wait {
    Wait::For(ms(count))
}

/// A lock with its own client and this health check interval in milliseconds.
fn checked_lock(url: &str, name: &str, interval: u64) -> Lock {
    let mut options = LockOptions::new();
    options.health_check_interval(ms(interval)).unwrap();
    client(url).lock(name, options).unwrap()
}

/// Runs the cases in parallel. Each has its own server, and sleeps most of the time.
fn together(cases: &[fn()]) {
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(case);
        }
    });
}

fn failure<T>(result: Result<T>) -> Error {
    match result {
        Ok(_) => panic!("the call succeeded"),
        Err(error) => error,
    }
}

fn status<T>(result: Result<T>) -> Status {
    failure(result).status()
}

/// When a waiter gets past a silent member with default options: after its session timeout and its
/// grace. The manual allows 3 s more for a waiter that has never heard from that member.
const PASSED: std::ops::Range<Duration> = ms(4_500)..ms(8_500);

/// A lock with its own client, this health check interval in milliseconds, and a session timeout
/// that outlasts a busy machine.
fn patient_checked_lock(url: &str, name: &str, interval: u64) -> Lock {
    let mut options = LockOptions::new();
    options.health_check_interval(ms(interval)).unwrap().session_timeout(LONG).unwrap();
    client(url).lock(name, options).unwrap()
}
