//! How the login of a connection has ended, which the client's login queue wants to know.

use std::time::Duration;

use super::session::Session;
use crate::base::error::Status;
use crate::redis::server::Pipeline;
use crate::redis::transport::Transport;

/// What has become of a login that the queue has admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginOutcome {
    /// The server has accepted the login, or has rejected it for good.
    Answered {
        /// The time since the connection was opened.
        took: Duration,
        /// The server's id of the connection.
        client_id: Option<u64>,
    },
    /// No connection was established, so the server has had no work.
    Refused,
    /// The login has broken off, or was turned away for the moment.
    Failed,
    /// The login has reached its time limit. The server may still work on it.
    TimedOut,
    /// The request has given up and closed the connection. The server may still work on the login.
    Abandoned,
    /// The request has opened no connection.
    Unused,
}

impl<T: Transport> Session<T> {
    /// What has become of the login, which began `took` ago. `None` while it is unfinished.
    pub(crate) fn login_outcome(&self, took: Duration) -> Option<LoginOutcome> {
        let client_id = self.pipeline().and_then(Pipeline::client_id);
        let answered = LoginOutcome::Answered { took, client_id };
        let Some(error) = self.why_ended() else { return self.is_logged_in().then_some(answered) };
        Some(match error.status() {
            _ if self.was_abandoned => LoginOutcome::Abandoned,
            Status::Refused | Status::Unreachable => LoginOutcome::Refused,
            Status::Unresponsive => LoginOutcome::TimedOut,
            _ if error.is_retryable() => LoginOutcome::Failed,
            _ => answered,
        })
    }
}
