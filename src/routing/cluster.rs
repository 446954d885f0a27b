//! Questions to one node of a cluster.

use std::time::Duration;

use super::router::{SLOTS, SlotRange};
use crate::base::error::{Error, Result, Status};
use crate::redis::resp::{Commands, Reason, Refusal, Reply};
use crate::redis::server::{BlockingConnection, NodeTimeout, Server};
use crate::redis::transport::Location;

/// How long connecting to one node, and its answers, may take.
pub(super) const NODE_WAIT: Duration = Duration::from_millis(500);

/// The default of `cluster-node-timeout` in Redis. The client assumes it if a node does not report
/// its own setting.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(15);

/// The answers of one node about the whole cluster.
pub(super) struct ClusterReport {
    pub(super) is_up: bool,
    /// Each range with the ids and locations of its replicas.
    pub(super) ranges: Vec<(SlotRange, Vec<(String, Location)>)>,
}

/// Asks a node which master serves which slots. Fails unless the node reports that the cluster is
/// up.
pub(super) fn ask_slots(node: &Server) -> Result<Vec<SlotRange>> {
    BlockingConnection::connect_and_run(node, NODE_WAIT, |mut connection| {
        let told = ask_report(&mut connection)?;
        if !told.is_up {
            let text = format!("{node} reports that the cluster is down, or a part of it");
            return Err(Error::new(Status::Unreachable, text));
        }
        Ok(told.ranges.into_iter().map(|(range, _)| range).collect())
    })
}

pub(super) fn ask_node_timeout(node: &Server) -> Result<Duration> {
    let reply = BlockingConnection::connect_and_run(node, NODE_WAIT, |mut connection| {
        let mut commands = Commands::default();
        commands.question(&NodeTimeout::QUESTION);
        connection.send(commands);
        connection.answer()
    })?;
    Ok(NodeTimeout::in_answer(reply).unwrap_or_else(|| {
        log::warn!(
            target: "portalock::setup",
            "the node does not report its cluster-node-timeout (+config|get): reconnect is safe only up to 15 s"
        );
        NODE_TIMEOUT
    }))
}

/// Asks a node for its state and its view of the slots.
pub(super) fn ask_report(connection: &mut BlockingConnection) -> Result<ClusterReport> {
    let server = connection.server();
    let mut commands = Commands::default();
    commands.question(&["CLUSTER", "INFO"]);
    commands.question(&["CLUSTER", "SLOTS"]);
    connection.send(commands);
    let info = connection.answer()?;
    let slots = connection.answer()?;
    let is_up = match &info {
        Reply::Text(text) => text.contains("cluster_state:ok"),
        Reply::Refused(refusal) => return Err(refused(server, refusal)),
        _ => return Err(nonsense(server)),
    };
    let ranges = match &slots {
        Reply::Items(ranges) => ranges.iter().map(|range| read_range(range, server)).collect(),
        Reply::Refused(refusal) => return Err(refused(server, refusal)),
        _ => None,
    };
    let ranges = ranges.ok_or_else(|| nonsense(server))?;
    Ok(ClusterReport { is_up, ranges })
}

/// Reads `[first, last, [host, port, id, …], replicas…]`. A node that does not know its own host
/// leaves it out, and the host of `asked` is used instead.
fn read_range(range: &Reply, asked: &Server) -> Option<(SlotRange, Vec<(String, Location)>)> {
    let Reply::Items(parts) = range else { return None };
    let [Reply::Number(first), Reply::Number(last), master, replicas @ ..] = parts.as_slice()
    else {
        return None;
    };
    let slot = |number: i64| u16::try_from(number).ok().filter(|slot| *slot < SLOTS);
    let (id, master) = read_server(master, asked)?;
    let range = SlotRange { first: slot(*first)?, last: slot(*last)?, master, id };
    let replicas = replicas.iter().filter_map(|replica| read_server(replica, asked));
    (range.first <= range.last).then(|| (range, replicas.collect()))
}

fn read_server(node: &Reply, asked: &Server) -> Option<(String, Location)> {
    let Reply::Items(node) = node else { return None };
    let [host, Reply::Number(port), Reply::Text(id), ..] = node.as_slice() else { return None };
    let host = match host {
        Reply::Text(host) if is_host(host) => host.clone(),
        _ => asked.location.host()?.to_owned(),
    };
    Some((id.clone(), Location::Tcp(host, u16::try_from(*port).ok()?)))
}

/// Whether a node names a host. Nodes that do not know one send an empty text or `?`.
pub(super) fn is_host(host: &str) -> bool {
    !host.is_empty() && host != "?"
}

fn refused(server: &Server, refusal: &Refusal) -> Error {
    match refusal.reason {
        Reason::Forbidden(_) => {
            let rules = "(missing rules: +cluster|slots +cluster|info)";
            Error::new(Status::Denied, format!("{server} says: {refusal} {rules}"))
        }
        Reason::NoCluster => {
            let text = format!("{server} is not a cluster node: {refusal}");
            Error::new(Status::Unsupported, text)
        }
        reason => Error::new(reason.status(), format!("{server} says: {refusal}")),
    }
}

fn nonsense(server: &Server) -> Error {
    Error::new(Status::NotRedis, format!("{server} is not a cluster node"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::server::Access;

    #[test]
    fn ranges_with_wrong_slots_are_refused() {
        let asked = Server::named(Location::Tcp("h".to_owned(), 7), Access::default());
        let text = |text: &str| Reply::Text(text.to_owned());
        let read = |first, last| {
            let master = Reply::Items(vec![text(""), Reply::Number(8), text("a1")]);
            read_range(
                &Reply::Items(vec![Reply::Number(first), Reply::Number(last), master]),
                &asked,
            )
        };
        let (range, _) = read(5, 5).unwrap();
        assert_eq!((range.id.as_str(), range.master.to_string().as_str()), ("a1", "h:8"));
        for (first, last) in [(6, 5), (0, 16_384), (-1, 5)] {
            assert!(read(first, last).is_none(), "{first} to {last}");
        }
    }
}
