//! Warns of replies that weaken locks without making an acquire fail. Most warnings come once in a
//! process, because every lock would repeat them.

use redis::Value;

use crate::base::error::Status;
use crate::base::first_time::warn_once;
use crate::redis::resp::{Refusal, Warning, failure, hello, rule};

pub(super) fn warn_of_refusal(warning: Warning, refusal: &Refusal, in_cluster: bool) {
    match warning {
        Warning::OldLogin => warn_of_refused_login(refusal.reason.status()),
        Warning::NoReaping(command) => warn_once!(
            command, answer = refusal.to_string().as_str();
            "the server refuses a command, so silent clients cannot be disconnected"
        ),
        Warning::NoNotes => warn_once!(
            target: "portalock::setup", answer = refusal.to_string().as_str();
            "short acquires cannot get past a dead host without the rules {} {} {} {}",
            rule::LINE_KEY, rule::SCRIPT, rule::TOKEN, rule::EXPIRE
        ),
        Warning::NoPeriod => warn_once!(
            target: "portalock::setup",
            "the period ends with this process or its connection, because {}",
            failure::of_script(refusal, "the period", rule::HOLD_KEY, in_cluster)
        ),
    }
}

pub(super) fn warn_if_untested(hello: &Value) {
    if let Some(name) = hello::untested_name(hello) {
        warn_once!(target: "portalock::setup", server = name.as_str(); "locks are untested on this kind of server");
    }
}

/// Warns that the server has refused changed credentials. The server's words are left out, because
/// they may repeat the password.
pub(super) fn warn_of_refused_login(status: Status) {
    log::warn!(target: "portalock::setup", status:?; "the server refuses the new credentials; an open connection keeps its login");
}
