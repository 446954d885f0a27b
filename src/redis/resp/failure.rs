//! Describes a refusal to the user, with the cure if there is one.

use super::login::Login;
use super::refusal::{Lacks, Reason, Refusal};
use super::rule;
use crate::base::error::{Cause, Error, Status};
use crate::protocol::Names;

/// Puts the lock's name into the missing rule, if the error names one.
pub(crate) fn of_lock(error: Error, names: &Names) -> Error {
    error.map_missing_rule(|rules| rule::for_lock(rules, names))
}

/// Corrects the missing rule for the one subscription of a shared connection that belongs to no
/// lock.
pub(crate) fn of_shared_channel(error: Error) -> Error {
    error.map_missing_rule(|rules| rules.replace(rule::CHANNELS, rule::SHARED_CHANNEL))
}

/// The error for a sentinel that is asked about locks.
pub(crate) fn of_sentinel(status: Status) -> Error {
    let text = "the server is a sentinel, and locks need the master; use a URL with the scheme \
                redis-sentinel";
    Error::new(status, text)
}

/// The error for a command that has to succeed. `command` is the ACL rule for the command, and
/// `names` the pattern for its keys or channels.
pub(super) fn of_command(
    refusal: &Refusal,
    command: &'static str,
    names: &'static str,
    in_cluster: bool,
) -> Error {
    let lacking =
        |rule| refusal.with_remedy(refusal.error(""), rule::in_topology(rule, in_cluster));
    match refusal.reason {
        Reason::Moved if !in_cluster => {
            refusal.error("; it is a cluster node: use redis-cluster://")
        }
        Reason::Forbidden(Lacks::Name) => lacking(names),
        _ => lacking(command),
    }
}

/// The error for a command of the login. `unsupported` says what it means if the server does not
/// know the command, and `rule` is the ACL rule for the command, if it needs one.
pub(super) fn of_login(
    refusal: &Refusal,
    login: Option<&Login>,
    unsupported: &str,
    rule: Option<&str>,
) -> Error {
    let status = refusal.reason.status();
    let lacks_password = login.is_some_and(|login| login.password.is_none());
    if lacks_password && refusal.reason == Reason::NotLoggedIn {
        // The server's own words are left out. They advise another form of `HELLO`, which no user
        // can act on.
        let text = "the server needs a password, and the URL has none";
        return Error::new(status, text).caused_by(Some(Cause::NoPassword));
    }
    let what = match refusal.reason {
        Reason::WrongPassword | Reason::NotLoggedIn => "does not accept the user or the password",
        Reason::Forbidden(Lacks::Database) => "denies this user the database",
        Reason::Forbidden(_) => "denies this user the login commands",
        Reason::ProtectedMode => "refuses connections from this host",
        Reason::NoSuchDatabase => "does not have the database",
        Reason::TooManyClients => "has no room for another client",
        _ if status == Status::Unsupported => unsupported,
        _ => "refuses the login",
    };
    let mut text = if login.is_some_and(|login| refusal.repeats(login)) {
        format!("the server {what}: the answer is not shown, because it repeats the login")
    } else {
        format!("the server {what}: {refusal}")
    };
    let password = login.and_then(|login| login.password.as_deref()).unwrap_or_default();
    if status == Status::Auth && password.trim() != password {
        text.push_str(
            " (the password begins or ends with white space, which counts as part of it)",
        );
    }
    // A user without a password is refused in the same words as an unknown user, so the missing
    // password is only a hint.
    if status == Status::Auth && lacks_password {
        text.push_str(" (the URL has a user, but no password)");
    }
    let error = Error::new(status, text).caused_by(refusal.reason.cause());
    match rule {
        Some(rule) => refusal.with_remedy(error, rule),
        None => error,
    }
}

/// The error for a script that uses `named_errors.lua`, so that its refusal names the command that
/// has failed. `what` is the script's purpose, and `keys` are the ACL patterns for its keys.
pub(crate) fn of_script(
    refusal: &Refusal,
    what: &str,
    keys: &'static str,
    in_cluster: bool,
) -> Error {
    let (text, command) = refusal.split_command();
    let error =
        |status, hint: &str| Error::new(status, format!("the server refuses {what}: {text}{hint}"));
    let lacking = |rule: &str| error(Status::Denied, "").lacking(rule);
    match (refusal.reason, command) {
        (Reason::Forbidden(lacks) | Reason::ForbiddenInScript(lacks), command) => {
            match (lacks, command) {
                (Lacks::Name, _) => lacking(rule::in_topology(keys, in_cluster)),
                (Lacks::Database, _) => {
                    error(Status::Denied, &format!("; {}", rule::OTHER_DATABASE))
                }
                (Lacks::Command, Some(command)) => lacking(&format!("+{command}")),
                (Lacks::Command, None) => lacking(rule::SCRIPT),
            }
        }
        // The slot is being moved. The next attempt asks the cluster anew.
        (Reason::KeyNotLocal, _) if in_cluster => error(Status::Disconnected, ""),
        (reason, Some(command)) if !reason.is_passing() => {
            error(Status::Unsupported, &format!(" (at {} in a script)", command.to_uppercase()))
        }
        (reason, _) => error(reason.status(), ""),
    }
}

#[test]
fn only_the_missing_rule_gets_the_name_of_the_lock() {
    let names = Names::new("jobs").unwrap();
    let words = Error::new(Status::Denied, "user (missing rule: NAME) may not");
    assert_eq!(of_lock(words.clone(), &names), words);
    assert_eq!(of_lock(words.clone().lacking(rule::CHANNELS), &names), words.lacking("&jobs*"));
}
