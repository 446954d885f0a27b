//! An unused connection passes between locks and observers. Nothing of its earlier use may harm the next one.

use std::collections::BTreeSet;
use std::sync::mpsc::channel;
use std::thread::{sleep, spawn};

use portalock::{Client, ClientOptions, Lock, Status, Wait};

use crate::support::process::alone;
use crate::support::proxy::Proxy;
use crate::support::{Server, wait_until};
use crate::{LONG, lock, logged, ms, status, wait};

/// Options with which no timer closes an unused connection.
fn lasting() -> ClientOptions {
    let mut options = ClientOptions::new();
    options.idle_timeout(ms(0)).unwrap();
    options
}

/// Leaves two connections of locks in the pool. Returns the lock of the older one, which the next acquire takes.
fn pool_two_connections(client: &Client) -> Lock {
    let [older, newer] = ["older", "newer"].map(|name| lock(client, name));
    older.acquire(Wait::For(LONG)).unwrap();
    newer.acquire(Wait::For(LONG)).unwrap();
    newer.release_wait(LONG).unwrap();
    older.release_wait(LONG).unwrap();
    client.flush(LONG).unwrap();
    older
}

#[test]
fn a_short_acquire_gets_past_a_forgotten_connection_whose_first_use_met_a_stall() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let ask: fn(&Client) = |client| drop(client.holders("job", LONG).unwrap());
    let use_lock: fn(&Client) = |client| {
        let lock = lock(client, "first");
        lock.acquire(Wait::For(LONG)).unwrap();
        lock.release_wait(LONG).unwrap();
        client.flush(LONG).unwrap();
    };
    for first_use in [ask, use_lock] {
        let acquires = || {
            let client = Client::new(&proxy.url(), lasting()).unwrap();
            server.run::<()>(&["CLIENT", "PAUSE", "500"]);
            first_use(&client);
            proxy.cut_server_ends();
            lock(&client, "job").acquire(wait(900)).is_ok()
        };
        // A busy machine can use up so short a timeout. But if the stall counts, the acquire fails every time.
        assert!(wait_until(LONG, acquires));
    }
}

#[test]
fn a_slow_question_does_not_delay_the_replacement_of_its_forgotten_connection() {
    let server = Server::start();
    let proxy = Proxy::editing(server.port(), |piece| {
        if piece.is_request() && piece.has("slow") {
            sleep(ms(400));
        }
    });
    let is_replaced_soon = || {
        let client = Client::new(&proxy.url(), lasting()).unwrap();
        for name in ["quick", "slow"] {
            client.holders(name, LONG).unwrap();
        }
        proxy.cut_server_ends();
        let begun = std::time::Instant::now();
        lock(&client, "job").acquire(Wait::For(LONG)).unwrap();
        begun.elapsed() < ms(1_000)
    };
    // A busy machine can take longer. But after a login as slow as the question, the client always waits for a second.
    assert!(wait_until(LONG, is_replaced_soon));
}

#[test]
fn a_slow_login_does_not_delay_the_replacement_after_a_quick_question() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let is_replaced_soon = || {
        let client = Client::new(&proxy.url(), lasting()).unwrap();
        server.run::<()>(&["CLIENT", "PAUSE", "500"]);
        for name in ["slow", "quick"] {
            client.holders(name, LONG).unwrap();
        }
        proxy.cut_server_ends();
        let begun = std::time::Instant::now();
        lock(&client, "job").acquire(Wait::For(LONG)).unwrap();
        begun.elapsed() < ms(1_000)
    };
    // A busy machine can take longer. But if the login counts, the client always waits for a second.
    assert!(wait_until(LONG, is_replaced_soon));
}

#[test]
fn a_question_tries_only_one_forgotten_connection_of_a_lock() {
    let server = Server::start();
    let (sender, asked_on) = channel();
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && piece.has("asked-for") {
            _ = sender.send(piece.connection);
        }
    });
    let mut options = lasting();
    options.connect_timeout(ms(500)).unwrap();
    let client = Client::new(&proxy.url(), options).unwrap();
    pool_two_connections(&client);
    proxy.silence_open_connections();
    let forgotten = 0..proxy.connections();
    assert!(client.holders("asked-for", LONG).unwrap().is_empty());
    // With RESP2, the question may reach only one of a connection's two sockets.
    let tried: BTreeSet<_> = asked_on.try_iter().filter(|at| forgotten.contains(at)).collect();
    assert!(tried.len() <= server.connections_per_member(), "{tried:?}");
}

#[test]
fn an_observer_does_not_take_a_connection_that_has_kept_the_name_of_a_member() {
    needs!(Users);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "ann", "on", ">secret", "~*", "&*", "+@all"]);
    let url = format!("redis://ann:secret@127.0.0.1:{}", server.port());
    let client = Client::new(&url, lasting()).unwrap();
    let holder = lock(&client, "job");
    holder.acquire(Wait::For(LONG)).unwrap();
    let name = holder.client_name().unwrap();
    server.run::<()>(&["ACL", "SETUSER", "ann", "-client"]);
    holder.release_wait(LONG).unwrap();
    client.flush(LONG).unwrap();
    assert!(server.client_names().contains(&name));
    assert!(client.holders("job", LONG).unwrap().is_empty());
    assert!(wait_until(LONG, || !server.client_names().contains(&name)));
}

/// New credentials reach the connections one after the other. A log handler that blocks the older connection keeps them from the
/// newer one.
#[test]
fn an_observer_does_not_take_a_connection_that_still_has_the_old_login() {
    alone(|| {
        logged::begin();
        let server = Server::with(&[("requirepass", "secret")]);
        let url = format!("redis://:secret@127.0.0.1:{}", server.port());
        let mut outcome = None;
        // On a busy machine the keep-alive thread may log the grant, and then the handler does not block.
        assert!(wait_until(LONG, || {
            let client = Client::new(&url, lasting()).unwrap();
            let older = pool_two_connections(&client);
            let (sender, asked) = channel();
            logged::run_in_this_thread_at("acquired", move || {
                let changing = client.clone();
                spawn(move || changing.set_credentials(None, "wrong").unwrap());
                let asking = spawn(move || {
                    assert!(wait_until(LONG, || client.ping(LONG).is_err()));
                    client.holders("job", LONG)
                });
                _ = sender.send(asking.join());
            });
            older.acquire(Wait::For(LONG)).unwrap();
            outcome = asked.try_recv().ok();
            // Replace a hook that has not run, so that it cannot run for the next client.
            logged::run_in_this_thread_at("acquired", || {});
            outcome.is_some()
        }));
        assert_eq!(status(outcome.unwrap().unwrap()), Status::Auth);
    });
}
