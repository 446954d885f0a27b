//! Semaphores, lock sets, elections, the list and evictions in a cluster.

use portalock::{LockOptions, Status};

use crate::support::Server;
use crate::support::cluster::Cluster;
use crate::support::contract::check_all_kinds;
use crate::support::cut_off::Topology;
use crate::support::offers::{NAME, check_offers, full_queue, serve_all};
use crate::support::recipes::{allow_recipes, check_all, check_failover, semaphore};
use crate::{LONG, client, wait};

#[test]
fn recipes_keep_exclusion_for_the_documented_user() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let file = include_str!("../rules/cluster.acl");
    let topology = Topology::new(cluster.url(), &cluster.nodes, &[]).with_user_of(file);
    for node in &cluster.nodes {
        allow_recipes(node);
    }
    check_all(topology.url());

    let client = client(&cluster.url());
    semaphore(&client, "a{tag}b", 2).acquire(wait(LONG)).unwrap();
    let error = client.semaphore("a}b", 2, LockOptions::new()).unwrap_err();
    assert!(error.status() == Status::Invalid && error.message().contains("hash tag"), "{error}");

    let stem = format!("jobs{{{}}}", cluster.name_at(1, "moved"));
    check_failover(topology.url(), &stem, || cluster.nodes[4].run(&["CLUSTER", "FAILOVER"]));
}

#[test]
fn all_kinds_of_lock_objects_keep_one_contract() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    check_all_kinds(&cluster.url(), &Vec::from_iter(cluster.nodes.iter().map(Server::port)));
}

#[test]
fn waiters_get_offers_and_follow_their_slot_without_harm_to_other_locks() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let mut rules = include_str!("../../docs/operations.md").lines();
    let rule = rules
        .find(|line| line.starts_with("ACL SETUSER portalock") && line.contains("+ssubscribe"))
        .unwrap();
    let topology = Topology::new(cluster.url(), &cluster.nodes, &[]).with_user_of(rule);
    let (url, home) = (topology.url(), cluster.home_of(NAME));
    check_offers(url, &cluster.nodes[home]);

    let (queue, own) = (full_queue(url, &cluster.nodes[home]), client(url));
    let other = semaphore(&own, &cluster.name_at(home, "jobs-other"), 2);
    other.acquire(wait(LONG)).unwrap();
    // The key of the queue has left, so the node redirects the script on the connection that both
    // share.
    cluster.begin_move(NAME, home, (home + 1) % 3);
    assert!(semaphore(&own, NAME, 8).acquire(wait(LONG / 30)).is_err());
    cluster.end_move(NAME, home, (home + 1) % 3);
    serve_all(queue);
    other.verify(LONG).unwrap();
}
