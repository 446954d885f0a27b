//! Statuses, whose numbers never change, and errors with messages for people.

use std::fmt;

/// The result of a call. The numbers are part of the ABI and are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum Status {
    /// Success.
    Ok = 0,
    /// The time was up before the lock was free, or before an answer came.
    Timeout = 1,
    /// Another holder or waiter comes first, and the caller did not want to wait.
    Locked = 2,
    /// This lock object is being acquired, or is held. Locks are not reentrant.
    Active = 3,
    /// The lock is not held.
    NotHeld = 4,
    /// The lock was held, and was lost before its release.
    Lost = 5,
    /// Another thread cancelled the acquire or the query.
    Cancelled = 6,
    /// An argument is missing or out of range, or the object was closed before.
    Invalid = 7,
    /// Nothing listens at the server's address: the connection was refused.
    Refused = 8,
    /// The server's address cannot be reached: unknown host, no such socket, or no route.
    Unreachable = 9,
    /// The server does not answer in time.
    Unresponsive = 10,
    /// The server does not accept the user or the password.
    Auth = 11,
    /// The user has no permission for a command, a channel or a key.
    Denied = 12,
    /// The program that answers at the server's address is not a Redis server.
    NotRedis = 13,
    /// The server answered with an error or is a replica, or an acquire with `reconnect` timed out
    /// during the recovery pause.
    Server = 14,
    /// The connection ended.
    Disconnected = 15,
    /// A parent of this process made the object before a fork. Make a new client in this process.
    Forked = 16,
    /// The library was built without this feature, or does not know it.
    Unsupported = 17,
    /// A fault of the library. Please report it.
    Internal = 18,
    /// The lock's state is unknown, because some of its holders or waiters do not answer.
    Unclear = 19,
    /// The server cannot increment the counter that generates fencing tokens.
    Fence = 20,
    /// The TLS handshake with the server failed: because of a certificate or the version, or
    /// because the server has no TLS.
    Tls = 21,
    /// This process, or the system, can open no more files.
    TooManyFiles = 22,
}

impl Status {
    /// Whether the connection has failed, or has led to the wrong node of a cluster. Another
    /// address or a new connection may work.
    pub(crate) fn is_of_connection(self) -> bool {
        matches!(self, Self::Refused | Self::Unreachable | Self::Unresponsive | Self::Disconnected)
    }

    /// The statuses after which a call can succeed later without any change by the caller.
    pub(crate) const RETRYABLE: &[Self] = &[
        Self::Timeout,
        Self::Locked,
        Self::Active,
        Self::Lost,
        Self::Refused,
        Self::Unreachable,
        Self::Unresponsive,
        Self::Server,
        Self::Disconnected,
        Self::Unclear,
        Self::TooManyFiles,
    ];
}

/// An error: a status, a message for people, and whether a retry can help. Never contains a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    status: Status,
    message: String,
    cause: Option<Cause>,
    /// The ACL rule with which the message ends.
    missing_rule: Option<Box<str>>,
}

/// Why a server has refused a command, where the status does not tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The server has reached `maxclients`.
    TooManyClients,
    /// A script is running for too long.
    Busy,
    UnknownCommand,
    /// The user may send the command, but not with this key or channel.
    ForbiddenName,
    /// The server needs a password, and the client has none.
    NoPassword,
    /// The server is a replica. Another address of its host name may lead to the master.
    Replica,
}

/// The result of a call that can fail.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub(crate) fn invalid(why: impl fmt::Display) -> Self {
        Self::new(Status::Invalid, why.to_string())
    }

    pub(crate) fn new(status: Status, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), cause: None, missing_rule: None }
    }

    /// Names the ACL rule that would allow what the server has refused.
    pub(crate) fn lacking(mut self, rule: &str) -> Self {
        self.message += &naming_missing(rule);
        Self { missing_rule: Some(rule.into()), ..self }
    }

    /// Replaces the missing rule, if the error names one.
    pub(crate) fn map_missing_rule(mut self, map: impl FnOnce(&str) -> String) -> Self {
        let Some(rule) = self.missing_rule.take() else { return self };
        self.message.truncate(self.message.len() - naming_missing(&rule).len());
        self.lacking(&map(&rule))
    }

    pub(crate) fn caused_by(self, cause: Option<Cause>) -> Self {
        Self { cause, ..self }
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        self.cause
    }

    pub(crate) fn is_of_replica(&self) -> bool {
        self.cause == Some(Cause::Replica)
    }

    /// Whether another address or a new connection may work.
    pub(crate) fn may_pass_elsewhere(&self) -> bool {
        self.status.is_of_connection() || self.is_of_replica()
    }

    /// Returns the status.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns the message for people, in one line.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns whether the error is a temporary problem of one server, so that another sentinel or
    /// node may still answer. A lack of file descriptors is temporary too, but affects all of them.
    pub(crate) fn is_outage_of_one_server(&self) -> bool {
        self.is_retryable() && self.status != Status::TooManyFiles
    }

    /// Returns whether the same call can succeed later without any change by the caller.
    pub fn is_retryable(&self) -> bool {
        Status::RETRYABLE.contains(&self.status)
    }
}

/// The words that tell the user which ACL rule to add, with a space before them.
pub(crate) fn naming_missing(rule: &str) -> String {
    format!(" (missing rule: {rule})")
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
