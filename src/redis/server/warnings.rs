//! Warns of replies that weaken locks without making an acquire fail. Most warnings come once in a
//! process, because every lock would repeat them.

use redis::Value;

use crate::base::error::Status;
use crate::base::first_time::{FirstTime, warn_once};
use crate::redis::resp::{Refusal, Warning, failure, hello, rule};

pub(super) fn warn_of_refusal(warning: Warning, refusal: &Refusal, in_cluster: bool) {
    match warning {
        Warning::OldLogin => warn_of_refused_login(refusal.reason.status()),
        Warning::NoReaping(command) => warn_once!(
            command, answer = refusal.to_string().as_str();
            "the server refuses a command, so unresponsive clients cannot be disconnected"
        ),
        Warning::NoNotes => warn_once!(
            target: "portalock::setup", answer = refusal.to_string().as_str();
            "acquires with a short timeout cannot take over from a dead host without the ACL rules {} {} {} {}",
            rule::LINE_KEY, rule::SCRIPT, rule::TOKEN, rule::EXPIRE
        ),
        Warning::NoPeriod => warn_once!(
            target: "portalock::setup",
            "the hold period ends with this process or its connection, because {}",
            failure::of_script(refusal, "the hold period", rule::HOLD_KEY, in_cluster)
        ),
    }
}

/// Warns of a kind of server on which locks are unsafe, or untested.
pub(super) fn warn_of_product(hello: &Value) {
    static GARNET: FirstTime = FirstTime::new();
    match hello::untested_name(hello).as_deref() {
        None => {}
        Some(server @ "garnet") => GARNET.call_once(|| {
            log::error!(
                target: "portalock::setup", server;
                "two clients can hold a lock at once on this kind of server; use Redis or Valkey"
            );
        }),
        Some(server) => {
            warn_once!(target: "portalock::setup", server; "locks are untested on this kind of server");
        }
    }
}

/// Warns that the server has refused changed credentials. The server's words are left out, because
/// they may repeat the password.
pub(super) fn warn_of_refused_login(status: Status) {
    log::warn!(target: "portalock::setup", status:?; "the server refuses the new credentials; an open connection keeps its login");
}
