//! Warns of replies that weaken locks without making an acquire fail. Most warnings come once in a process, because every lock
//! would repeat them.

use redis::Value;

use crate::base::error::Status;
use crate::base::first_time::warn_once;
use crate::redis::resp::{Expect, Refusal, failure, hello, rule};

/// Warns if the library goes on without the refused command, and the user should know.
pub(super) fn warn_of_refusal(expect: Expect, refusal: &Refusal, in_cluster: bool) {
    match expect {
        Expect::LoginAgain => warn_of_refused_login(refusal.reason.status()),
        Expect::Noted => warn_without_notes(refusal),
        Expect::Period(_) => warn_without_period(refusal, in_cluster),
        // An old server has no list by id, and the full list takes its place.
        Expect::ClientsById if refusal.is_generic() => {}
        Expect::Clients | Expect::ClientsById => warn_without_reaping("CLIENT LIST", refusal),
        Expect::Killed => warn_without_reaping("CLIENT KILL", refusal),
        _ => {}
    }
}

pub(super) fn warn_if_untested(hello: &Value) {
    if let Some(name) = hello::untested_name(hello) {
        warn_once!(target: "portalock::setup", server = name.as_str(); "locks are untested on this kind of server");
    }
}

/// Warns that the server has refused changed credentials. The server's words are left out, because they may repeat the password.
pub(super) fn warn_of_refused_login(status: Status) {
    log::warn!(target: "portalock::setup", status:?; "the server refuses the new credentials; an open connection keeps its login");
}

fn warn_without_reaping(command: &str, refusal: &Refusal) {
    warn_once!(
        command, answer = refusal.to_string().as_str();
        "the server refuses a command, so silent clients cannot be disconnected"
    );
}

fn warn_without_notes(refusal: &Refusal) {
    warn_once!(
        target: "portalock::setup", answer = refusal.to_string().as_str();
        "short acquires cannot get past a dead host without the rules {} {} {} {}",
        rule::LINE_KEY, rule::SCRIPT, rule::TOKEN, rule::EXPIRE
    );
}

fn warn_without_period(refusal: &Refusal, in_cluster: bool) {
    warn_once!(
        target: "portalock::setup",
        "the period ends with this process or its connection, because {}",
        failure::of_script(refusal, "the period", rule::HOLD_KEY, in_cluster)
    );
}
