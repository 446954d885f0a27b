//! A request gives up, and the next one on the shared connection takes over its membership.

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use portalock::{Lock, LockOptions, Result, Status, Wait};

use crate::support::proxy::Proxy;
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, fenced_lock, lock, ms, sharing_client};

fn start(lock: &Lock, timeout: Duration) -> Receiver<Result<()>> {
    let (send, outcome) = channel();
    let done = Box::new(move |result: &Result<()>| drop(send.send(result.clone())));
    lock.start_acquire(None, Wait::For(timeout), Some(done)).unwrap();
    outcome
}

/// Starts three requests, and then `heir`. Cancels the three in their order, which counts as an
/// overload.
fn start_behind(earlier: &[Lock; 3], heir: &Lock, timeout: Duration) -> Receiver<Result<()>> {
    let outcomes = earlier.each_ref().map(|lock| start(lock, LONG));
    let outcome_of_heir = start(heir, timeout);
    for (lock, outcome) in earlier.iter().zip(outcomes) {
        lock.cancel();
        assert_eq!(failure(outcome.recv().unwrap()).status(), Status::Cancelled);
    }
    outcome_of_heir
}

/// Cancels requests while the server has not got their joins. Returns the next request, once that
/// holds the lock.
fn heir_of(server: &Server, proxy: &Proxy, [first, second]: [LockOptions; 2]) -> Lock {
    let sharing = sharing_client(&proxy.url());
    let opens = sharing.lock("other", first.clone()).unwrap();
    opens.acquire(Wait::For(LONG)).unwrap();
    let earlier = ["job"; 3].map(|name| sharing.lock(name, first.clone()).unwrap());
    let second = sharing.lock("job", second).unwrap();
    proxy.hold();
    let second_outcome = start_behind(&earlier, &second, LONG);
    proxy.resume();
    second_outcome.recv().unwrap().unwrap();
    assert_eq!(server.members("job"), 1);
    second
}

fn options(label: &str, reconnect: bool) -> LockOptions {
    let mut options = LockOptions::new();
    options.label(label).unwrap().reconnect(reconnect);
    options
}

#[test]
fn an_heir_has_its_own_label_token_and_period() {
    for reconnect in [false, true] {
        let server = Server::start();
        let proxy = Proxy::before(server.port());
        let mut own = options("heir", reconnect);
        own.fencing(true).hold_at_least(LONG * 10).unwrap();
        let heir = heir_of(&server, &proxy, [options("first", reconnect), own]);
        let other = client(&server.url());
        let [holder] = other.holders("job", LONG).unwrap().try_into().unwrap();
        assert_eq!(holder.label.as_deref(), Some("heir"));
        assert!(heir.fencing_token().is_some());
        heir.release_wait(LONG).unwrap();
        assert_eq!(failure(lock(&other, "job").try_acquire()).status(), Status::Locked);
    }
}

#[test]
fn an_heir_has_its_own_limit_and_the_request_that_gave_up_leaves_nothing() {
    for reconnect in [false, true] {
        let server = Server::start();
        let proxy = Proxy::before(server.port());
        let (mut first, mut own) = (options("first", reconnect), options("heir", reconnect));
        first.fencing(true).hold_at_least(LONG * 10).unwrap();
        own.hold_at_most(ms(1_500)).unwrap();
        let heir = heir_of(&server, &proxy, [first, own]);
        assert_eq!(heir.fencing_token(), None);
        assert!(wait_until(LONG, || !heir.is_held()));
        fenced_lock(&client(&server.url()), "job").acquire(Wait::For(LONG)).unwrap();
    }
}

#[test]
fn an_heir_gets_no_token_of_another_kind() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let (mut first, mut own) = (options("first", false), options("heir", false));
    first.fencing(true);
    own.fencing_clock(true);
    let token = heir_of(&server, &proxy, [first, own]).fencing_token();
    assert!(token > Some(1_000_000_000_000), "{token:?}");
}

#[test]
fn an_heir_says_that_the_server_is_silent() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let sharing = sharing_client(&proxy.url());
    let [opens, heir, earlier @ ..] =
        ["other", "job", "job", "job", "job"].map(|name| lock(&sharing, name));
    opens.acquire(Wait::For(LONG)).unwrap();
    proxy.hold();
    let outcome = start_behind(&earlier, &heir, ms(2_000));
    assert_eq!(failure(outcome.recv().unwrap()).status(), Status::Unresponsive);
}
