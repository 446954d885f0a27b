//! The unused connection of an observer, as the pool keeps it and as a lock hands it over.

use std::time::Duration;

use crate::redis::server::IdleBlockingConnection;

pub(super) struct PooledBlockingConnection {
    pub(super) blocking: IdleBlockingConnection,
    /// The revision of the login that the connection has used.
    pub(super) login: u32,
    /// The uptime since which the connection is unused.
    pub(super) since: Duration,
    /// How long its latest question took, or its login if it comes from a lock. This estimates how long the next question takes.
    pub(super) took: Duration,
}
