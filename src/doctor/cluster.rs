//! Checks a cluster: each node, the slots, and the differences between the nodes.

use std::collections::BTreeMap;

use super::finding::{Finding, Severity};
use super::seen::ServerInfo;
use super::time_limit::TimeLimit;
use super::{ask, certificate, judge, rights};
use crate::base::cancellation::UNCANCELLABLE;
use crate::base::error::{Error, Result, Status};
use crate::protocol::Names;
use crate::redis::server::BlockingConnection;
use crate::routing::{Layout, Role, Target, ViewDifference};

/// The result for one node.
struct Examined {
    place: String,
    findings: Vec<Finding>,
    /// Names and values that should be the same at all nodes.
    facts: Vec<(String, String)>,
}

/// Checks every node, one after the other. Each gets a part of the time that is left.
pub(crate) fn examine(
    target: &Target,
    user: &str,
    names: &Names,
    named: bool,
    limit: &TimeLimit,
) -> Result<Vec<Finding>> {
    let layout = target.cluster_layout(&UNCANCELLABLE)?;
    let mut examined = Vec::new();
    let mut findings = vec![slots(&layout)];
    findings.extend(replicas(&layout));
    findings.extend(hidden_nodes(&layout));
    let count = layout.members.len();
    for (at, member) in layout.members.iter().enumerate() {
        let patience = limit.share(u32::try_from(count - at).unwrap_or(1));
        let ask = |connection: &mut BlockingConnection| {
            let mut node = look_at(connection, user, names, named)?;
            let difference = layout.compare_view(connection)?;
            node.findings.extend(
                difference.map(|difference| different_view(member.role, difference, &layout)),
            );
            Ok(node)
        };
        let talk = |mut connection: BlockingConnection| limit.talk(&mut connection, ask);
        match BlockingConnection::connect_and_run(&member.server, patience, talk) {
            Ok(node) => {
                findings.extend((member.role == Role::Spare).then(|| spare(&node.place)));
                examined.push(node);
            }
            Err(error) => findings.push(unreachable(member.role, &error)),
        }
    }
    findings.push(Finding::fine("nodes", census(&layout, examined.len())));
    findings.extend(differences(&examined));
    findings.extend(merge(&examined));
    Ok(findings)
}

fn census(layout: &Layout, examined: usize) -> String {
    let count =
        |is_so: fn(Role) -> bool| layout.members.iter().filter(|member| is_so(member.role)).count();
    let masters = count(|role| matches!(role, Role::Master(_)));
    let replicas = count(|role| role == Role::Replica);
    let spare = match count(|role| role == Role::Spare) {
        0 => String::new(),
        spare => format!(", and {spare} without slots"),
    };
    format!(
        "{masters} masters and {replicas} replicas{spare}; {examined} of these nodes were checked"
    )
}

fn look_at(
    connection: &mut BlockingConnection,
    user: &str,
    names: &Names,
    named: bool,
) -> Result<Examined> {
    let seen = ask::ask(connection, user, names)?;
    let place = connection.server().to_string();
    let mut findings = judge::judge_node(&seen);
    findings.extend(rights::judge(&seen.rights, named, names));
    findings.extend(certificate::judge(&place, connection.validity()));
    let facts = facts(&seen, &findings);
    Ok(Examined { place, findings, facts })
}

/// The values that should be equal at all nodes: the version, and the settings that this node
/// reveals.
fn facts(seen: &ServerInfo, findings: &[Finding]) -> Vec<(String, String)> {
    let server = findings.iter().find(|finding| finding.subject == "server");
    let version = server.map(|finding| ("version".to_owned(), finding.found.clone()));
    // Leave out `lua-time-limit`. It is the old name of `busy-reply-threshold`, so a difference
    // would be reported twice.
    let config = seen.config.iter().flatten().filter(|(name, _)| *name != "lua-time-limit");
    let settings = config.map(|(name, value)| (name.clone(), value.clone()));
    version.into_iter().chain(settings).collect()
}

fn slots(layout: &Layout) -> Finding {
    let range = |(first, last): &(u16, u16)| {
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    };
    let unserved: Vec<_> = layout.unserved.iter().map(range).collect();
    if !unserved.is_empty() {
        return Finding::danger(
            "slots",
            format!("slots without a master: {}", unserved.join(", ")),
            "clients cannot acquire the locks in these slots, and no lock at all unless \
             cluster-require-full-coverage is no",
            "run redis-cli --cluster fix, or CLUSTER ADDSLOTSRANGE on a master",
        );
    }
    if !layout.is_up {
        return Finding::danger(
            "slots",
            format!("{} reports that the cluster is down", layout.asked),
            "clients cannot acquire locks, and locks that are held are lost with their next heartbeat",
            "start the masters again, at least a majority of them: see CLUSTER NODES",
        );
    }
    Finding::fine("slots", "every slot has a master")
}

fn replicas(layout: &Layout) -> Option<Finding> {
    let alone = layout.members.iter().filter(|member| member.role == Role::Master(0));
    let alone: Vec<_> = alone.map(|member| member.server.to_string()).collect();
    (!alone.is_empty()).then(|| {
        Finding::warning(
            "replicas",
            format!("masters without a working replica: {}", alone.join(", ")),
            "if such a master fails, its slots have no master, and clients cannot acquire the locks in them",
            "start a replica for each: CLUSTER REPLICATE",
        )
    })
}

fn hidden_nodes(layout: &Layout) -> Option<Finding> {
    let words = layout.list_refusal.as_ref()?;
    Some(Finding::unclear(
        "CLUSTER NODES",
        format!("{} does not list all nodes: {words}", layout.asked),
        "portalock doctor cannot check dead replicas and nodes without slots",
        "allow +cluster|nodes, or read CLUSTER NODES as another user",
    ))
}

/// Why a node that has no hash slots and is no replica is a problem.
const SPARE: &str = "it has no locks, and does not take over from a master that fails";

fn spare(place: &str) -> Finding {
    Finding::warning(
        "nodes",
        format!("{place} has no slots and follows no master"),
        SPARE,
        "let it follow a master with CLUSTER REPLICATE, or give it slots with redis-cli --cluster rebalance",
    )
}

/// The finding for a node that sees the cluster differently from the other nodes.
fn different_view(role: Role, difference: ViewDifference, layout: &Layout) -> Finding {
    let state = if difference.is_up { "up" } else { "down" };
    let found = format!(
        "reports that the cluster is {state}, and sees {} slots on different masters than {} does",
        difference.slots, layout.asked
    );
    let fix = "check the network between this node and the others, including the cluster bus port: CLUSTER NODES";
    match role {
        Role::Master(_) => {
            let why = "it refuses the locks in its slots, or sends clients to the wrong node for other locks";
            Finding::danger("view", found, why, fix)
        }
        _ => {
            let why = "it sends clients that look for a lock to the wrong node, or to none";
            Finding::warning("view", found, why, fix)
        }
    }
}

/// The finding for a node that the doctor cannot check.
fn unreachable(role: Role, error: &Error) -> Finding {
    let (barred, fix) = match error.status() {
        Status::Auth | Status::Denied => (
            true,
            "create the same user there with ACL SETUSER: a cluster does not replicate users",
        ),
        Status::Tls => {
            let fix = "give it a certificate for the host name that the cluster announces, from a trusted CA, \
                        and let it accept this client's certificate";
            (true, fix)
        }
        _ => (
            false,
            "start it, and check that this host can reach it; or remove it with CLUSTER FORGET",
        ),
    };
    let found = |what: &str| format!("cannot check {what}: {}", error.message());
    match role {
        Role::Master(_) => {
            let harm = if barred {
                "clients with these settings cannot acquire the locks in its slots"
            } else {
                "the locks in its slots are lost, and clients cannot acquire them until a replica takes over"
            };
            Finding::danger("nodes", found("a master"), harm, fix)
        }
        Role::Replica => {
            let harm = if barred {
                "when it takes over, clients with these settings cannot acquire the locks there"
            } else {
                "if its master fails, there may be no replica to take over"
            };
            Finding::warning("nodes", found("a replica"), harm, fix)
        }
        Role::Spare => Finding::warning("nodes", found("a node without slots"), SPARE, fix),
    }
}

/// A finding for each value that is not the same at all nodes.
fn differences(nodes: &[Examined]) -> Vec<Finding> {
    let mut by_name: BTreeMap<&str, BTreeMap<&str, Vec<&str>>> = BTreeMap::new();
    for node in nodes {
        for (name, value) in &node.facts {
            by_name.entry(name).or_default().entry(value).or_default().push(&node.place);
        }
    }
    let differing = by_name.into_iter().filter(|(_, values)| values.len() > 1);
    let finding = |(name, values): (&str, BTreeMap<&str, Vec<&str>>)| {
        let one =
            |(value, places): (&&str, &Vec<&str>)| format!("{value} on {}", places.join(", "));
        let found: Vec<_> = values.iter().map(one).collect();
        Finding::warning(
            name,
            format!("differs between the nodes: {}", found.join("; ")),
            "after a failover or a slot migration, locks are on a node that behaves differently",
            "use the same version and settings on all nodes",
        )
    };
    differing.map(finding).collect()
}

/// Combines equal findings of several nodes into one. If not all nodes have it, the finding names
/// those that do.
fn merge(nodes: &[Examined]) -> Vec<Finding> {
    let mut groups: Vec<(&Finding, Vec<&str>)> = Vec::new();
    for node in nodes {
        for finding in &node.findings {
            match groups.iter_mut().find(|(known, _)| *known == finding) {
                Some((_, places)) => places.push(&node.place),
                None => groups.push((finding, vec![&node.place])),
            }
        }
    }
    let mut merged: Vec<Finding> = Vec::new();
    for (finding, places) in groups {
        if places.len() == nodes.len() {
            merged.push(finding.clone());
        } else if finding.severity > Severity::Fine {
            merged.push(finding.clone().at(&places.join(", ")));
        } else if !merged.iter().any(|known| is_well(known, &finding.subject)) {
            // Good findings often differ only in a number, such as the round trip. Report them as
            // one line for each subject.
            let well = |node: &&Examined| {
                node.findings.iter().any(|found| is_well(found, &finding.subject))
            };
            let count = nodes.iter().filter(well).count();
            let found = format!("no problem on {count} nodes");
            merged.push(Finding::fine(&finding.subject, found));
        }
    }
    merged
}

fn is_well(finding: &Finding, subject: &str) -> bool {
    finding.subject == subject && finding.severity == Severity::Fine
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(place: &str, facts: &[(&str, &str)]) -> Examined {
        let fact = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let facts = facts.iter().map(fact).collect();
        Examined { place: place.to_owned(), findings: Vec::new(), facts }
    }

    #[test]
    fn different_versions_are_named_with_their_nodes() {
        let version = |place, version| node(place, &[("version", version), ("timeout", "0")]);
        let alike = [version("a:1", "redis 7.0.15"), version("b:1", "redis 7.0.15")];
        assert_eq!(differences(&alike), []);
        let [one, two] = alike;
        let [finding] =
            differences(&[one, two, version("c:1", "valkey 8.1.1")]).try_into().unwrap();
        assert_eq!((finding.subject.as_str(), finding.severity), ("version", Severity::Warning));
        for part in ["redis 7.0.15 on a:1, b:1", "valkey 8.1.1 on c:1"] {
            assert!(finding.found.contains(part), "{finding:?}");
        }
    }

    #[test]
    fn the_advice_for_a_node_depends_on_its_error() {
        for (status, fix) in [
            (Status::Refused, "start it"),
            (Status::Unresponsive, "start it"),
            (Status::Auth, "ACL SETUSER"),
            (Status::Denied, "ACL SETUSER"),
            (Status::Tls, "certificate"),
        ] {
            for (role, severity) in [
                (Role::Master(1), Severity::Danger),
                (Role::Replica, Severity::Warning),
                (Role::Spare, Severity::Warning),
            ] {
                let finding = unreachable(role, &Error::new(status, "h:1 says no"));
                assert_eq!(finding.severity, severity, "{finding:?}");
                assert!(finding.fix.contains(fix), "{finding:?}");
                assert!(finding.found.contains("h:1 says no"), "{finding:?}");
            }
        }
    }
}
