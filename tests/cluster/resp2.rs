//! With RESP2, a connection has two sockets. So a count on one can overtake the node's notice on
//! the other that a slot has moved, and that its subscriptions have ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use portalock::{LockOptions, Status};

use crate::support::cluster::Cluster;
use crate::support::locks::{sharing_client, spawn_waiter};
use crate::support::proxy::{Piece, Proxy};
use crate::support::wait_until;
use crate::{LONG, client, lock, wait};

/// Puts a proxy in front of the first master. Returns it, and a URL whose clients use it with
/// RESP2.
fn behind_proxy(
    cluster: &Cluster,
    edit: impl FnMut(&mut Piece) + Clone + Send + 'static,
) -> (Proxy, String) {
    let proxy = Proxy::editing(cluster.nodes[0].port(), edit);
    let port = proxy.port().to_string();
    cluster.nodes[0].run::<()>(&["CONFIG", "SET", "cluster-announce-port", &port]);
    (proxy, format!("redis-cluster://127.0.0.1:{port}?protocol=resp2"))
}

#[test]
fn a_waiter_follows_its_slot_if_a_count_of_zero_overtakes_the_notice_of_the_move() {
    needs!(ShardedPubsub);
    for client_of in [client, sharing_client] {
        let cluster = Cluster::start();
        let name = cluster.name_at(0, "moved");
        let zero = format!("\n{name}\r\n:0\r\n");
        let (is_moving, has_counted) =
            (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let (moving, counted) = (is_moving.clone(), has_counted.clone());
        // The holder connects before the node announces the proxy.
        let mut options = LockOptions::new();
        // The move causes a pause of this length.
        options.session_timeout(LONG / 4).unwrap();
        let holder = client(&cluster.url()).lock(&name, options.clone()).unwrap();
        holder.acquire(wait(LONG)).unwrap();
        let (_proxy, url) = behind_proxy(&cluster, move |piece| {
            if !piece.is_reply() || !moving.load(SeqCst) {
                return;
            }
            if piece.has(&zero) {
                counted.store(true, SeqCst);
            } else if piece.has("sunsubscribe") && !counted.load(SeqCst) {
                wait_until(LONG, || counted.load(SeqCst));
                // The client has to read the count first.
                thread::sleep(Duration::from_millis(300));
            }
        });
        let client = client_of(&url);
        let bystander = client.lock(&cluster.name_at(0, "stays"), options.clone()).unwrap();
        bystander.acquire(wait(LONG)).unwrap();
        let waiter = client.lock(&name, options).unwrap();
        thread::scope(|scope| {
            let is_waiting = || cluster.members(0, &name) == 2;
            let acquired = spawn_waiter(scope, is_waiting, || waiter.acquire(wait(LONG)));
            // After two counts, the waiter has no ping left that the move could redirect.
            let counts = || cluster.nodes[0].command_counts()["pubsub|shardnumsub"];
            let before = counts();
            assert!(wait_until(LONG, || counts() > before + 2));
            is_moving.store(true, SeqCst);
            cluster.move_slot(&name, 0, 1);
            acquired.join().unwrap().unwrap();
        });
        assert!(has_counted.load(SeqCst));
        assert_eq!(cluster.members(1, &name), 1);
        bystander.verify(LONG).unwrap();
    }
}

#[test]
fn a_node_that_really_counts_no_subscriber_is_still_refused() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(0, "miscounted");
    let [one, zero] = [1, 0].map(|count| format!("\n{name}\r\n:{count}\r\n"));
    let (_proxy, url) = behind_proxy(&cluster, move |piece| {
        if !piece.has("subscribe") {
            piece.replace(&one, &zero);
        }
    });
    for client in [client(&url), sharing_client(&url)] {
        let error = lock(&client, &name).acquire(wait(LONG)).unwrap_err();
        assert_eq!(error.status(), Status::NotRedis, "{error}");
        assert!(error.message().contains("counts no subscriber"), "{error}");
    }
}
