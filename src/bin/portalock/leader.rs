//! `portalock leader`: shows who leads an election.

use portalock::Client;
use serde_json::json;

use crate::arguments::Leader;
use crate::failure::Outcome;
use crate::output::{print, say};
use crate::{exit, member};

/// Prints the leader: once, or at each change.
pub fn leader(client: &Client, arguments: &Leader) -> Outcome {
    let watch = client.watch_leader(&arguments.name)?;
    loop {
        let leader = match watch.next(None) {
            Err(error) if arguments.watch && error.is_retryable() => {
                say(&format!("{}; portalock goes on trying", error.message()));
                continue;
            }
            leader => leader?,
        };
        let line = match arguments.json {
            true => json!({"name": arguments.name, "leader": leader.as_ref().map(member::as_json)})
                .to_string(),
            false => leader.as_ref().map_or_else(|| "nobody".to_owned(), member::who),
        };
        if !print(&format!("{line}\n"))? || !arguments.watch {
            return Ok(if leader.is_some() { exit::OK } else { exit::CONFLICT });
        }
    }
}
