//! The reasons why a connection ends.

use std::io;

use super::echo::GARBLING_SETTING;
use super::server::Server;
use crate::base::descriptors;
use crate::base::error::{Cause, Error, Status};
use crate::redis::transport;

/// The reason why a connection cannot be used any more.
#[derive(Debug)]
pub(crate) enum ConnectionError {
    /// The connection could not be established.
    Connect(io::Error),
    /// The connection ended.
    Closed(Option<io::Error>),
    /// The server sent something that is not RESP, or not an answer to the command. `true` if it
    /// has sent no valid reply before.
    Garbage(bool),
    /// One reply or message needs more than this much memory.
    ReplyTooLarge { megabytes: u64 },
    /// The server garbled a message that the connection published to itself. The next connection
    /// uses RESP2.
    GarbledEcho,
    /// The server confirmed a subscription in the form of RESP2, although the connection speaks
    /// RESP3. The next connection uses RESP2.
    ConfirmedWithArray,
    /// The server has accepted `HELLO 3`, but sent its reply or a message in the form of RESP2.
    IgnoresResp3,
    /// The server refused a command that has to succeed.
    Refused(Error),
    /// The server is not the master of the lock's slot, or does not know whether it is.
    Demoted(Error),
}

impl ConnectionError {
    /// Describes the reason for the user. `logged_in` says whether the server had accepted the
    /// login.
    pub(crate) fn describe(&self, server: &Server, logged_in: bool) -> Error {
        if let Self::Connect(error) | Self::Closed(Some(error)) = self
            && let Some(why) = transport::tls_error_text(error)
        {
            return Error::new(Status::Tls, format!("cannot use {server}: {why}"));
        }
        let hint = if logged_in { String::new() } else { server.causes_of_hang_up() };
        match self {
            Self::Connect(error) if descriptors::lacking(error).is_some() => {
                descriptors::failure(error, Status::Unreachable, "no socket")
            }
            Self::Connect(error) => {
                let text = format!("cannot connect to {server}: {error}");
                Error::new(connect_status(error), text)
            }
            Self::Closed(None) => {
                let text = format!("{server} closed the connection{hint}");
                Error::new(Status::Disconnected, text)
            }
            Self::Closed(Some(error)) => {
                let text = format!("the connection to {server} ended: {error}{hint}");
                Error::new(Status::Disconnected, text)
            }
            Self::Refused(error) => describe_refusal(error, server),
            Self::Demoted(error) => error.clone(),
            Self::ConfirmedWithArray => {
                let text = format!(
                    "{server} confirms subscriptions as in RESP2; add protocol=resp2 to the URL"
                );
                Error::new(Status::Disconnected, text)
            }
            Self::IgnoresResp3 => {
                let text = format!("{server} answers as in RESP2; add protocol=resp2 to the URL");
                Error::new(Status::NotRedis, text)
            }
            Self::GarbledEcho => {
                let text = format!("{server} garbled a message; set {GARBLING_SETTING} to 0 there");
                Error::new(Status::Disconnected, text)
            }
            Self::ReplyTooLarge { megabytes } => {
                let text = format!("{server} sent a reply of more than {megabytes} MB");
                Error::new(Status::NotRedis, text)
            }
            Self::Garbage(true) => {
                Error::new(Status::NotRedis, format!("{server} is not a Redis server{hint}"))
            }
            Self::Garbage(false) => {
                let text = format!("{server} sent an answer that does not match the command");
                Error::new(Status::NotRedis, text)
            }
        }
    }
}

fn describe_refusal(error: &Error, server: &Server) -> Error {
    let mut error = error.clone();
    if error.cause() == Some(Cause::NoPassword) {
        error = Error::new(error.status(), format!("{error}{}", server.whose_password()));
    }
    if error.status() == Status::Auth && server.access.login.lacks_password_of_run() {
        let hint = "the enclosing portalock run has passed on no password: put password_file in its \
                    URL, or give it --keep-url if the password is in that URL";
        error = Error::new(Status::Auth, format!("{error}; {hint}"));
    }
    if server.was_found() { server.name_in(&error) } else { error }
}

fn connect_status(error: &io::Error) -> Status {
    use io::ErrorKind::*;
    match error.kind() {
        ConnectionRefused => Status::Refused,
        TimedOut | WouldBlock => Status::Unresponsive,
        ConnectionReset | ConnectionAborted | BrokenPipe => Status::Disconnected,
        _ => Status::Unreachable,
    }
}
