//! Describes the errors of Lua scripts.

use redis::ServerError;

use super::{refusal, rule};
use crate::base::error::{Error, Status};

/// The errors of a server that refuses only for now. Redis 6 has them in the middle of its message.
const PASSING: [&str; 9] = [
    "OOM",
    "NOREPLICAS",
    "MISCONF",
    "READONLY",
    "LOADING",
    "BUSY",
    "MASTERDOWN",
    "CLUSTERDOWN",
    "TRYAGAIN",
];

/// Whether `min-replicas-to-write` has stopped a script.
pub(crate) fn lacks_replicas(error: &ServerError) -> bool {
    refusal::shown(error).contains("NOREPLICAS")
}

/// Describes the error of a script with named errors. `what` is its purpose, and `keys` are the ACL patterns for its keys.
pub(crate) fn failure(what: &str, error: &ServerError, keys: &str, in_cluster: bool) -> Error {
    let shown = refusal::shown(error);
    let (said, command) = shown.rsplit_once(" @").unwrap_or((&shown, ""));
    let is_denied = ["NOPERM", "user executing the script", "ACL failure"];
    if !is_denied.iter().any(|words| said.contains(words)) {
        let is_passing =
            PASSING.iter().any(|code| said.contains(code)) || said.contains("cluster is down");
        let (status, place) = match command {
            // The slot is being moved. The next attempt asks the cluster anew.
            _ if in_cluster && said.contains("non local key") => {
                (Status::Disconnected, String::new())
            }
            "" => (refusal::status_of(error.code(), refusal::details(error)), String::new()),
            _ if is_passing => (Status::Server, String::new()),
            _ => (Status::Unsupported, format!(" (at {} in a script)", command.to_uppercase())),
        };
        return Error::new(status, format!("the server refuses {what}: {said}{place}"));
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
