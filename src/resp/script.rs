//! Scripts whose errors name the command that has failed. Redis 7.0 does not, so a user could not tell which ACL rule is
//! missing.

use redis::ServerError;

use super::{refusal, rule};
use crate::base::error::{Error, Status};

/// Makes a script of the body of a function, which sends its commands with `call`.
macro_rules! script {
    ($body:literal) => {
        concat!(
            "local function call(name, ...) local reply = redis.pcall(name, ...) \
             if type(reply) == 'table' and reply.err then error(reply.err .. ' @' .. name, 0) end \
             return reply end local is_done, result = pcall(function()",
            $body,
            " end) return is_done and result or {err = result}"
        )
    };
}
pub(super) use script;

/// Describes the error of such a script. `what` is its purpose, and `keys` are the ACL patterns for its keys.
pub(super) fn failure(what: &str, error: &ServerError, keys: &str) -> Error {
    let shown = refusal::shown(error);
    let (said, command) = shown.rsplit_once(" @").unwrap_or((&shown, ""));
    let is_denied = ["NOPERM", "user executing the script", "ACL failure"];
    if !is_denied.iter().any(|words| said.contains(words)) {
        let status = match said.contains("non local key") {
            // The slot of the master's key has moved. The next attempt asks the cluster anew.
            true => Status::Disconnected,
            false => refusal::status_of(error.code(), refusal::details(error)),
        };
        return Error::new(status, format!("the server refuses {what}: {said}"));
    }
    let missing = match command {
        _ if rule::is_about_names(said) => keys.to_owned(),

        "" => rule::SCRIPT.to_owned(),
        command => format!("+{command}"),
    };
    Error::new(
        Status::Denied,
        format!("the server refuses {what}: {said} (missing rule: {missing})"),
    )
}
