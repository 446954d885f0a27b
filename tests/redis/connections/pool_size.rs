//! The limits for a client's unused connections, and the hint in the log that `pool_size` is too
//! small.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use log::Level;
use portalock::{Client, ClientOptions, Lock, Wait};

use crate::support::process::alone;
use crate::support::proxy::Proxy;
use crate::support::{Server, wait_until};
use crate::{LONG, lock, logged, ms};

const SIZE: usize = 7;

#[test]
fn a_pool_that_is_too_small_is_logged_once() {
    alone(|| {
        logged::begin();
        let server = Server::start();
        let mut options = ClientOptions::new();
        options.pool_size(SIZE).unwrap();
        let client = Client::new(&server.url(), options).unwrap();
        let hints_after = |rounds, count| {
            let locks: Vec<_> = (0..count).map(|at| lock(&client, &format!("job{at}"))).collect();
            for _ in 0..rounds {
                for lock in &locks {
                    lock.acquire(Wait::For(LONG)).unwrap();
                }
                for lock in &locks {
                    lock.release_wait(LONG).unwrap();
                }
            }
            logged::levels_of(&format!("pool_size={SIZE}"))
        };
        assert_eq!(hints_after(10, SIZE).len(), 0);
        assert_eq!(hints_after(1, 50).len(), 0, "no pool saves the first connections");
        assert_eq!(hints_after(2, 50), [Level::Info]);
        assert_eq!(hints_after(10, 50), [Level::Info, Level::Warn]);
    });
}

/// Takes and releases 50 locks at a time, of which the pool keeps 8 connections. Returns when the
/// server has no other connections left. Ten rounds make the churn heavy.
fn churn(server: &Server, client: &Client, rounds: usize) {
    let locks: Vec<_> = (0..50).map(|at| lock(client, &format!("job{at}"))).collect();
    for _ in 0..rounds {
        for lock in &locks {
            lock.acquire(Wait::For(LONG)).unwrap();
        }
        for lock in &locks {
            lock.release().unwrap();
        }
    }
    let kept = 8 * server.connections_per_member();
    assert!(wait_until(LONG, || tcp_connections(server) == kept), "{}", tcp_connections(server));
}

#[cfg(target_os = "linux")]
fn blocked_ports_after_churn(server: &Server, client: &Client, rounds: usize) -> usize {
    const TIME_WAIT: &str = "06";
    churn(server, client, rounds);
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    sockets.matches(&format!(":{:04X} {TIME_WAIT} ", server.open_port())).count()
}

#[cfg(target_os = "linux")]
fn assert_heavy_churn_spares_ports(server: &Server, client: &Client) {
    let before = blocked_ports_after_churn(server, client, 10);
    // Without `QUIT` these rounds would block 420 ports. The list is no snapshot, so it varies.
    assert!(blocked_ports_after_churn(server, client, 10) < before + 100);
}

#[cfg(target_os = "linux")]
#[test]
fn only_under_heavy_churn_do_surplus_connections_end_without_blocking_a_port() {
    let server = Server::start();
    let client = crate::client(&server.tcp_url());
    assert!(blocked_ports_after_churn(&server, &client, 1) > 20, "a quiet client closes first");
    assert_heavy_churn_spares_ports(&server, &client);
}

/// With TLS, the blocked ports of a quiet client prove nothing. It sends `close_notify` before it
/// closes the socket, and the server closes first if the system runs it between those two calls.
#[cfg(all(target_os = "linux", feature = "tls"))]
#[test]
fn surplus_connections_with_tls_block_no_port_either() {
    use crate::support::tls::{Authority, Secure};
    needs!(Tls);
    let secure = Secure::start(&Authority::new(), "no");
    let mut options = ClientOptions::new();
    options.tls_insecure_no_verification(true);
    assert_heavy_churn_spares_ports(&secure.server, &Client::new(&secure.url(), options).unwrap());
}

/// A firewall can drop a reset, which is never sent again.
#[test]
fn the_server_closes_surplus_connections_even_if_it_never_sees_the_client_close_them() {
    let server = Server::start();
    let drops_closes = Arc::new(AtomicBool::new(false));
    let is_dropping = drops_closes.clone();
    let firewall = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && piece.is_last {
            wait_until(2 * LONG, || !is_dropping.load(Ordering::SeqCst));
        }
    });
    let client = crate::client(&firewall.url());
    churn(&server, &client, 10);
    drops_closes.store(true, Ordering::SeqCst);
    churn(&server, &client, 1);
    drops_closes.store(false, Ordering::SeqCst);
}

#[test]
fn the_client_closes_surplus_connections_if_quit_is_refused_or_unanswered() {
    for replacement in ["*1\r\n$4\r\nNOPE\r\n", ""] {
        let server = Server::start();
        let quits = Arc::new(AtomicUsize::new(0));
        let counted = quits.clone();
        let proxy = Proxy::editing(server.port(), move |piece| {
            if piece.is_request() && piece.has("QUIT") {
                counted.fetch_add(1, Ordering::SeqCst);
                piece.bytes = replacement.into();
            }
        });
        churn(&server, &crate::client(&proxy.url()), 10);
        assert!(quits.load(Ordering::SeqCst) > 0);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_freed_client_leaves_no_socket_that_waits_for_the_answer_to_quit() {
    alone(|| {
        let server = Server::start();
        let proxy =
            Proxy::editing(server.port(), |piece| piece.replace("*1\r\n$4\r\nQUIT\r\n", ""));
        let client = crate::client(&proxy.url());
        churn(&server, &client, 10);
        let locks: Vec<_> = (0..50).map(|at| lock(&client, &format!("job{at}"))).collect();
        for lock in &locks {
            lock.acquire(Wait::For(LONG)).unwrap();
        }
        for lock in &locks {
            lock.release_wait(LONG).unwrap();
        }
        drop((locks, client));
        let established = format!(":{:04X} 01 ", proxy.port());
        let open = std::fs::read_to_string("/proc/net/tcp").unwrap().matches(&established).count();
        // The keep-alive thread may still be busy with the last connection.
        assert!(open <= 2 * server.connections_per_member(), "{open}");
    });
}

/// The test's own connections use the unix socket.
fn tcp_connections(server: &Server) -> usize {
    server.clients().iter().filter(|line| line.contains(" addr=127.")).count()
}

#[test]
fn locks_and_observers_share_the_pool_size() {
    let server = Server::start();
    let mut options = ClientOptions::new();
    options.pool_size(2).unwrap().idle_timeout(ms(0)).unwrap();
    let client = Client::new(&server.tcp_url(), options).unwrap();
    let locks = ["a", "b"].map(|name| lock(&client, name));
    for lock in &locks {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    assert_eq!(client.holders("a", LONG).unwrap().len(), 1);
    for lock in &locks {
        lock.release_wait(LONG).unwrap();
    }
    for _ in 0..2 {
        assert!(
            wait_until(LONG, || tcp_connections(&server) == 2 * server.connections_per_member())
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
fn an_unused_connection_serves_locks_and_observers_in_turn() {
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
    // An observer does not wait long for the answer to a lock's last command, so a slow machine
    // needs a few more.
    let opened = client.stats().unwrap().connections / server.connections_per_member() as u64;
    assert!(opened < ROUNDS, "{opened} connections");
}

#[test]
fn a_lock_replaces_the_connection_of_an_observer_that_the_server_has_closed() {
    let server = Server::start();
    let client = Client::new(&server.tcp_url(), ClientOptions::new()).unwrap();
    let own = lock(&client, "job");
    for _ in 0..2 {
        assert!(client.holders("job", LONG).unwrap().is_empty());
        for kind in ["normal", "pubsub"] {
            server.run::<()>(&["CLIENT", "KILL", "TYPE", kind]);
        }
        own.acquire(Wait::Once).unwrap();
        own.release_wait(LONG).unwrap();
    }
}

/// Takes and releases 20 locks at a time, beside `held` others. Returns the connections that the
/// waves after the first have opened.
fn reopened_in_waves(options: ClientOptions, held: usize) -> usize {
    const WAVES: usize = 4;
    let server = Server::start();
    let proxy = Proxy::far(server.port(), ms(250));
    let client = Client::new(&proxy.url(), options).unwrap();
    let locks: Vec<_> = (0..held + 20).map(|at| lock(&client, &format!("job{at}"))).collect();
    let take = |locks: &[Lock]| {
        for lock in locks {
            lock.start_acquire(None, Wait::For(LONG), Some(Box::new(|_| {}))).unwrap();
        }
        assert!(wait_until(LONG, || locks.iter().all(Lock::is_held)));
    };
    let release = || locks[held..].iter().for_each(|lock| lock.release().unwrap());
    take(&locks);
    let before = proxy.connections();
    for _ in 0..WAVES {
        release();
        take(&locks[held..]);
    }
    release();
    let kept = (8 + held) * server.connections_per_member();
    assert!(wait_until(LONG, || tcp_connections(&server) == kept), "{}", tcp_connections(&server));
    (proxy.connections() - before) / server.connections_per_member()
}

#[test]
fn only_a_busy_client_without_a_pool_size_keeps_its_surplus_for_the_next_wave() {
    const ALL: usize = 4 * (20 - 8);
    let mut explicit = ClientOptions::new();
    explicit.pool_size(8).unwrap();
    let cases = [(ClientOptions::new(), 3), (ClientOptions::new(), 2), (explicit, 3)];
    let [busy, quiet, limited] = std::thread::scope(|scope| {
        let start = |(options, held)| scope.spawn(move || reopened_in_waves(options, held));
        cases.map(start).map(|thread| thread.join().unwrap())
    });
    assert!(busy < ALL && quiet >= ALL && limited >= ALL, "{busy}, {quiet}, {limited}");
}
