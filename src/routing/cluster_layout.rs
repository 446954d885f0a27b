//! The layout of a whole cluster, for `portalock doctor`.

use super::cluster::{ClusterReport, NODE_WAIT, ask_report, is_host};
use super::router::{SLOTS, SlotRange};
use super::target::Target;
use crate::base::cancellation::Cancellation;
use crate::base::error::{Error, Result, Status};
use crate::redis::resp::{Commands, Reply};
use crate::redis::server::{BlockingConnection, Server};
use crate::redis::transport::Location;

/// All nodes of a cluster, as one of them sees it.
pub(crate) struct Layout {
    /// Masters with slots come first.
    pub(crate) members: Vec<Node>,
    /// The first and the last slot of each range without a master.
    pub(crate) unserved: Vec<(u16, u16)>,
    /// Whether the node that was asked reports that the cluster is up.
    pub(crate) is_up: bool,
    /// The node that was asked.
    pub(crate) asked: String,
    /// The node's error if it refuses `CLUSTER NODES`. Nodes that serve no slots may then be
    /// missing from `members`.
    pub(crate) list_refusal: Option<String>,
    ranges: Vec<SlotRange>,
}

pub(crate) struct Node {
    /// The node's location and login, for a direct connection to it.
    pub(crate) server: Server,
    pub(crate) role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Serves slots, and has this number of working replicas.
    Master(usize),
    /// Follows a master.
    Replica,
    /// Serves no slots and follows no master.
    Spare,
}

/// How another node's view of the cluster differs from the [`Layout`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ViewDifference {
    /// Whether the node reports that the cluster is up.
    pub(crate) is_up: bool,
    /// The number of cluster slots for which this node names a different master than the layout
    /// does.
    pub(crate) slots: usize,
}

impl Target {
    /// Asks for all nodes. If no node reports that the cluster is up, returns the layout of one
    /// that reports it down. Fails if no node answers.
    pub(crate) fn cluster_layout(&self, cancellation: &Cancellation) -> Result<Layout> {
        let (mut doubtful, mut failure) = (None, None);
        let nodes = self.router.lock().cluster().map(|cluster| cluster.candidates());
        for server in nodes.iter().flatten().map(|node| self.node(node)) {
            let ask = |mut connection: BlockingConnection| {
                connection.set_cancellation(cancellation);
                Ok((ask_report(&mut connection)?, list(&mut connection)?))
            };
            match BlockingConnection::connect_and_run(&server, NODE_WAIT, ask) {
                Ok((told, listed)) => {
                    let layout = self.lay_out(told, listed, &server);
                    if layout.is_up {
                        return Ok(layout);
                    }
                    doubtful = doubtful.or(Some(layout));
                }
                Err(error) if error.status() == Status::Cancelled => return Err(error),
                Err(error) => failure = Some(error),
            }
        }
        let none = || Error::new(Status::Unreachable, format!("{self} has no nodes"));
        doubtful.ok_or_else(|| failure.unwrap_or_else(none))
    }

    fn lay_out(&self, told: ClusterReport, listed: NodeList, asked: &Server) -> Layout {
        let mut known: Vec<(&str, &Location, Role)> = Vec::new();
        let mut add = |id, server, role| {
            if known.iter().all(|(other, ..)| *other != id) {
                known.push((id, server, role));
            }
        };
        for (range, replicas) in &told.ranges {
            add(&range.id, &range.master, Role::Master(replicas.len()));
        }
        for (id, server) in told.ranges.iter().flat_map(|(_, replicas)| replicas) {
            add(id, server, Role::Replica);
        }
        let (listed, list_refusal) = match listed {
            Ok(listed) => (listed, None),
            Err(words) => (Vec::new(), Some(words)),
        };
        // If `CLUSTER SLOTS` has given host names instead of IP addresses, use host names also for
        // the nodes that only `CLUSTER NODES` lists.
        let has_name = |one: &ListedNode| {
            let is_so = |(id, server, _): &(&str, &Location, Role)| {
                *id == one.id && one.name.as_deref().is_some_and(|name| server.has_host(name))
            };
            known.iter().any(is_so)
        };
        let by_name = listed.iter().any(has_name);
        let others: Vec<_> = listed
            .iter()
            .filter(|one| known.iter().all(|(id, ..)| *id != one.id))
            .filter_map(|one| Some((one.server(by_name, asked)?, one.role)))
            .collect();
        let known = known.into_iter().map(|(_, server, role)| (server.clone(), role));
        let member = |(server, role)| Node { server: self.node(&server), role };
        let ranges: Vec<_> = told.ranges.iter().map(|(range, _)| range.clone()).collect();
        Layout {
            members: known.chain(others).map(member).collect(),
            unserved: gaps(ranges.iter().map(|range| (range.first, range.last)).collect()),
            is_up: told.is_up,
            asked: asked.to_string(),
            list_refusal,
            ranges,
        }
    }
}

impl Layout {
    /// Asks another node for its view. `None` if that view equals this layout, or if the node
    /// refuses to tell.
    pub(crate) fn compare_view(
        &self,
        connection: &mut BlockingConnection,
    ) -> Result<Option<ViewDifference>> {
        let told = match ask_report(connection) {
            Ok(told) => told,
            Err(error) if matches!(error.status(), Status::Denied | Status::Unsupported) => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let ranges: Vec<_> = told.ranges.into_iter().map(|(range, _)| range).collect();
        let (own, others) = (owners(&self.ranges), owners(&ranges));
        let slots = own.iter().zip(&others).filter(|(own, other)| own != other).count();
        let difference = ViewDifference { is_up: told.is_up, slots };
        Ok((difference != ViewDifference { is_up: self.is_up, slots: 0 }).then_some(difference))
    }
}

/// The id of each slot's master.
fn owners(ranges: &[SlotRange]) -> Vec<Option<&str>> {
    let mut owners = vec![None; usize::from(SLOTS)];
    for SlotRange { first, last, id, .. } in ranges {
        owners[usize::from(*first)..=usize::from(*last)].fill(Some(id.as_str()));
    }
    owners
}

/// The ranges of slots without a master.
fn gaps(mut served: Vec<(u16, u16)>) -> Vec<(u16, u16)> {
    served.sort_unstable();
    served.push((SLOTS, SLOTS));
    let mut next = 0;
    let mut gaps = Vec::new();
    for (first, last) in served {
        if next < first {
            gaps.push((next, first - 1));
        }
        next = next.max(last + 1);
    }
    gaps
}

/// All nodes, or the error of a server that refuses to list them.
type NodeList = std::result::Result<Vec<ListedNode>, String>;

/// One line of `CLUSTER NODES`.
#[derive(Debug, PartialEq, Eq)]
struct ListedNode {
    id: String,
    address: String,
    port: u16,
    name: Option<String>,
    role: Role,
}

/// Lists all nodes, including those without slots and failed ones.
fn list(connection: &mut BlockingConnection) -> Result<NodeList> {
    let mut commands = Commands::default();
    commands.question(&["CLUSTER", "NODES"]);
    connection.send(commands);
    Ok(match connection.answer()? {
        Reply::Text(text) => Ok(text.lines().filter_map(read_node).collect()),
        Reply::Refused(refusal) => Err(refusal.to_string()),
        _ => Err("it does not answer".to_owned()),
    })
}

/// Reads `id address:port@bus[,name[,…]] flags …`. `None` if the node has no known address yet.
fn read_node(line: &str) -> Option<ListedNode> {
    let mut fields = line.split(' ');
    let (id, place, flags) = (fields.next()?, fields.next()?, fields.next()?);
    let mut flags = flags.split(',');
    if flags.clone().any(|flag| ["handshake", "noaddr"].contains(&flag)) {
        return None;
    }
    let (place, more) = place.split_once(',').unwrap_or((place, ""));
    let (address, port) = place.split('@').next()?.rsplit_once(':')?;
    let name = more.split(',').next().filter(|name| !name.is_empty() && !name.contains('='));
    Some(ListedNode {
        id: id.to_owned(),
        address: address.to_owned(),
        port: port.parse().ok()?,
        name: name.map(str::to_owned),
        role: if flags.any(|flag| flag == "slave") { Role::Replica } else { Role::Spare },
    })
}

impl ListedNode {
    fn server(&self, by_name: bool, asked: &Server) -> Option<Location> {
        let host = match &self.name {
            Some(name) if by_name => name,
            _ => &self.address,
        };
        let host = if is_host(host) { host } else { asked.location.host()? };
        Some(Location::Tcp(host.to_owned(), self.port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_without_a_master_are_found() {
        for (served, wanted) in [
            (vec![], vec![(0, 16_383)]),
            (vec![(0, 16_383)], vec![]),
            (vec![(10_000, 16_383), (0, 9_999)], vec![]),
            (vec![(5, 9), (11, 16_382)], vec![(0, 4), (10, 10), (16_383, 16_383)]),
            (vec![(0, 100), (50, 60)], vec![(101, 16_383)]),
        ] {
            assert_eq!(gaps(served), wanted);
        }
    }

    #[test]
    fn the_node_lists_of_all_versions_are_read() {
        let one = |address: &str, name: Option<&str>, role| {
            let (id, name) = ("a1".to_owned(), name.map(str::to_owned));
            Some(ListedNode { id, address: address.to_owned(), port: 7, name, role })
        };
        for (line, wanted) in [
            (
                "a1 10.0.0.1:7@17 myself,master - 0 0 1 connected 0-5",
                one("10.0.0.1", None, Role::Spare),
            ),
            (
                "a1 ::1:7@17,h.example slave,fail b2 0 0 1 disconnected",
                one("::1", Some("h.example"), Role::Replica),
            ),
            (
                "a1 ::1:7@17,,tls-port=0,shard-id=c3 slave b2 0 0 1 connected",
                one("::1", None, Role::Replica),
            ),
            (
                "a1 10.0.0.1:7@17,shard-id=c3 master,fail? - 0 0 1 connected",
                one("10.0.0.1", None, Role::Spare),
            ),
            ("a1 10.0.0.1:7@17 handshake - 0 0 0 connected", None),
            ("a1 :0@0 master,noaddr - 0 0 0 disconnected", None),
            ("vars currentEpoch 6 lastVoteEpoch 0", None),
            ("", None),
        ] {
            assert_eq!(read_node(line), wanted, "{line}");
        }
    }
}
