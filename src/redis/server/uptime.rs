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

/// The least time for which the server has run, if the reply to `INFO` tells. `fraction` is how much
/// of its present second is known to have passed.
pub(super) fn least_uptime(info: &str, fraction: Duration) -> Option<Duration> {
    let seconds: u32 = field(info, "uptime_in_seconds")?.parse().ok()?;
    // The server subtracts two times in whole seconds, so it may have started as late as the end of
    // the earlier second.
    Some((Duration::from_secs(seconds.into()) + fraction).saturating_sub(Duration::from_secs(1)))
}

pub(super) fn read_info(term: &mut MasterTerm, info: &str) {
    let replies = term.age_replies();
    replies.uptime = least_uptime(info, Duration::ZERO).unwrap_or_default();
    replies.never_followed = never_followed(info);
}

/// Takes the reply to `CLUSTER INFO`, which is empty if the server has refused it.
pub(super) fn read_elections(term: &mut MasterTerm, info: &str) {
    term.age_replies().never_asked_for_votes = !info.is_empty() && !info.contains("auth-req_sent");
}
