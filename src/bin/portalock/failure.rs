//! The failure of a subcommand: a message and an exit status.

use std::fmt;
use std::io;

use portalock::{Error, Status};

use crate::{default_url, exit, secret};

/// Why a subcommand has failed.
#[derive(Debug)]
pub struct Failure {
    /// The exit status: a constant of [`exit`].
    pub code: u8,
    message: String,
}

/// The result of a subcommand: its exit status, or a failure to report.
pub type Outcome = Result<u8, Failure>;

impl Failure {
    /// A failure with this message. Stars replace the passwords of URLs in it.
    pub fn new(code: u8, message: impl Into<String>) -> Self {
        Self { code, message: secret::conceal(&message.into()) }
    }

    /// A failure for a failed system call: the message, then the system's error.
    ///
    /// If the process can open no more files, the failure says only that, because it does not
    /// matter which file hit the limit.
    pub fn of_system(error: &io::Error, code: u8, words: &str) -> Self {
        let other = || Self::new(code, format!("{words}: {error}"));
        Error::too_many_files(error).map_or_else(other, Self::from)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::new(code_of(error.status()), default_url::explain(&error))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The exit status for an error of the library.
pub fn code_of(status: Status) -> u8 {
    use Status::*;
    match status {
        Ok => exit::OK,
        Timeout | Locked => exit::CONFLICT,
        Unclear => exit::UNCLEAR,
        Invalid | Unsupported => exit::USAGE,
        Fence => exit::DATA,
        Refused | Unreachable | Unresponsive | NotRedis | Server | Disconnected | Tls
        | TooManyFiles => exit::UNAVAILABLE,
        Lost => exit::LOST,
        Auth | Denied => exit::NO_PERMISSION,
        Active | NotHeld | Cancelled | Forked | Internal => exit::SOFTWARE,
    }
}
