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

    /// The connection has to end because one of its holds has failed, or needs a new connection.
    /// Its other holders with a reservation return on a new one.
    pub(super) fn of_hold(reason: LossReason, why: String) -> Self {
        Self { reason, error: Box::new(Error::new(Status::Disconnected, why)) }
    }
}
