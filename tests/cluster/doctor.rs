//! The doctor on a cluster. Each test has one thing wrong. The doctor must find that, name the
//! node, and find nothing else.

use portalock::{Finding, Severity};

use crate::support::cluster::{Cluster, SLOTS, slot_of};
use crate::support::features::is_finding_of_version;
use crate::support::wait_until;
use crate::{LONG, client};

/// The findings that are not fine, without those that every server of this version gets.
fn problems(url: &str, name: Option<&str>) -> Vec<Finding> {
    let mut found = crate::support::locks::problems(url, name);
    // Keep the finding `server`: in a cluster, every version counts subscribers correctly.
    found.retain(|finding| finding.subject == "server" || !is_finding_of_version(&finding.subject));
    found
}

/// As [`problems`], but waits until there are this many. After a change, nodes need a second to
/// report how much of its master's data a replica has.
fn await_problems(count: usize, url: &str, name: Option<&str>) -> Vec<Finding> {
    let mut found = Vec::new();
    let done = || {
        found = problems(url, name);
        found.len() == count
    };
    let _ = wait_until(LONG, done);
    assert_eq!(found.len(), count, "{found:?}");
    found
}

/// There is exactly this finding, and its text has these parts.
fn assert_one_problem(
    url: &str,
    name: Option<&str>,
    subject: &str,
    severity: Severity,
    parts: &[&str],
) {
    let [finding] = await_problems(1, url, name).try_into().unwrap();
    assert_eq!((finding.subject.as_str(), finding.severity), (subject, severity), "{finding:?}");
    for part in parts {
        assert!(finding.found.contains(part), "{part}: {finding:?}");
    }
}

fn address(cluster: &Cluster, at: usize) -> String {
    format!("127.0.0.1:{}", cluster.nodes[at].port())
}

#[test]
fn a_new_cluster_has_no_problems() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    for name in [None, Some("jobs"), Some("jobs{1}"), Some("}jobs")] {
        await_problems(0, &cluster.url(), name);
    }
    let url = cluster.url_of(&[4]);
    await_problems(0, &url, None);
    let all = client(&url).examine(None, LONG).unwrap();
    let found = |subject: &str| {
        let finding = all.iter().find(|finding| finding.subject == subject);
        finding.unwrap_or_else(|| panic!("{subject} in {all:?}")).found.as_str()
    };
    assert_eq!(found("nodes"), "3 masters and 3 replicas; 6 of these nodes were checked");
    assert_eq!(found("slots"), "every slot has a master");
    assert_eq!(found("rights"), "this user has all permissions that locks need");
    let product = found("server").split(' ').next().unwrap();
    assert!(["redis", "valkey", "redict"].contains(&product), "{}", found("server"));
    assert!(all.iter().filter(|finding| finding.subject == "round trip").count() < 6, "{all:?}");
}

#[test]
fn nodes_with_different_settings_are_named() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let url = cluster.url();
    await_problems(0, &url, None);
    let set = |at: usize, words: &[&str]| {
        cluster.nodes[at].run::<String>(words);
    };
    set(4, &["CONFIG", "SET", "maxmemory-policy", "volatile-lru"]);
    let parts =
        ["volatile-lru on ", &address(&cluster, 4), "noeviction on ", &address(&cluster, 0)];
    assert_one_problem(&url, None, "maxmemory-policy", Severity::Warning, &parts);
    set(4, &["CONFIG", "SET", "maxmemory-policy", "noeviction"]);

    // One node lacks one part of the rule, for each part.
    let file = include_str!("../rules/cluster.acl");
    let line = file.lines().find(|line| line.starts_with("ACL SETUSER portalock")).unwrap();
    let sight = ["+acl|dryrun", "+info", "+config|get", "+cluster|nodes"];
    let allow = |at: usize, without: &str| {
        let words = line.split(' ').chain(sight).filter(|word| *word != without);
        set(at, &words.collect::<Vec<_>>());
    };
    for at in 0..6 {
        allow(at, "");
    }
    let url = url.replace("//", "//portalock:secret@");
    assert_eq!(problems(&url, Some("jobs")), []);
    assert_eq!(problems(&url, Some("jobs{1}")), []);
    let severity = |rule: &str| match rule {
        "+client|setname" | "+client|list" | "+client|kill" | "+eval" | "+incr" | "+expire"
        | "+time" | "+get" | "+set" | "+cluster|slots" | "+cluster|info" => Severity::Warning,
        _ => Severity::Danger,
    };
    // A user without these locks as in 0.1.0, so they are a problem only with `--reconnect`.
    let optional = ["+exists", "+hgetall"];
    for rule in line.split(' ').filter(|word| word.starts_with('+') && !optional.contains(word)) {
        set(5, &["ACL", "SETUSER", "portalock", "reset"]);
        allow(5, rule);
        let parts = ["may not run the command (on ", &address(&cluster, 5)];
        assert_one_problem(&url, Some("jobs"), rule, severity(rule), &parts);
    }
    set(5, &["ACL", "SETUSER", "portalock", "reset"]);
    let [finding] = await_problems(1, &url, Some("jobs")).try_into().unwrap();
    assert!(finding.found.starts_with("cannot check a replica: 127."), "{finding:?}");
    assert!(finding.found.contains(&address(&cluster, 5)), "{finding:?}");
    assert!(finding.fix.contains("ACL SETUSER"), "no command is proposed: {finding:?}");
    allow(5, "");

    // Without dry runs and the list of all nodes, the doctor cannot find out some rights.
    for at in 0..6 {
        allow(at, "+acl|dryrun");
    }
    let blind = ["ACL", "SETUSER", "portalock", "-acl|dryrun", "-cluster|nodes"];
    for at in 0..6 {
        set(at, &blind);
    }
    let found = await_problems(4, &url, Some("jobs"));
    assert!(found.iter().all(|finding| finding.severity == Severity::Unclear), "{found:?}");
    for rule in ["+ssubscribe", "+sunsubscribe", "+incr", "CLUSTER NODES"] {
        assert!(found.iter().any(|finding| finding.subject == rule), "{rule}: {found:?}");
    }

    let slot = slot_of(&cluster.nodes[1], &cluster.name_at(1, "lost")).to_string();
    for at in 0..6 {
        set(at, &["CLUSTER", "DELSLOTS", &slot]);
    }
    let found = problems(&url, Some("jobs"));
    let slots =
        found.iter().find(|finding| finding.subject == "slots").expect("no finding on slots");
    assert_eq!(slots.severity, Severity::Danger);
    assert_eq!(slots.found, format!("slots without a master: {slot}"));
}

#[test]
fn a_node_that_does_not_answer_is_named() {
    needs!(ShardedPubsub);
    let mut cluster = Cluster::start();
    let url = cluster.url_of(&[0, 1]);
    await_problems(0, &url, None);
    cluster.nodes[2].stop();
    let found = problems(&url, None);
    let nodes =
        found.iter().find(|finding| finding.subject == "nodes").expect("no finding on nodes");
    assert_eq!(nodes.severity, Severity::Danger, "{found:?}");
    assert!(nodes.found.contains(&address(&cluster, 2)), "{found:?}");
    cluster.await_master(5, &[0, 1]);
    cluster.nodes[2].kill();
    let [alone, dead] = by_subject(await_problems(2, &url, None), ["replicas", "nodes"]);
    assert!(alone.found.contains("masters without a working replica: "), "{alone:?}");
    assert!(alone.found.contains(&address(&cluster, 5)), "{alone:?}");
    // The dead node no longer has slots.
    assert!(dead.found.starts_with("cannot check a node without slots: "), "{dead:?}");
    assert!(dead.found.contains(&address(&cluster, 2)), "{dead:?}");
}

fn by_subject<const N: usize>(found: Vec<Finding>, subjects: [&str; N]) -> [Finding; N] {
    subjects.map(|subject| {
        let of = |finding: &&Finding| finding.subject == subject;
        found.iter().find(of).unwrap_or_else(|| panic!("{subject}: {found:?}")).clone()
    })
}

/// Clients need not know nodes without slots. The doctor does.
#[test]
fn replicas_and_nodes_without_slots_are_checked() {
    needs!(ShardedPubsub);
    let mut cluster = Cluster::start();
    let url = cluster.url_of(&[0]);
    await_problems(0, &url, None);
    cluster.nodes[5].kill();
    let [alone, dead] = by_subject(await_problems(2, &url, None), ["replicas", "nodes"]);
    assert!(alone.found.contains(&address(&cluster, 2)), "{alone:?}");
    assert!(dead.found.starts_with("cannot check a replica: "), "{dead:?}");
    assert!(dead.found.contains(&address(&cluster, 5)), "{dead:?}");

    cluster.nodes[5].restart();
    await_problems(0, &url, None);
    cluster.nodes[4].run::<String>(&["CLUSTER", "RESET", "SOFT"]);
    cluster.introduce(4);
    let [alone, spare] = by_subject(await_problems(2, &url, None), ["replicas", "nodes"]);
    assert!(alone.found.contains(&address(&cluster, 1)), "{alone:?}");
    assert!(spare.found.contains("has no slots"), "{spare:?}");
    assert!(spare.found.contains(&address(&cluster, 4)), "{spare:?}");
}

/// Only this node sees the cluster differently.
#[test]
fn a_node_with_another_view_of_the_cluster_is_named() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let url = cluster.url_of(&[0]);
    await_problems(0, &url, None);
    // After this time Valkey would introduce the nodes again.
    cluster.configure("cluster-node-timeout", "15000");
    // One node forgets the others. From Redis 7.2 on, `CLUSTER FORGET` would spread to all.
    let mut forget = redis::pipe();
    forget.cmd("CLUSTER").arg("RESET");
    forget.cmd("CLUSTER").arg("ADDSLOTSRANGE").arg(SLOTS[1]).arg(SLOTS[2] - 1);
    forget.exec(&mut cluster.nodes[1].connection()).unwrap();
    let parts = [
        "reports that the cluster is down, and sees 10922 slots on different masters",
        &address(&cluster, 1),
    ];
    assert_one_problem(&url, None, "view", Severity::Danger, &parts);
}

#[test]
#[cfg(feature = "tls")]
fn the_certificate_of_every_node_is_checked() {
    needs!(ShardedPubsub, Tls);
    let mut authority = crate::support::tls::Authority::new();
    authority.lifetime = Some(std::time::Duration::from_secs(20 * 24 * 3600));
    let cluster = Cluster::secure(&authority);
    let url = format!("{}?tls_ca_file={}", cluster.url(), authority.ca().display());
    let is_settled = |finding: &Finding| finding.subject != "replicas";
    assert!(wait_until(LONG, || problems(&url, None).iter().all(is_settled)));
    let found = await_problems(6, &url, Some("jobs"));
    for node in &cluster.nodes {
        let address = format!("127.0.0.1:{}", node.open_port());
        let finding = found.iter().find(|finding| finding.found.contains(&address)).unwrap();
        assert_eq!(finding.subject, "certificate");
        assert_eq!(finding.severity, Severity::Warning);
    }
}

#[test]
fn the_cost_of_the_next_failover_follows_the_node_timeout() {
    let cluster = Cluster::start();
    for (timeout, pause, is_long) in [("15000", "58.7 s", true), ("5000", "23.0 s", false)] {
        cluster.configure("cluster-node-timeout", timeout);
        let all = client(&cluster.url()).examine_reconnect(None, LONG).unwrap();
        let cost = all.iter().find(|finding| finding.subject == "next failover").unwrap();
        assert!(cost.severity == Severity::Fine && cost.found.contains(pause), "{cost:?}");
        assert_eq!(cost.found.contains("cluster-node-timeout to 5000"), is_long, "{cost:?}");
    }
}
