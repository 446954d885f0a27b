//! A release that changes what the server stores waits for the server on a shared connection,
//! because the commands of other locks are ahead of it, and an exit would drop it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use portalock::{Client, Lock, LockOptions, Result, Wait};

use crate::support::proxy::Proxy;
use crate::support::reconnect::settled;
use crate::support::{Server, wait_until};
use crate::{LONG, ms, sharing_client};

type Release = fn(&Lock) -> Result<()>;

/// Options with which a lock is not in doubt at its release, and its connection stays open.
fn options(reconnect: bool) -> LockOptions {
    let mut options = LockOptions::new();
    options.session_timeout(LONG * 4).unwrap().unavailable_timeout(LONG * 2).unwrap();
    let period = Duration::from_secs(if reconnect { 0 } else { 3_600 });
    options.reconnect(reconnect).hold_at_least(period).unwrap().clone()
}

fn has_entry(server: &Server) -> bool {
    server.run::<u64>(&["HLEN", "job-lock-hold"]) > 0
}

/// Returns a held lock with an entry, whose connection owes the answers for another lock.
fn behind_a_join(server: &Server, client: &Client, reconnect: bool, stall: impl Fn()) -> [Lock; 2] {
    client.event_descriptor().unwrap();
    let locks = ["job", "other"].map(|name| client.lock(name, options(reconnect)).unwrap());
    locks[0].acquire(Wait::For(LONG)).unwrap();
    assert!(wait_until(LONG, || has_entry(server)));
    stall();
    locks[1].begin_acquire(None, Wait::For(LONG)).unwrap();
    locks
}

const REMOVALS: [(bool, Release); 2] = [(true, Lock::release), (false, Lock::release_unused)];

#[test]
fn a_reservation_and_an_unused_period_are_gone_when_their_release_returns() {
    for (reconnect, release) in REMOVALS {
        let server = settled();
        let is_slow = Arc::new(AtomicBool::new(false));
        let delays = is_slow.clone();
        let proxy = Proxy::editing(server.port(), move |piece| {
            if piece.is_request() && piece.connection == 0 && delays.swap(false, SeqCst) {
                std::thread::sleep(ms(300));
            }
        });
        let client = sharing_client(&proxy.url());
        let [job, _other] =
            behind_a_join(&server, &client, reconnect, || is_slow.store(true, SeqCst));
        release(&job).unwrap();
        assert!(!has_entry(&server), "reconnect: {reconnect}");
    }
}

#[test]
fn a_period_is_stored_when_its_release_returns() {
    let server = Server::start();
    let proxy = Proxy::editing(server.port(), |piece| {
        if piece.is_request() && piece.has("EVAL") {
            std::thread::sleep(ms(300));
        }
    });
    let job = sharing_client(&proxy.url()).lock("job", options(false)).unwrap();
    job.acquire(Wait::For(LONG)).unwrap();
    job.release().unwrap();
    assert!(has_entry(&server));
}

#[test]
fn without_an_answer_these_releases_succeed_as_on_an_own_connection() {
    for (reconnect, release) in REMOVALS {
        let server = settled();
        let proxy = Proxy::before(server.port());
        let client = sharing_client(&proxy.url());
        let [job, _other] = behind_a_join(&server, &client, reconnect, || proxy.hold());
        release(&job).unwrap();
    }
    let server = Server::start();
    let proxy = Proxy::editing(server.port(), |piece| {
        if piece.is_request() && piece.has("EVAL") {
            std::thread::sleep(LONG * 2);
        }
    });
    let job = sharing_client(&proxy.url()).lock("job", options(false)).unwrap();
    job.acquire(Wait::For(LONG)).unwrap();
    job.release().unwrap();
    assert!(!has_entry(&server));
}
