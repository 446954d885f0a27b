//! When a shared connection under load writes its joins and releases.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::sleep;
use std::time::Duration;

use portalock::{Client, ClientOptions, EventKind, Lock, Mode, Status, Wait};

use super::load::{expect_all, start_all};
use crate::support::process::alone;
use crate::support::proxy::{Direction, Proxy};
use crate::support::{Server, wait_until};
use crate::{LONG, client, logged, ms, seldom_checked, seldom_checked_lock, sharing_client};

/// How long a stall lasts. After 200 ms, a join first reads the replies that have arrived.
const STALL: Duration = Duration::from_millis(250);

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

/// Puts the connection under load with twenty acquires. The caller keeps their replies from
/// arriving during this call.
fn begin_load(sharing: &Client, prefix: &str) -> Vec<Lock> {
    let begin = |n| {
        let lock = seldom_checked_lock(sharing, &format!("{prefix}-{n}"));
        assert!(!lock.begin_acquire(None, Wait::Forever).unwrap(), "{n} cannot have its answer");
        lock
    };
    (0..20).map(begin).collect()
}

/// Like [`begin_load`], but the server has granted the locks. Nobody reads the replies while the
/// keep-alive thread is stalled.
fn unread_grants(server: &Server, sharing: &Client) -> Vec<Lock> {
    server.stop();
    let locks = begin_load(sharing, "load");
    server.cont();
    assert!(wait_until(LONG, || server.members("load-19") == 1));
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
fn holding(url: &str) -> (Client, Lock) {
    logged::begin();
    let sharing = sharing_client(url);
    sharing.event_descriptor().unwrap();
    let held = seldom_checked_lock(&sharing, "held");
    held.acquire(Wait::For(LONG)).unwrap();
    (sharing, held)
}

/// A lock set joins on its caller's thread, but leaves the replies to the keep-alive thread. This
/// one has the options of [`seldom_checked_lock`], so that both use the same connection.
fn seldom_checked_set(sharing: &Client) -> Lock {
    // The join of a second lock could write that of the first, and so hide a delay.
    sharing.lock_set([("in-set", Mode::Exclusive)], seldom_checked()).unwrap()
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
        let load = begin_load(&sharing, "load");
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
        let (sharing, held) = holding(&server.url());
        let stall = stall_keep_alive(&server);
        server.stop();
        let _load = begin_load(&sharing, "load");
        // A plain release would wait for the stopped server if the steps above were slow.
        held.release_nowait().unwrap();
        server.cont();
        assert!(wait_until(LONG / 4, || server.members("held") == 0));
        drop(stall);
    });
}

/// A thread that releases leaves its commands to one that is waiting to join. That thread must then
/// write at once, although it would leave its own join to the keep-alive thread.
#[test]
fn a_release_that_is_left_to_a_joining_thread_does_not_wait_for_the_keep_alive_thread() {
    alone(|| {
        let server = Server::start();
        let path = Proxy::before(server.port());
        let (sharing, held) = holding(&path.url());
        let set = seldom_checked_set(&sharing);
        let stall = stall_keep_alive(&server);

        // The release will read the first grants, and the other acquires keep up the load.
        path.hold_back(&[Direction::ToClient]);
        let _granted = begin_load(&sharing, "granted");
        assert!(wait_until(LONG, || server.members("granted-19") == 1));
        server.stop();
        let _unanswered = begin_load(&sharing, "unanswered");
        path.resume();
        sleep(STALL);

        // The release logs those grants while it has the connection's mutex. On a slow machine
        // they may arrive too late, and the other thread then joins after the release.
        let (after_release, may_join) = channel();
        let during_release = after_release.clone();
        let joiner = std::thread::spawn(move || {
            may_join.recv().unwrap();
            set.acquire(Wait::For(LONG))
        });
        logged::run_in_this_thread_at("acquired", move || {
            let _ = during_release.send(());
            sleep(STALL);
        });
        held.release_nowait().unwrap();
        let _ = after_release.send(());
        sleep(STALL);
        server.cont();
        assert!(wait_until(LONG / 4, || server.members("held") == 0));
        drop(stall);
        joiner.join().unwrap().unwrap();
    });
}

#[test]
fn a_blocking_acquire_writes_its_own_join_under_load() {
    alone(|| {
        let server = Server::start();
        let (sharing, _held) = holding(&server.url());
        let stall = stall_keep_alive(&server);
        let _load = unread_grants(&server, &sharing);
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
        let (sharing, _held) = holding(&server.url());
        let first = [seldom_checked_lock(&sharing, "first")];
        let stall = start_and_stall(&server, &first);
        assert!(wait_until(LONG / 4, || server.members("first") == 1));
        drop(stall);
    });
}

/// If the join waited for the keep-alive thread, a stall of the process would count as silence of
/// the server. The connection would then be closed, and its locks lost.
#[test]
fn a_join_is_written_at_once_if_the_server_has_answered_all_earlier_commands() {
    alone(|| {
        for has_unread_replies in [false, true] {
            let server = Server::start();
            let (sharing, held) = holding(&server.url());
            let set = seldom_checked_set(&sharing);
            let stall = stall_keep_alive(&server);
            // The connection seems to be under load, until the join reads the overdue replies.
            let _load = has_unread_replies.then(|| unread_grants(&server, &sharing));
            sleep(STALL);
            let caller = std::thread::spawn(move || set.acquire(Wait::For(LONG)));
            assert!(wait_until(LONG / 4, || server.members("in-set") == 1), "{has_unread_replies}");
            drop(stall);
            caller.join().unwrap().unwrap();
            held.release().unwrap();
        }
    });
}
