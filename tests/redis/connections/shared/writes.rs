//! When a shared connection under load writes its joins and releases, and who waits for them.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Instant;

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

/// Begins more acquires than it takes to put a connection under load. The first join is written and
/// answered, but nobody has read its reply. The last one is left to the stalled keep-alive thread.
fn burst(server: &Server, sharing: &Client) -> Vec<Lock> {
    server.stop();
    let locks = Vec::from_iter((0..20).map(|n| begin(sharing, &format!("burst-{n}"))));
    server.cont();
    assert!(wait_until(LONG, || server.members("burst-0") == 1));
    assert!(!wait_until(ms(100), || server.members("burst-19") == 1));
    locks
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
fn a_join_is_written_when_the_keep_alive_thread_ends_its_round() {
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

        let stall = stall_keep_alive(&server);
        let _last = begin(&sharing, "last");
        assert!(!wait_until(ms(100), || server.members("last") == 1));
        drop(stall);
        assert!(wait_until(LONG / 8, || server.members("last") == 1));
        path.resume();
        expect_grants(&sharing, load.len() + 1);
    });
}

/// A thread that releases leaves its commands to one that is waiting to join. That one must then
/// write at once, although it would leave its own join to the keep-alive thread.
#[test]
fn a_release_does_not_wait_for_the_keep_alive_thread() {
    alone(|| {
        let server = Server::start();
        let (sharing, held) = holding(&server);
        let stall = stall_keep_alive(&server);
        let burst = burst(&server, &sharing);

        // The release first reads the unread grant, and logs it under the connection's mutex.
        let late = Arc::new(seldom_checked_lock(&sharing, "late"));
        let (joins, joiner) = channel();
        let lock = late.clone();
        logged::run_in_this_thread_at("acquired", move || {
            joins
                .send(std::thread::spawn(move || lock.begin_acquire(None, Wait::Forever)))
                .unwrap();
            std::thread::sleep(ms(200));
        });
        held.release().unwrap();
        assert!(wait_until(LONG / 4, || server.members("held") == 0));

        drop(stall);
        let is_held = joiner.try_recv().unwrap().join().unwrap().unwrap();
        expect_grants(&sharing, burst.len() + usize::from(!is_held));
    });
}

#[test]
fn begin_acquire_waits_for_its_answer_under_load_only_if_it_has_joined() {
    alone(|| {
        let server = Server::start();
        let (sharing, _held) = holding(&server);
        let stall = stall_keep_alive(&server);
        let mut locks = burst(&server, &sharing);
        let mut time_of_begin = |name: &str, mode| {
            let begun = Instant::now();
            let lock = seldom_checked_lock(&sharing, name);
            assert!(!lock.begin_acquire(Some(mode), Wait::Forever).unwrap());
            locks.push(lock);
            begun.elapsed()
        };
        assert!(time_of_begin("free", Mode::Exclusive) >= ms(3));
        // A busy machine can delay any one of these calls.
        assert!((0..100).any(|_| time_of_begin("held", Mode::Exclusive) < ms(3)));
        // Only the first reader joins. The others follow it, and so have no answer to wait for.
        assert!((0..100).any(|_| time_of_begin("read", Mode::Shared) < ms(3)));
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
        let other = sharing_client(&server.url());
        let readers = [(); 2].map(|()| seldom_checked_lock(&other, "read"));
        readers[0].acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();

        // Both acquires begin in one round. The second reader is granted without a round trip.
        let stall = stall_keep_alive(&server);
        let first = [seldom_checked_lock(&sharing, "first")];
        let _first = start_all(&first, Mode::Exclusive, Wait::Forever);
        let _second = start_all(&readers[1..], Mode::Shared, Wait::Forever);
        let (next_stall, has_stalled) = stall_at_next_grant();
        drop(stall);
        has_stalled.recv_timeout(LONG).unwrap();
        assert!(wait_until(LONG / 4, || server.members("first") == 1));
        drop(next_stall);
    });
}
