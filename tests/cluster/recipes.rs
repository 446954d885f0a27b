//! Semaphores, lock sets, elections, the list and evictions in a cluster.

use portalock::{LockOptions, Status};

use crate::support::cluster::Cluster;
use crate::support::cut_off::Topology;
use crate::support::recipes::{allow_recipes, check_all, check_failover, semaphore};
use crate::{LONG, client, wait};

#[test]
fn recipes_keep_exclusion_for_the_documented_user() {
    let cluster = Cluster::start();
    let file = include_str!("../rules/cluster.acl");
    let topology = Topology::new(cluster.url(), &cluster.nodes, &[]).with_user_of(file);
    cluster.nodes.iter().for_each(allow_recipes);
    check_all(topology.url());

    let client = client(&cluster.url());
    semaphore(&client, "a{tag}b", 2).acquire(wait(LONG)).unwrap();
    let error = client.semaphore("a}b", 2, LockOptions::new()).unwrap_err();
    assert!(error.status() == Status::Invalid && error.message().contains("hash tag"), "{error}");

    let stem = format!("jobs{{{}}}", cluster.name_at(1, "moved"));
    check_failover(topology.url(), &stem, || cluster.nodes[4].run(&["CLUSTER", "FAILOVER"]));
}
