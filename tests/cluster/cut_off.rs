//! A holder with default options that is cut off from the masters. All clients have exactly the
//! documented ACL rule.

use crate::support::cluster::Cluster;
use crate::support::cut_off::Topology;

/// Gives the nodes their default timeout, so that a short pause begins no failover.
fn topology(cluster: &Cluster) -> Topology<'_> {
    cluster.configure("cluster-node-timeout", "15000");
    Topology::new(cluster.url_of(&[0, 1, 2]), &cluster.nodes[..3], &[])
        .with_user_of(include_str!("../rules/cluster.acl"))
}

#[test]
fn two_never_hold_when_the_network_falls_silent() {
    needs!(ShardedPubsub);
    topology(&Cluster::start()).check_silence();
}

#[test]
fn short_pauses_lose_nothing_and_waiters_never_hold_meanwhile() {
    needs!(ShardedPubsub);
    topology(&Cluster::start()).check_pauses();
}

#[test]
fn a_default_acquire_passes_a_dead_host() {
    needs!(ShardedPubsub);
    topology(&Cluster::start()).check_default_acquire();
}

#[test]
fn short_acquires_pass_a_dead_host_and_never_hold_beside_it() {
    needs!(ShardedPubsub);
    topology(&Cluster::start()).check_short_acquires();
}

#[test]
fn short_acquires_never_hold_beside_a_holder_that_came_back() {
    needs!(ShardedPubsub);
    topology(&Cluster::start()).check_return();
}

#[test]
fn two_never_hold_after_pauses_and_silence_with_resp2() {
    needs!(ShardedPubsub);
    let cluster = Cluster::with(&[("rename-command", "HELLO hidden")]);
    let topology = topology(&cluster);
    topology.check_pauses();
    topology.check_silence();
}
