//! Locks that are lost while they are held.

use std::sync::mpsc::channel;
use std::time::Instant;

use portalock::{Lock, Loss, LossReason, Status, Wait};

use crate::faults::queue::Queue;
use crate::support::locks::watch;
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, lock, lone_lock, ms, soon, status, wait};

/// Takes a held lock away, and checks what the holder is told.
fn lose(what: &str, lock: &Lock, take_away: impl FnOnce()) -> Loss {
    let losses = watch(lock);
    assert!(lock.is_held());
    let since = Instant::now();
    take_away();
    let (at, loss) = losses.recv_timeout(LONG).expect("the callback was not called");
    let took = at.saturating_duration_since(since);
    println!("{what}: told after {took:?}: {:?}, {}", loss.reason, loss.message);
    assert!(took < soon(), "{took:?}");
    assert!(!lock.is_held());
    let error = failure(lock.release());
    assert_eq!(error.status(), Status::Lost);
    assert!(error.is_retryable());
    assert_eq!(status(lock.release()), Status::NotHeld, "the loss was reported twice");
    assert!(losses.recv_timeout(ms(100)).is_err(), "the callback was called twice");
    loss
}

#[test]
fn a_killed_connection_loses_its_lock() {
    let server = Server::start();
    for url in [server.url(), server.tcp_url()] {
        let lock = lone_lock(&url, "jobs");
        lock.acquire(wait(5_000)).unwrap();
        let name = lock.client_name().unwrap();
        let loss = lose("CLIENT KILL", &lock, || assert!(server.kill_client(&name)));
        assert_eq!(loss.reason, LossReason::Disconnected);
        assert_eq!((lock.holder_id(), lock.client_name()), (None, None));
        lock.acquire(wait(5_000)).unwrap();
        assert_ne!(lock.client_name().unwrap(), name);
        lock.release_wait(LONG).unwrap();
    }
}

#[test]
fn a_server_shutdown_loses_the_lock() {
    let mut server = Server::start();
    let lock = lone_lock(&server.url(), "jobs");
    lock.acquire(wait(5_000)).unwrap();
    let mut admin = server.connection();
    let loss = lose("SHUTDOWN NOSAVE", &lock, || {
        let _ = redis::cmd("SHUTDOWN").arg("NOSAVE").query::<()>(&mut admin);
    });
    assert_eq!(loss.reason, LossReason::Disconnected);
    let down = status(lock.acquire(wait(200)));
    assert!(matches!(down, Status::Unreachable | Status::Refused), "{down:?}");
    server.restart();
    lock.acquire(wait(5_000)).unwrap();
    lock.release_wait(LONG).unwrap();
}

#[test]
fn a_server_crash_loses_all_its_locks() {
    let mut server = Server::start();
    let (unix, tcp) = (lone_lock(&server.url(), "jobs"), lone_lock(&server.tcp_url(), "other"));
    unix.acquire(wait(5_000)).unwrap();
    tcp.acquire(wait(5_000)).unwrap();
    let over_tcp = watch(&tcp);
    lose("server killed", &unix, || server.kill());
    assert!(over_tcp.recv_timeout(soon()).is_ok());
    server.restart();
    for lock in [&unix, &tcp] {
        lock.acquire(wait(5_000)).unwrap();
        lock.release_wait(LONG).unwrap();
    }
}

#[test]
fn waiters_get_the_lock_after_a_server_restart() {
    for (waiters, is_long_outage) in [(3, false), (1, true)] {
        let mut queue = Queue::new(waiters);
        queue.server.kill();
        if is_long_outage {
            let down = status(lone_lock(&queue.server.url(), "jobs").acquire(wait(300)));
            assert!(matches!(down, Status::Unreachable | Status::Refused), "{down:?}");
            std::thread::sleep(ms(700));
        }
        queue.server.restart();
        queue.serve_in_any_order();
        queue.holder.await_line("lost", LONG);
        queue.holder.expect("release", "Lost");
    }
}

#[test]
fn a_lost_lock_can_be_acquired_without_a_release() {
    let server = Server::start();
    let lock = lone_lock(&server.url(), "jobs");
    let losses = watch(&lock);
    lock.acquire(wait(5_000)).unwrap();
    assert!(server.kill_client(&lock.client_name().unwrap()));
    losses.recv_timeout(LONG).unwrap();
    lock.acquire(wait(5_000)).unwrap();
    assert!(lock.is_held());
    lock.release().unwrap();
}

#[test]
fn each_loss_is_reported_to_its_own_lock_only() {
    let server = Server::start();
    let client = client(&server.url());
    let (lost, kept) = (lock(&client, "jobs"), lock(&client, "other"));
    let (lost_told, kept_told) = (watch(&lost), watch(&kept));
    kept.acquire(wait(5_000)).unwrap();
    for _ in 0..5 {
        lost.acquire(wait(5_000)).unwrap();
        assert!(server.kill_client(&lost.client_name().unwrap()));
        lost_told.recv_timeout(LONG).unwrap();
        assert_eq!(status(lost.release()), Status::Lost);
    }
    assert!(lost_told.try_recv().is_err());
    assert!(kept_told.try_recv().is_err());
    assert!(kept.is_held());
}

#[test]
fn the_next_waiter_gets_a_lost_lock() {
    let server = Server::start();
    let (holder, next) = (lone_lock(&server.url(), "jobs"), lone_lock(&server.url(), "jobs"));
    holder.acquire(wait(5_000)).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| next.acquire(Wait::For(LONG)));
        assert!(wait_until(LONG, || server.members("jobs") == 2));
        lose("CLIENT KILL", &holder, || {
            assert!(server.kill_client(&holder.client_name().unwrap()));
        });
        waiting.join().unwrap().unwrap();
    });
    assert_eq!(status(holder.try_acquire()), Status::Locked);
}

#[test]
fn a_loss_callback_may_use_its_lock() {
    let server = Server::start();
    let lock = std::sync::Arc::new(lone_lock(&server.url(), "jobs"));
    let (sender, receiver) = channel();
    let inner = std::sync::Arc::downgrade(&lock);
    lock.on_lost(Some(Box::new(move |_| {
        let lock = inner.upgrade().unwrap();
        let released = status(lock.release());
        let again = lock.acquire(Wait::For(LONG));
        sender.send((released, again)).unwrap();
    })));
    lock.acquire(wait(5_000)).unwrap();
    assert!(server.kill_client(&lock.client_name().unwrap()));
    let (released, again) = receiver.recv_timeout(LONG).unwrap();
    assert_eq!(released, Status::Lost);
    again.unwrap();
    assert!(lock.is_held());
    lock.on_lost(None);
}

#[test]
fn a_removed_loss_callback_is_not_called() {
    let server = Server::start();
    let lock = lone_lock(&server.url(), "jobs");
    let losses = watch(&lock);
    lock.acquire(wait(5_000)).unwrap();
    lock.on_lost(None);
    assert!(server.kill_client(&lock.client_name().unwrap()));
    assert!(wait_until(soon(), || !lock.is_held()));
    assert!(losses.recv_timeout(ms(100)).is_err());
    assert_eq!(status(lock.release()), Status::Lost);
}

#[test]
fn a_time_limit_has_a_grace_also_without_a_session_timeout() {
    let server = Server::start();
    let mut options = portalock::LockOptions::new();
    options.unavailable_timeout(LONG).unwrap().hold_at_most(ms(100)).unwrap();
    let (hung, begun) = (client(&server.url()).lock("jobs", options).unwrap(), Instant::now());
    hung.acquire(wait(20_000)).unwrap();
    lone_lock(&server.url(), "jobs").acquire(wait(20_000)).unwrap();
    assert!(begun.elapsed() >= ms(100 + 500), "{:?}", begun.elapsed());
    assert_eq!(status(hung.release()), Status::Lost);
}
