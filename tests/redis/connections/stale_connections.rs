//! The network forgets unused connections. A slow server looks the same at first.

use std::sync::mpsc::channel;
use std::time::Instant;

use portalock::{Client, ClientOptions, Lock, Wait};

use crate::support::features::{Feature, has};
use crate::support::proxy::{BOTH_WAYS, Proxy};
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, lock, ms, seldom_checked_lock};

/// Locks that have filled the pool of their client. No timeout ends its connections.
fn used_locks(proxy: &Proxy, is_shared: bool) -> Vec<Lock> {
    let mut options = ClientOptions::new();
    options
        .shared_connection(is_shared)
        .connect_timeout(LONG * 10)
        .unwrap()
        .idle_timeout(ms(0))
        .unwrap();
    let client = Client::new(&proxy.url(), options).unwrap();
    let locks: Vec<_> = (0..8).map(|at| lock(&client, &format!("job{at}"))).collect();
    for lock in &locks {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    for lock in &locks {
        lock.release_wait(LONG).unwrap();
    }
    client.flush(LONG).unwrap();
    locks
}

/// While the lock is held, only its session timeout limits the wait for a reply.
#[test]
fn a_connection_that_went_silent_during_a_hold_ends_at_the_release() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let mut options = ClientOptions::new();
    options.shared_connection(true).connect_timeout(ms(4_000)).unwrap();
    let client = Client::new(&proxy.url(), options).unwrap();
    let [held, other] = ["held", "other"].map(|name| seldom_checked_lock(&client, name));
    held.acquire(Wait::For(LONG)).unwrap();
    proxy.silence_open_connections();
    held.verify(ms(6_000)).unwrap_err();
    held.release_nowait().unwrap();
    let begun = Instant::now();
    other.acquire(Wait::For(LONG)).unwrap();
    assert!(begun.elapsed() < at_most(ms(1_000)), "{:?}", begun.elapsed());
}

#[test]
fn acquires_get_past_forgotten_connections() {
    for server in [Server::start(), Server::without_resp3(&[])] {
        for (is_shared, wait) in [(false, Wait::Once), (false, Wait::For(LONG)), (true, Wait::Once)]
        {
            let proxy = Proxy::before(server.port());
            let locks = used_locks(&proxy, is_shared);
            proxy.silence_open_connections();
            let (before, begun) = (proxy.connections(), Instant::now());
            for lock in &locks {
                lock.acquire(wait).unwrap();
                lock.release_wait(LONG).unwrap();
            }
            assert!(begun.elapsed() < LONG);
            assert!(
                proxy.connections() - before < locks.len(),
                "one trial counts for the whole pool"
            );
        }
    }
}

#[test]
fn an_acquire_that_gives_up_before_the_evidence_spares_the_next_one() {
    let server = Server::start();
    let (proxy, each) = (Proxy::before(server.port()), server.connections_per_member());
    let locks = used_locks(&proxy, false);
    let before = proxy.connections();
    // No trial connection can log in, as if the server were too far away for this timeout.
    proxy.swallow(BOTH_WAYS);
    locks[0].acquire(Wait::For(ms(1_000))).unwrap_err();
    assert!(wait_until(LONG, || proxy.connections() >= before + each));
    proxy.silence_open_connections();
    proxy.resume();
    let before = proxy.connections();
    locks[1].acquire(Wait::For(LONG)).unwrap();
    assert_eq!(proxy.connections() - before, each, "it needs no trial of its own");
}

#[test]
fn questions_get_past_forgotten_connections() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let mut options = ClientOptions::new();
    options.connect_timeout(ms(300)).unwrap();
    let client = Client::new(&proxy.url(), options).unwrap();
    let begun = Instant::now();
    for _ in 0..2 {
        assert!(client.holders("job", LONG * 2).unwrap().is_empty());
        proxy.silence_open_connections();
    }
    assert!(begun.elapsed() < LONG);
}

#[test]
fn a_stalled_server_costs_one_connection() {
    for (server, is_shared) in
        [(Server::start(), false), (Server::start(), true), (Server::without_resp3(&[]), true)]
    {
        let (proxy, each) = (Proxy::before(server.port()), server.connections_per_member());
        let locks = used_locks(&proxy, is_shared);
        let before = proxy.connections();
        server.stop();
        std::thread::scope(|scope| {
            for lock in &locks {
                scope.spawn(|| lock.acquire(Wait::For(LONG)).unwrap());
            }
            assert!(wait_until(LONG, || proxy.connections() > before));
            std::thread::sleep(ms(1_000));
            server.cont();
        });
        assert_eq!(proxy.connections() - before, each);
    }
}

#[test]
fn a_server_that_pauses_writes_keeps_its_connections() {
    needs!(ShardedPubsub);
    for is_shared in [false, true] {
        let server = Server::start();
        let (proxy, each) = (Proxy::before(server.port()), server.connections_per_member());
        let locks = used_locks(&proxy, is_shared);
        let before = proxy.connections();
        server.run::<()>(&["CLIENT", "PAUSE", "1000", "WRITE"]);
        for lock in &locks {
            lock.acquire(Wait::For(LONG)).unwrap();
        }
        assert!(proxy.connections() - before <= each);
    }
}

#[test]
fn an_acquire_gets_past_a_forgotten_connection_whose_login_met_a_stall() {
    let server = Server::start();
    let (sender, joined_on) = channel();
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && piece.has("\nSUBSCRIBE") && piece.has("\nwanted\r") {
            _ = sender.send(piece.connection);
        }
    });
    let mut options = ClientOptions::new();
    options.idle_timeout(ms(0)).unwrap();
    let client = Client::new(&proxy.url(), options).unwrap();
    server.run::<()>(&["CLIENT", "PAUSE", "500"]);
    let first = lock(&client, "first");
    first.acquire(Wait::For(LONG)).unwrap();
    first.release_wait(LONG).unwrap();
    client.flush(LONG).unwrap();
    proxy.cut_server_ends();
    let forgotten = 0..proxy.connections();
    // If the stall counted in full, the client would wait for a second on the forgotten connection.
    lock(&client, "wanted").acquire(Wait::For(at_most(ms(900)))).unwrap();
    // With RESP2, a lock needs two sockets, and its subscription may wait for a reply on the other
    // one.
    if has(Feature::Resp3) {
        let mut joins = [(); 2].map(|()| joined_on.recv_timeout(LONG).expect("too few joins"));
        joins.sort_unstable();
        assert_eq!(joins.map(|at| forgotten.contains(&at)), [true, false], "{joins:?}");
        assert_eq!(joined_on.try_recv().ok(), None, "a third join");
    }
}
