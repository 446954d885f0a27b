//! Descriptions of the pause of a new master.

use std::time::Duration;

use portalock::Pause;
use serde_json::{Value, json};

use crate::member;
use crate::output::span;

/// The advice at the end of a message about a stored pause. That is a pause which a client has
/// extended on the server, because it knows of an earlier holder with a longer session timeout or
/// grace.
pub const REMEDY: &str = "; if the last holder has exited, portalock evict ends the pause";

/// Why and for how long a client without `reconnect` takes no lock.
pub fn reason_of_client(left: Duration) -> String {
    format!(
        "the server may have just restarted or become master, so the recovery pause gives earlier \
         holders {} to stop",
        rounded(left)
    )
}

/// Why and for how long a lock is not granted.
pub fn reason(left: Duration) -> String {
    format!(
        "the server has started or become master, and is in its recovery pause for up to {} so \
         that holders can reconnect (the pause can begin as late as the first use of reconnect, \
         and also follows FLUSHDB)",
        rounded(left)
    )
}

/// Describes a pause for `portalock holders`: whom it delays, until when, and why.
pub fn describe(pause: Pause) -> String {
    let (whom, remedy) =
        if pause.is_stored { ("", REMEDY) } else { (" for acquires with reconnect", "") };
    format!(
        "paused{whom} until {}, so that holders can reconnect to a new master{remedy}",
        end_of(pause)
    )
}

/// The end of a pause, as a date and as the time that is left.
pub fn end_of(pause: Pause) -> String {
    let (date, left) = (member::date(pause.ends_ms), rounded(pause.left));
    format!("{} (in {left})", date.as_deref().unwrap_or("its end"))
}

/// The time that is left, rounded up to seconds.
pub fn rounded(left: Duration) -> String {
    span(Duration::from_secs(left.as_secs() + u64::from(left.subsec_nanos() > 0)))
}

/// Adds the fields that describe a pause to the JSON object of a lock.
pub fn add_to(fields: &mut Value, pause: Option<Pause>) {
    fields["pause_ends_ms"] = json!(pause.map(|pause| pause.ends_ms));
    fields["pause_stored"] = json!(pause.is_some_and(|pause| pause.is_stored));
}
