//! The unused connection of an observer, as the pool keeps it and as a lock hands it over.

use std::time::Duration;

use crate::redis::server::IdleBlockingConnection;

pub(super) struct PooledBlockingConnection {
    pub(super) blocking: IdleBlockingConnection,
    /// The revision of the login that it has used.
    pub(super) login: u32,
    /// The uptime at the end of its latest question.
    pub(super) since: Duration,
    /// How long that question has taken.
    pub(super) took: Duration,
}
