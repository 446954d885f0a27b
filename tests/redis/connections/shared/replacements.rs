//! A shared connection that is no longer fit for new locks keeps those that it has.

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, Status, Wait};

use super::load::{expect_all, start_all};
use crate::support::proxy::Proxy;
use crate::support::{Server, wait_until};
use crate::{LONG, ms, sharing_client};

/// Returns a lock whose session outlasts the test.
fn lasting(client: &Client, name: &str) -> Lock {
    client.lock(name, LockOptions::new().session_timeout(LONG * 4).unwrap().clone()).unwrap()
}

fn held(lock: Lock) -> Lock {
    lock.acquire(Wait::For(LONG)).unwrap();
    lock
}

#[test]
fn new_locks_leave_a_connection_that_the_network_has_dropped() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let client = sharing_client(&proxy.url());
    let job = held(lasting(&client, "job"));
    proxy.silence_open_connections();
    let mut orders = (0..).map(|number| lasting(&client, &format!("order-{number}")));
    assert!(wait_until(LONG, || orders.next().unwrap().acquire(Wait::For(ms(300))).is_ok()));
    assert!(job.is_held());
}

#[test]
fn a_slow_login_is_not_replaced() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let mut options = ClientOptions::new();
    options.connect_timeout(LONG).unwrap();
    let client = Client::new(&proxy.url(), options).unwrap();
    proxy.hold();
    let wave = || Vec::from_iter((0..20).map(|at| lasting(&client, &format!("order-{at}"))));
    // Each wave outlasts the time after which a silent connection takes no more locks.
    for _ in 0..2 {
        let locks = wave();
        let results = start_all(&locks, Mode::Exclusive, Wait::For(ms(1_200)));
        expect_all(&results, locks.len(), Status::Unresponsive);
    }
    proxy.resume();
    let locks = wave();
    expect_all(&start_all(&locks, Mode::Exclusive, Wait::For(LONG)), locks.len(), Status::Ok);
    assert_eq!(proxy.connections(), 9 * server.connections_per_member());
}

/// Redis 8.12 closes a connection when the user who made one of its subscriptions is deleted.
#[test]
fn new_locks_leave_the_connection_of_a_former_user() {
    needs!(Users, Resp3);
    let server = Server::start();
    for user in ["ann", "bob"] {
        server.run_acl(&["ACL", "SETUSER", user, "on", ">one", ">two", "~*", "&*", "+@all"]);
    }
    let client = sharing_client(&format!("redis://ann:one@127.0.0.1:{}", server.port()));
    let first = held(lasting(&client, "first"));
    client.set_credentials(None, "two").unwrap();
    assert_eq!(held(lasting(&client, "second")).client_name(), first.client_name());
    client.set_credentials(Some("bob"), "two").unwrap();
    let third = held(lasting(&client, "third"));
    assert_ne!(third.client_name(), first.client_name());
    first.release_wait(LONG).unwrap();
    assert!(wait_until(LONG, || server.shared_connections().len() == 1));
    third.release_wait(LONG).unwrap();
}
