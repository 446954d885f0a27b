//! Proves that portalock and the real portalocker share a lock: exclusion, turns, crashes, fencing
//! tokens and user rights. The tests run processes of portalocker 3.2.0, 4.0.0, 4.1.0, 4.4.2 and
//! 4.5.0 against a redis-server that each test starts.
//!
//! * `PORTALOCK_PEERS`: the folder in which portalocker is installed (`./dev test` does that).
//! * `PORTALOCK_SERVER`: another server program.
//! * `PORTALOCK_SOAK`: if set, the storms take a minute each.

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod cells;
mod cut_off;
mod peers;
mod storm;
mod tokens;
mod traffic;
mod turns;
mod users;
mod view;

use std::time::Duration;

/// The entry point of the worker processes; see [`support::worker`].
#[test]
#[ignore = "other tests start it"]
fn worker_entry() {
    support::worker::serve();
}

/// Longer than any working step takes: portalocker retries every quarter of a second.
const LONG: Duration = Duration::from_secs(30);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}
