//! How long connecting may take.

use std::time::Duration;

/// The time limits of a new connection. Both count from its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectLimit {
    /// Until the server's host has accepted the connection.
    pub(crate) accepted: Duration,
    /// Until the handshake of TLS is done too.
    pub(crate) established: Duration,
}

impl From<Duration> for ConnectLimit {
    fn from(limit: Duration) -> Self {
        Self { accepted: limit, established: limit }
    }
}
