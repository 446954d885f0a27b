//! `portalock reap`: ends the connections of silent members.

use portalock::Client;

use crate::arguments::Reap;
use crate::exit;
use crate::failure::Outcome;
use crate::output::{print, say};
use crate::reap_all::reap_all;

/// Ends the connections of members that do not answer, and prints how many.
pub fn reap(client: &Client, arguments: &Reap) -> Outcome {
    let Some(name) = &arguments.name else { return reap_all(client, arguments) };
    let reaped = client.reap_silent(name, arguments.timeout)?;
    print(&format!("{} ended, {} alive\n", reaped.killed, reaped.alive))?;
    // A subscriber whose connection is not named like a member may belong to another program. So
    // report it, and do not disconnect it.
    let unknown_subscribers = client.silence(name, None, arguments.timeout)?.unknown;
    if unknown_subscribers.count == 0 {
        return Ok(exit::OK);
    }
    say(&unknown_subscribers.to_string());
    Ok(exit::UNCLEAR)
}
