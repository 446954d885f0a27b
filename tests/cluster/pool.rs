//! The connections of observers and of removals in a cluster.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use portalock::{Client, ClientOptions, LockOptions, Wait};

use crate::support::cluster::Cluster;
use crate::support::network::Network;
use crate::support::reconnect::{options, settle_cluster};
use crate::support::wait_until;
use crate::{LONG, client, lone_lock};

#[test]
fn an_observer_with_a_pooled_connection_follows_a_move_and_a_failover() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let (observer, name) = (client(&cluster.url()), cluster.name_at(0, "job"));
    let sees_holder = || {
        let holder = lone_lock(&cluster.url(), &name);
        holder.acquire(Wait::For(LONG)).unwrap();
        assert_eq!(observer.holders(&name, LONG).unwrap().len(), 1);
        holder.release_wait(LONG).unwrap();
    };
    sees_holder();
    cluster.move_slot(&name, 0, 1);
    sees_holder();
    cluster.nodes[4].run::<()>(&["CLUSTER", "FAILOVER"]);
    cluster.await_master(4, &[0, 1, 2, 3, 4, 5]);
    sees_holder();
}

#[test]
fn the_pool_size_counts_for_each_master() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let mut options = ClientOptions::new();
    options.pool_size(1).unwrap();
    let client = Client::new(&cluster.url(), options).unwrap();
    let round = || {
        for node in 0..2 {
            let lock = client.lock(&cluster.name_at(node, "job"), LockOptions::new()).unwrap();
            lock.acquire(Wait::For(LONG)).unwrap();
            lock.release_wait(LONG).unwrap();
        }
        client.stats().unwrap().connections
    };
    assert_eq!(round(), round());
}

#[test]
fn removals_at_one_node_do_not_take_turns_with_those_at_a_stalled_one() {
    needs!(ShardedPubsub);
    needs!(Resp3);
    let cluster = Cluster::start();
    settle_cluster(&cluster);
    let network =
        Network::to(&cluster.url(), &Vec::from_iter(cluster.nodes.iter().map(|node| node.port())));
    let (client, mut options) = (client(&network.url), options());
    options.session_timeout(Duration::from_secs(8)).unwrap().grace(LONG).unwrap();
    let names = [cluster.name_at(0, "stalled"), cluster.name_at(1, "healthy")];
    let [stalled, healthy] = names.map(|name| client.lock(&name, options.clone()).unwrap());
    // Each try of a removal begins with a login. None for these names arrives.
    let tries = Arc::new(Mutex::new(Vec::new()));
    let block = |names: &'static [&str]| {
        let tries = tries.clone();
        network.on_data(move |_, data| {
            let Some(name) = names.iter().find(|name| data.contains(**name)) else { return };
            if data.contains("HELLO") {
                tries.lock().unwrap().push(*name);
            }
            std::thread::sleep(LONG * 3);
        });
    };
    stalled.acquire(Wait::For(LONG)).unwrap();
    healthy.acquire(Wait::For(LONG)).unwrap();
    block(&["stalled"]);
    // These releases cannot be confirmed.
    let _ = stalled.release();
    assert!(wait_until(LONG, || tries.lock().unwrap().len() >= 3));
    block(&["stalled", "healthy"]);
    let _ = healthy.release();
    let has_overtaken = || tries.lock().unwrap().windows(2).any(|two| two == ["healthy"; 2]);
    assert!(wait_until(LONG, has_overtaken), "{tries:?}");
    block(&["stalled"]);
    let entries = |at: usize| cluster.nodes[at].run::<Vec<String>>(&["KEYS", "*lock-hold"]).len();
    assert!(wait_until(LONG, || entries(1) == 0));
    assert_eq!(entries(0), 1);
}
