//! Judges the URL parameter `fixed_server=yes`: that only one process answers at the address, and
//! never as a replica.

use super::ask::{info_fields, questions};
use super::finding::Finding;
use super::seen::number;
use crate::base::error::Result;
use crate::redis::resp::Reply;
use crate::redis::server::{BlockingConnection, has_replicas, was_replica};
use crate::routing::Target;

const NAME: &str = "fixed_server";

/// A finding of danger if the URL has `fixed_server=yes`, but the master at that address can
/// change. `sentinels` is how many watch the server.
pub(super) fn objection(
    connection: &mut BlockingConnection,
    target: &Target,
    sentinels: i64,
) -> Result<Option<Finding>> {
    if !target.is_fixed() {
        return Ok(None);
    }
    Ok(evidence(connection, sentinels)?.map(|evidence| {
        Finding::danger(
            NAME,
            format!("the URL has fixed_server=yes, but {evidence}"),
            "after a failover the new master can skip its recovery pause, and grant locks with \
             reconnect whose holders still run",
            "remove fixed_server=yes from the URL of all clients",
        )
    }))
}

/// Suggests `fixed_server=yes` if the URL lacks it, and nothing shows that the master can change.
pub(super) fn offer(
    connection: &mut BlockingConnection,
    target: &Target,
    sentinels: i64,
) -> Result<Option<Finding>> {
    let found = "the server has no replicas and no sentinels; if only this one ever answers at \
                 this address, add fixed_server=yes to the URL: then its uptime counts towards \
                 the recovery pause";
    let fits = target.may_be_fixed() && evidence(connection, sentinels)?.is_none();
    Ok(fits.then(|| Finding::fine(NAME, found)))
}

/// Returns a sign that another server can become the master at this address, if there is one.
fn evidence(connection: &mut BlockingConnection, sentinels: i64) -> Result<Option<&'static str>> {
    let answers = questions(connection, [&["INFO", "all"][..]])?;
    let text = String::from_iter(answers.into_iter().filter_map(Reply::text));
    let info = info_fields(&text);
    let has = |name| number(&info, name).is_some_and(|count| count > 0);
    let signs = [
        (sentinels > 0, "sentinels watch the server"),
        (has("cluster_enabled"), "the server is a cluster node"),
        (info.get("role").is_some_and(|role| role != "master"), "the server is a replica"),
        (has_replicas(&text), "the server has replicas"),
        (was_replica(&text), "the server seems to be a promoted replica"),
    ];
    Ok(signs.into_iter().find_map(|(is_so, what)| is_so.then_some(what)))
}
