//! When a shared connection under load writes its joins and releases.

use std::sync::mpsc::{Receiver, Sender, channel};

use portalock::{Client, ClientOptions, EventKind, Lock, Mode, Status, Wait};

use super::load::{expect_all, start_all};
use crate::support::process::alone;
use crate::support::proxy::{Direction, Proxy};
use crate::support::{Server, wait_until};
use crate::{LONG, client, logged, ms, seldom_checked_lock, sharing_client};

/// Stops the thread that logs the next grant, until the sender is dropped. The receiver reports
/// that the thread has stopped.
fn stall_at_next_grant() -> (Sender<()>, Receiver<()>) {
    let (stalls, has_stalled) = channel();
    let (resume, resumes) = channel();
    logged::run_in_any_thread_at("acquired", move || {
        stalls.send(()).unwrap();
        let _ = resumes.recv();
    });
    (resume, has_stalled)
}

/// Stops the keep-alive thread in the middle of a round, until the result is dropped.
fn stall_keep_alive(server: &Server) -> Sender<()> {
    let locks = [seldom_checked_lock(&client(&server.url()), "stall")];
    let (resume, has_stalled) = stall_at_next_grant();
    let results = start_all(&locks, Mode::Exclusive, Wait::Forever);
    has_stalled.recv_timeout(LONG).unwrap();
    std::thread::spawn(move || {
        expect_all(&results, 1, Status::Ok);
        drop(locks);
    });
    resume
}

fn begin(sharing: &Client, name: &str) -> Lock {
    let lock = seldom_checked_lock(sharing, name);
    assert!(!lock.begin_acquire(None, Wait::Forever).unwrap(), "{name} cannot have its answer");
    lock
}

/// Puts the connection under load: the server answers these acquires, but nobody reads the replies
/// while the keep-alive thread is stalled.
fn burst(server: &Server, sharing: &Client) -> Vec<Lock> {
    server.stop();
    let locks = Vec::from_iter((0..20).map(|n| begin(sharing, &format!("burst-{n}"))));
    server.cont();
    assert!(wait_until(LONG, || server.members("burst-19") == 1));
    locks
}

/// Starts an acquire, and stalls the keep-alive thread later in the round in which it joins.
fn start_and_stall(server: &Server, lock: &[Lock]) -> Sender<()> {
    let other = sharing_client(&server.url());
    let readers = [(); 2].map(|()| seldom_checked_lock(&other, "read"));
    readers[0].acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
    // Both acquires begin in one round. The second reader is granted without a round trip.
    let stall = stall_keep_alive(server);
    start_all(lock, Mode::Exclusive, Wait::Forever);
    let results = start_all(&readers[1..], Mode::Shared, Wait::Forever);
    let (resume, has_stalled) = stall_at_next_grant();
    drop(stall);
    has_stalled.recv_timeout(LONG).unwrap();
    std::thread::spawn(move || {
        expect_all(&results, 1, Status::Ok);
        drop(readers);
    });
    resume
}

fn expect_grants(sharing: &Client, count: usize) {
    for _ in 0..count {
        let event = sharing.next_event(Some(LONG)).unwrap().unwrap();
        assert!(matches!(event.kind, EventKind::Acquired(Ok(()))), "{event:?}");
    }
}

/// Returns a client with an event queue, and a lock that it holds.
fn holding(server: &Server) -> (Client, Lock) {
    logged::begin();
    let sharing = sharing_client(&server.url());
    sharing.event_descriptor().unwrap();
    let held = seldom_checked_lock(&sharing, "held");
    held.acquire(Wait::For(LONG)).unwrap();
    (sharing, held)
}

/// No reply arrives and no timer is due, so only the end of the round can cause the write.
#[test]
fn under_load_a_started_acquire_is_written_when_the_keep_alive_thread_ends_its_round() {
    alone(|| {
        logged::begin();
        let server = Server::start();
        let path = Proxy::before(server.port());
        let mut options = ClientOptions::new();
        options.shared_connection(true).connect_timeout(LONG * 2).unwrap();
        let sharing = Client::new(&path.url(), options).unwrap();
        sharing.event_descriptor().unwrap();
        // Without a hold, a timer would check whether the network has dropped the connection.
        let held = seldom_checked_lock(&sharing, "held");
        held.acquire(Wait::For(LONG)).unwrap();
        path.hold_back(&[Direction::ToClient]);
        let load = Vec::from_iter((0..20).map(|n| begin(&sharing, &format!("load-{n}"))));
        assert!(wait_until(LONG, || server.members("load-19") == 1));

        let last = [seldom_checked_lock(&sharing, "last")];
        let stall = start_and_stall(&server, &last);
        assert!(!wait_until(ms(100), || server.members("last") == 1));
        drop(stall);
        assert!(wait_until(LONG / 8, || server.members("last") == 1));
        path.resume();
        expect_grants(&sharing, load.len());
    });
}

#[test]
fn a_release_under_load_does_not_wait_for_the_keep_alive_thread() {
    alone(|| {
        let server = Server::start();
        let (sharing, held) = holding(&server);
        let stall = stall_keep_alive(&server);
        server.stop();
        let _load = Vec::from_iter((0..20).map(|n| begin(&sharing, &format!("load-{n}"))));
        held.release().unwrap();
        server.cont();
        assert!(wait_until(LONG / 4, || server.members("held") == 0));
        drop(stall);
    });
}

#[test]
fn a_blocking_acquire_writes_its_own_join_under_load() {
    alone(|| {
        let server = Server::start();
        let (sharing, _held) = holding(&server);
        let stall = stall_keep_alive(&server);
        let _burst = burst(&server, &sharing);
        let free = seldom_checked_lock(&sharing, "free");
        let caller = std::thread::spawn(move || free.acquire(Wait::For(LONG)).map(|()| free));
        assert!(wait_until(LONG / 4, || server.members("free") == 1));
        drop(stall);
        caller.join().unwrap().unwrap();
    });
}

/// Otherwise an acquire that is started later, on another connection, would overtake it.
#[test]
fn without_load_a_started_acquire_is_written_before_the_next_one_begins() {
    alone(|| {
        let server = Server::start();
        let (sharing, _held) = holding(&server);
        let first = [seldom_checked_lock(&sharing, "first")];
        let stall = start_and_stall(&server, &first);
        assert!(wait_until(LONG / 4, || server.members("first") == 1));
        drop(stall);
    });
}
