//! Proves that locks follow a master that Redis Sentinel names, through failovers and partitions.
//! The tests start three sentinels, a master and a replica on loopback.
//!
//! `PORTALOCK_SERVER` names another server program.

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod advice;
mod c;
mod cut_off;
mod exclusion;
mod failover;
mod finding;
mod max_pause;
mod period;
mod plain_front;
mod recipes;
mod reconnect;
mod terms;
#[cfg(feature = "tls")]
mod tls;

use std::time::Duration;

use support::locks::{client, lock, lone_lock, wait, watch};

/// Longer than a failover takes on a busy machine.
const LONG: Duration = Duration::from_secs(40);

/// The entry point of the worker processes; see [`support::worker`].
#[test]
#[ignore = "other tests start it"]
fn worker_entry() {
    support::worker::serve();
}
