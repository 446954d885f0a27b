//! The limits for a client's connections.

use portalock::{Client, ClientOptions, Lock, Wait};

use crate::support::{Server, wait_until};
use crate::{LONG, lock, ms};

#[test]
fn the_locks_beyond_the_limit_share_a_connection_and_none_is_replaced() {
    for (pool_size, limit) in [(None, 8), (Some(20), 20)] {
        let server = Server::start();
        let mut options = ClientOptions::new();
        if let Some(size) = pool_size {
            options.pool_size(size).unwrap();
        }
        let client = Client::new(&server.tcp_url(), options).unwrap();
        let locks: Vec<_> = (0..50).map(|at| lock(&client, &format!("job{at}"))).collect();
        for _ in 0..10 {
            for (at, lock) in locks.iter().enumerate() {
                lock.acquire(Wait::For(LONG)).unwrap();
                assert_eq!(lock.client_name().unwrap().starts_with("job"), at < limit, "{at}");
            }
            for lock in &locks {
                lock.release_wait(LONG).unwrap();
            }
        }
        let opened = client.stats().unwrap().connections as usize;
        assert_eq!(opened, (limit + 1) * server.connections_per_member());
    }
}

#[test]
fn a_client_gives_a_lock_its_own_connection_again_once_it_has_few_locks() {
    let server = Server::start();
    let mut options = ClientOptions::new();
    options.pool_size(0).unwrap();
    let client = Client::new(&server.tcp_url(), options).unwrap();
    let take = |at: usize| {
        let lock = lock(&client, &format!("job{at}"));
        lock.acquire(Wait::For(LONG)).unwrap();
        lock
    };
    let has_own = |lock: &Lock| lock.client_name().unwrap().starts_with("job");
    let mut locks = Vec::from_iter((0..10).map(take));
    assert_eq!(locks.iter().filter(|lock| has_own(lock)).count(), 8);
    // The locks that share count too, but a lost lock does not.
    locks.drain(..2);
    assert!(!has_own(&take(10)));
    assert!(server.kill_client(&locks[0].client_name().unwrap()));
    assert!(wait_until(LONG, || has_own(&take(11))));
    assert!(!has_own(&locks[7]), "a hold stays on its connection");
}

/// The test's own connections use the unix socket.
fn tcp_connections(server: &Server) -> usize {
    server.clients().iter().filter(|line| line.contains(" addr=127.")).count()
}

#[test]
fn the_pool_size_limits_the_connections_of_locks_and_of_observers_separately() {
    let server = Server::start();
    let mut options = ClientOptions::new();
    options.pool_size(2).unwrap().idle_timeout(ms(0)).unwrap();
    let client = Client::new(&server.tcp_url(), options).unwrap();
    let locks = ["a", "b", "c"].map(|name| lock(&client, name));
    for lock in &locks {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    assert_eq!(client.holders("a", LONG).unwrap().len(), 1);
    for lock in &locks {
        lock.release_wait(LONG).unwrap();
    }
    for _ in 0..2 {
        assert!(
            wait_until(LONG, || tcp_connections(&server) == 3 * server.connections_per_member())
        );
        assert!(client.holders("a", LONG).unwrap().is_empty());
    }
    drop((locks, client));
    assert!(wait_until(LONG, || tcp_connections(&server) == 0));
}

#[test]
fn the_connection_of_an_observer_closes_after_the_idle_timeout() {
    let server = Server::start();
    let mut options = ClientOptions::new();
    options.idle_timeout(ms(100)).unwrap();
    let client = Client::new(&server.tcp_url(), options).unwrap();
    for questions in [1, 20] {
        for _ in 0..questions {
            assert!(client.holders("a", LONG).unwrap().is_empty());
        }
        assert!(wait_until(LONG, || tcp_connections(&server) == 0));
    }
}

#[test]
fn locks_and_observers_do_not_push_each_others_connections_out_of_the_pool() {
    const ROUNDS: u64 = 50;
    let server = Server::start();
    let mut options = ClientOptions::new();
    options.pool_size(1).unwrap().idle_timeout(ms(0)).unwrap();
    let client = Client::new(&server.tcp_url(), options).unwrap();
    let (own, other) =
        (lock(&client, "job"), Client::new(&server.url(), ClientOptions::new()).unwrap());
    let rival = lock(&other, "job");
    for _ in 0..ROUNDS {
        rival.acquire(Wait::For(LONG)).unwrap();
        assert_eq!(client.holders("job", LONG).unwrap().len(), 1);
        assert!(own.acquire(Wait::Once).is_err());
        rival.release_wait(LONG).unwrap();
        assert!(client.holders("job", LONG).unwrap().is_empty());
        own.acquire(Wait::For(LONG)).unwrap();
        assert!(rival.acquire(Wait::Once).is_err());
        own.release_wait(LONG).unwrap();
    }
    // A slow machine can make the client give up a connection.
    let opened = client.stats().unwrap().connections / server.connections_per_member() as u64;
    assert!(opened < ROUNDS / 5, "{opened} connections");
}
