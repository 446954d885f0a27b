//! Finds holders whose times outlast the pause of a URL with `max_pause`, such as a job that began
//! before the URL was changed.

use std::time::Duration;

use super::failover::times_of_holders;
use super::finding::Finding;
use super::seen::span;
use crate::api::Client;
use crate::observe::Member;
use crate::protocol::shape::Role;
use crate::protocol::{HolderId, reserved_in};
use crate::redis::server::BlockingConnection;
use crate::routing::pause_for;

const SUBJECT: &str = "max_pause";

/// A finding if one of the `members` holds the named lock with `reconnect`, and could still work
/// when a new master's pause ends.
pub(super) fn examine(
    client: &Client,
    name: &str,
    members: &[Member],
    timeout: Duration,
) -> Option<Finding> {
    client.target().max_pause()?;
    let pause = client.target().least_reservation_time();
    let plain = client.names_of(name).ok()?;
    let is_too_long = |time: &Duration| pause_for(*time) > pause;
    let mut slots = Vec::new();
    for member in members.iter().filter(|member| member.holds()) {
        let time = HolderId::parse(&member.holder.id).and_then(|id| reserved_in(id.0));
        if time.as_ref().is_some_and(is_too_long) && !slots.contains(&member.slot) {
            slots.push(member.slot);
        }
    }
    if slots.is_empty() {
        return None;
    }
    // The id of a holder that runs an earlier release does not show whether it has `reconnect`.
    // Only a reservation proves that.
    let ask = |connection: &mut BlockingConnection| {
        let mut times = Vec::new();
        for slot in &slots {
            let Ok(names) = slot.map_or(Role::Plain, Role::Slot).under(&plain) else { continue };
            let Some(more) = times_of_holders(connection, &names)? else { return Ok(None) };
            times.extend(more);
        }
        Ok(Some(times))
    };
    let why = "after a failover or a restart, another client can get the lock while this holder still works";
    let Ok(Some(times)) = client.converse(None, timeout, ask) else {
        let found = "a holder's session timeout plus grace period does not fit into the recovery \
                     pause, and the server does not report whether that holder uses reconnect";
        let fix = "allow +hgetall for the lock's keys, or more time with --timeout";
        return Some(Finding::unclear(SUBJECT, found, why, fix));
    };
    let longest = times.into_iter().filter(is_too_long).max()?;
    let found = format!(
        "a holder with reconnect has a session timeout plus grace period of {}, which does not \
         fit into the recovery pause of {}",
        span(longest),
        span(pause)
    );
    let fix = format!(
        "restart the holder with this URL; until then, give all clients its former recovery \
         pause, at least reservation_time={}",
        pause_for(longest).as_millis().div_ceil(1_000)
    );
    Some(Finding::danger(SUBJECT, found, why, &fix))
}
