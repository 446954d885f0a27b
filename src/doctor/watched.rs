//! Asks whether sentinels watch a server. Each one subscribes to a channel at all servers that it
//! watches.

use std::time::{Duration, Instant};

use super::ask::questions;
use super::finding::Finding;
use crate::base::error::Result;
use crate::base::threads::sleep;
use crate::redis::resp::{Reply, SENTINELS_CHANNEL};
use crate::redis::server::BlockingConnection;
use crate::routing::Target;

const SUBJECT: &str = "master";
/// How long the sentinels get to subscribe. A restart or a promotion of the server closes their
/// connections for a moment.
const SUBSCRIBE_WITHIN: Duration = Duration::from_secs(2);
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Returns how many sentinels watch the server, or why the server does not tell.
pub(super) fn count(
    connection: &mut BlockingConnection,
) -> Result<std::result::Result<i64, String>> {
    let reply = questions(connection, [&["PUBSUB", "NUMSUB", SENTINELS_CHANNEL][..]])?.remove(0);
    if let Reply::Refused(refusal) = reply {
        return Ok(Err(refusal.to_string()));
    }
    Ok(match reply.pairs().pop() {
        Some((_, Reply::Number(count))) => Ok(count),
        _ => Err("the answer has no number".to_owned()),
    })
}

/// A finding if the URL names sentinels, but they do not watch the server at the master's name or
/// address. That name or address has then moved, while the sentinels and the earlier holders keep
/// their connections to the old server.
pub(super) fn of_master(
    connection: &mut BlockingConnection,
    target: &Target,
) -> Result<Option<Finding>> {
    if target.sentinels().is_none() {
        return Ok(None);
    }
    let why = "if the master's name or address has moved to another server while the old one still runs, both grant \
               the same locks";
    let server = connection.server().to_string();
    let unclear = |reason: &str, fix| {
        let found = format!("cannot tell whether the sentinels watch {server}: {reason}");
        Ok(Some(Finding::unclear(SUBJECT, found, why, fix)))
    };
    // Leave half of the time to the other checks.
    let patience = SUBSCRIBE_WITHIN.min(connection.time_left() / 2);
    let begun = Instant::now();
    loop {
        let waited = begun.elapsed();
        match count(connection)? {
            Ok(1..) => return Ok(None),
            Ok(_) if waited >= SUBSCRIBE_WITHIN => break,
            Ok(_) if waited >= patience => {
                return unclear("none has subscribed yet", "allow more time with --timeout");
            }
            Ok(_) => sleep(ASK_EVERY.min(patience - waited)),
            Err(words) => return unclear(&words, "allow +pubsub|numsub"),
        }
    }
    let found =
        format!("the sentinels name {server}, but do not watch the server that answers there");
    let fix = format!(
        "stop the old server; if there is none, let the sentinels' user subscribe to {SENTINELS_CHANNEL}"
    );
    Ok(Some(Finding::danger(SUBJECT, found, why, &fix)))
}
