//! `portalock leader`: shows who leads an election.

use portalock::{Client, Member, Status};
use serde_json::json;

use crate::arguments::Leader;
use crate::default_url::explain;
use crate::failure::Outcome;
use crate::output::{print, say};
use crate::{exit, member};

/// Prints the leader: once, or at each change.
pub fn leader(client: &Client, arguments: &Leader) -> Outcome {
    let watch = client.watch_leader(&arguments.name)?;
    loop {
        let (leader, state, status) = match watch.next_member(None) {
            Ok(Some(leader)) => (Some(leader), "held", exit::OK),
            Ok(None) => (None, "nobody", exit::CONFLICT),
            Err(error) if error.status() == Status::Unclear => (None, "unclear", exit::UNCLEAR),
            Err(error) if arguments.watch && error.is_retryable() => {
                say(&format!("{}; portalock keeps trying", explain(&error)));
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let line = if arguments.json {
            let leader = leader.as_ref().map(member::as_json);
            json!({"name": arguments.name, "state": state, "leader": leader}).to_string()
        } else {
            leader.as_ref().map_or_else(|| state.to_owned(), as_text)
        };
        if !print(&format!("{line}\n"))? || !arguments.watch {
            return Ok(status);
        }
    }
}

fn as_text(leader: &Member) -> String {
    let end = leader.period.map(|period| format!("; period ends {}", member::end_of(period)));
    member::who_or_period(leader) + &end.unwrap_or_default()
}
