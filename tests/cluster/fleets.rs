//! The connections of a healthy fleet in a cluster.

use crate::support::cluster::Cluster;
use crate::support::fleet::{RECIPES, assert_steady};

fn assert_all_steady(shares: bool) {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    for recipe in RECIPES {
        assert_steady(&cluster.url(), &cluster.nodes[..3], recipe, shares);
    }
}

#[test]
fn a_fleet_with_a_connection_for_each_lock_keeps_its_connections() {
    assert_all_steady(false);
}

#[test]
fn a_fleet_with_shared_connections_has_one_for_each_client() {
    assert_all_steady(true);
}
