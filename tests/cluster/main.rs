//! Proves that locks work in a Redis Cluster, also while slots move and masters fail. The tests
//! start six redis-servers on loopback: three masters with a replica each.
//!
//! `PORTALOCK_SERVER` names another server program.

#[path = "../support/mod.rs"]
#[macro_use]
mod support;

mod basics;
mod c;
mod change;
mod cut_off;
mod doctor;
mod exclusion;
mod fleets;
mod partition;
mod period;
mod plain_url;
mod pool;
mod recipes;
mod reconnect;
mod refusals;
mod resp2;
mod shared;
mod terms;
#[cfg(feature = "tls")]
mod tls;

use std::time::Duration;

use support::locks::{client, fenced_lock, lock, lone_lock, wait, watch};

/// Longer than a change takes on a busy machine.
const LONG: Duration = Duration::from_secs(40);

/// The entry point of the worker processes; see [`support::worker`].
#[test]
#[ignore = "other tests start it"]
fn worker_entry() {
    support::worker::serve();
}
