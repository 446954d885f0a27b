//! An unused connection passes between locks and observers. Nothing of its earlier use may harm the
//! next one.

use std::collections::BTreeSet;
use std::sync::mpsc::channel;
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, Status, Wait};

use crate::support::features::{Feature, has};
use crate::support::process::alone;
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, lock, logged, ms, status};

/// Options with which no timer closes an unused connection.
fn lasting() -> ClientOptions {
    let mut options = ClientOptions::new();
    options.idle_timeout(ms(0)).unwrap();
    options
}

/// Leaves two connections of locks in the pool. Returns the lock of the older one, which the next
/// acquire takes.
fn pool_two_connections(client: &Client) -> Lock {
    let [older, newer] = ["older", "newer"].map(|name| lock(client, name));
    older.acquire(Wait::For(LONG)).unwrap();
    newer.acquire(Wait::For(LONG)).unwrap();
    newer.release_wait(LONG).unwrap();
    older.release_wait(LONG).unwrap();
    client.flush(LONG).unwrap();
    older
}

/// Lets `first_use` leave a connection in the pool of a new client, and lets the network forget
/// that connection. An acquire with this timeout has to try it once, and then succeed on a new one.
/// Returns how long the acquire took. On the client's path, each request with the word "slow" is
/// late.
fn acquire_past_forgotten_connection(
    server: &Server,
    first_use: impl FnOnce(&Client),
    timeout: Duration,
) -> Duration {
    let (sender, joined_on) = channel();
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && piece.has("slow") {
            sleep(ms(400));
        }
        if piece.is_request() && piece.has("\nSUBSCRIBE") && piece.has("\nwanted\r") {
            _ = sender.send(piece.connection);
        }
    });
    let client = Client::new(&proxy.url(), lasting()).unwrap();
    first_use(&client);
    proxy.cut_server_ends();
    let forgotten = 0..proxy.connections();
    let (wanted, begun) = (lock(&client, "wanted"), Instant::now());
    wanted.acquire(Wait::For(timeout)).unwrap();
    let took = begun.elapsed();
    // With RESP2, a lock needs two sockets, and its subscription may wait for a reply on the other
    // one.
    if has(Feature::Resp3) {
        // The proxy may still be delaying an earlier request on the forgotten connection, and so
        // see its join last.
        let mut joins = [(); 2].map(|()| joined_on.recv_timeout(LONG).expect("too few joins"));
        joins.sort_unstable();
        assert_eq!(joins.map(|at| forgotten.contains(&at)), [true, false], "{joins:?}");
        assert_eq!(joined_on.try_recv().ok(), None, "a third join");
    }
    took
}

/// Delays the next login.
fn stall(server: &Server) {
    server.run::<()>(&["CLIENT", "PAUSE", "500"]);
}

#[test]
fn an_acquire_gets_past_a_forgotten_connection_whose_first_use_met_a_stall() {
    let server = Server::start();
    let ask: fn(&Client) = |client| drop(client.holders("job", LONG).unwrap());
    let use_lock: fn(&Client) = |client| {
        let lock = lock(client, "first");
        lock.acquire(Wait::For(LONG)).unwrap();
        lock.release_wait(LONG).unwrap();
        client.flush(LONG).unwrap();
    };
    for first_use in [ask, use_lock] {
        let meet_a_stall = |client: &Client| {
            stall(&server);
            first_use(client);
        };
        // If the stall counted in full, the client would wait for a second on the forgotten
        // connection.
        acquire_past_forgotten_connection(&server, meet_a_stall, at_most(ms(900)));
    }
}

/// Asks about these locks, one after the other. If the slowest step counted, the next acquire would
/// wait for a second on the forgotten connection.
fn assert_replaced_soon_after_questions(server: &Server, names: [&str; 2]) {
    let ask = |client: &Client| {
        for name in names {
            client.holders(name, LONG).unwrap();
        }
    };
    let took = acquire_past_forgotten_connection(server, ask, LONG);
    assert!(took < at_most(ms(1_000)), "{took:?}");
}

#[test]
fn the_forgotten_connection_of_a_slow_question_is_tried_once_and_replaced() {
    assert_replaced_soon_after_questions(&Server::start(), ["quick", "slow"]);
}

#[test]
fn the_forgotten_connection_of_a_slow_login_is_tried_once_and_replaced() {
    let server = Server::start();
    stall(&server);
    assert_replaced_soon_after_questions(&server, ["first", "quick"]);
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

/// New credentials reach the connections one after the other. A log handler that blocks the older
/// connection keeps them from the newer one.
#[test]
fn an_observer_does_not_take_a_connection_that_still_has_the_old_login() {
    alone(|| {
        logged::begin();
        let server = Server::with(&[("requirepass", "secret")]);
        let url = format!("redis://:secret@127.0.0.1:{}", server.port());
        let mut outcome = None;
        // On a busy machine the keep-alive thread may log the grant, and then the handler does not
        // block.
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
