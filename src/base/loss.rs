//! The loss of a held lock.

use super::error::Error;

/// The reason for a loss. The numbers are part of the ABI and are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum LossReason {
    /// The connection ended: another client or an operator ended it, the server stopped, or the
    /// network failed.
    Disconnected = 1,
    /// The server ended the subscription but kept the connection.
    Unsubscribed = 2,
    /// The server sent an invalid answer, or refused the messages with which the holder answers
    /// other holders and waiters.
    Protocol = 3,
    /// The server did not confirm the lock in time, for example because no heartbeat came back
    /// within the session timeout. Either the server or the network was unresponsive, or this
    /// process has stalled.
    Unresponsive = 4,
    /// The keep-alive thread has died, so the holder cannot answer other holders and waiters.
    Internal = 5,
    /// The server is no longer the master: it has become a replica, the sentinels name another
    /// server or none, or the cluster has moved the lock's hash slot.
    Demoted = 6,
    /// An operator has evicted the holder, or the holder has reached its time limit
    /// (`hold_at_most`). No other client gets the lock before the grace period is over.
    Evicted = 7,
    /// The reservation of a lock with `reconnect` is gone, or another client has taken the lock.
    Unreserved = 8,
}

/// The loss of a held lock.
#[derive(Clone, Debug)]
pub struct Loss {
    /// The reason.
    pub reason: LossReason,
    /// The message for people, in one line.
    pub message: String,
}

impl Loss {
    pub(crate) fn of(reason: LossReason, error: &Error) -> Self {
        Self { reason, message: error.message().to_owned() }
    }
}
