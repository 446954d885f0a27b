//! A reason to end a connection that the session itself has found, while the socket still works.

use crate::base::error::{Error, Status};
use crate::base::loss::LossReason;

#[derive(Clone)]
pub(super) struct Fault {
    pub(super) reason: LossReason,
    pub(super) error: Box<Error>,
}

impl Fault {
    /// The answers of the server contradict each other.
    pub(super) fn of_server(why: &str) -> Self {
        Self { reason: LossReason::Protocol, error: Box::new(Error::new(Status::NotRedis, why)) }
    }

    /// A hold has ended, or needs a new connection. The other locks of the connection return on another one.
    pub(super) fn of_hold(reason: LossReason, why: String) -> Self {
        Self { reason, error: Box::new(Error::new(Status::Disconnected, why)) }
    }
}
