//! Reads a server's uptime, and whether it has ever been a replica. Claims and `portalock doctor`
//! share this code, so that the doctor predicts the same pause that a claim would meet.

use std::time::Duration;

use super::fixed_server::never_followed;
use crate::redis::reservations::{AgeSource, MasterTerm};
use crate::redis::resp::field;

/// The command whose reply [`read_info`] takes.
pub(super) fn info_command(term: &MasterTerm) -> &'static [&'static str] {
    match term.source() {
        AgeSource::Node(_) => &["INFO", "server", "stats", "commandstats"],
        // Several sections are needed, but before Redis 7 `INFO` takes only one name.
        AgeSource::Uptime => &["INFO", "all"],
        _ => &["INFO", "server"],
    }
}

pub(super) fn read_info(term: &mut MasterTerm, info: &str) {
    let seconds = field(info, "uptime_in_seconds").and_then(|text| text.parse::<u32>().ok());
    let replies = term.age_replies();
    // The server subtracts two times in whole seconds, so its uptime can be almost a second too
    // high.
    replies.uptime = Duration::from_secs(seconds.unwrap_or(0).saturating_sub(1).into());
    replies.never_followed = never_followed(info);
}

/// Takes the reply to `CLUSTER INFO`, which is empty if the server has refused it.
pub(super) fn read_elections(term: &mut MasterTerm, info: &str) {
    term.age_replies().never_asked_for_votes = !info.is_empty() && !info.contains("auth-req_sent");
}
