//! How long connecting may take.

use std::time::Duration;

/// The time limits of a new connection. The first two count from its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectLimit {
    /// Until the server's host has accepted the connection.
    pub(crate) accepted: Duration,
    /// Until the handshake of TLS is done too.
    pub(crate) established: Duration,
    /// For the server's answer to the login, if that has less time than other commands.
    pub(crate) logged_in: Option<Duration>,
}

impl From<Duration> for ConnectLimit {
    fn from(limit: Duration) -> Self {
        Self { accepted: limit, established: limit, logged_in: None }
    }
}
