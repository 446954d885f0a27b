//! Locks over the memory transport (`memory://name`), which needs no server.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Instant;

use portalock::{Mode, Status, Wait};

use crate::support::locks::{census, come_in_order_by, waiting_in};
use crate::support::wait_until;
use crate::{
    LONG, client, come_in_order, fenced_lock, lock, lone_lock, lone_locks, ms, sharing_client,
    soon, status, wait,
};

#[test]
fn a_lock_can_be_acquired_and_released_repeatedly() {
    let client = client("memory://again");
    assert!(client.ping(LONG).unwrap() < LONG);
    let lock = lock(&client, "job");
    for _ in 0..100 {
        lock.acquire(wait(5_000)).unwrap();
        lock.verify(LONG).unwrap();
        lock.release_wait(LONG).unwrap();
    }
    let stats = client.stats().unwrap();
    assert_eq!((stats.acquires, stats.held, stats.losses), (100, 0, 0));
    assert_eq!(census("memory://again", "job"), (0, 0));
}

#[test]
fn only_urls_of_the_same_name_share_locks() {
    let holder = lone_lock("memory://one", "job");
    holder.acquire(wait(5_000)).unwrap();
    assert_eq!(status(lone_lock("memory://one", "job").try_acquire()), Status::Locked);
    lone_lock("memory://one", "other job").try_acquire().unwrap();
    lone_lock("memory://two", "job").try_acquire().unwrap();
    // Names are case-sensitive, and escapes are decoded.
    lone_lock("memory://One", "job").try_acquire().unwrap();
    assert_eq!(status(lone_lock("memory://%6fne", "job").try_acquire()), Status::Locked);
}

#[test]
fn each_test_name_is_a_server_of_its_own() {
    let urls = [
        "TestOrders",
        "TestOrders/busy",
        "TestOrders/lost#01",
        "TestOrders/lost#02",
        "Shop::OrderTest",
        "test_0001_charges once",
        "./spec/order_spec.rb[1:2]",
    ]
    .map(|name| format!("memory://{name}"));
    let holders = urls.each_ref().map(|url| lone_lock(url, "job"));
    for (url, holder) in urls.iter().zip(&holders) {
        holder.try_acquire().unwrap();
        assert_eq!(status(lone_lock(url, "job").try_acquire()), Status::Locked, "{url}");
    }
}

#[test]
fn waiters_are_served_in_order() {
    come_in_order("memory://order", &lone_locks("memory://order", "queue", 5));
}

#[test]
fn a_long_line_is_served_in_order() {
    come_in_order("memory://line", &lone_locks("memory://line", "queue", 34));
}

#[test]
fn waiters_on_a_shared_connection_are_served_in_order() {
    let client = sharing_client("memory://shared");
    let locks: Vec<_> = (0..5).map(|_| lock(&client, "queue")).collect();
    // All waiters share one member of the channel, so only the client can count them.
    come_in_order_by(&locks, || waiting_in(&client), || {});
    assert_eq!(client.stats().unwrap().connections, 1);
}

#[test]
fn readers_hold_together_and_exclude_a_writer() {
    let locks: Vec<_> = (0..3).map(|_| lone_lock("memory://readers", "job")).collect();
    for reader in &locks[..2] {
        reader.acquire_mode(Mode::Shared, wait(5_000)).unwrap();
    }
    assert_eq!(status(locks[2].try_acquire()), Status::Locked);
    locks[0].release().unwrap();
    assert_eq!(status(locks[2].try_acquire()), Status::Locked);
    locks[1].release().unwrap();
    locks[2].acquire(wait(5_000)).unwrap();
    assert_eq!(status(locks[0].try_acquire_shared()), Status::Locked);
}

#[test]
fn a_wait_ends_at_its_timeout_or_by_a_cancel() {
    let holder = lone_lock("memory://waits", "job");
    holder.acquire(wait(5_000)).unwrap();
    let waiter = lone_lock("memory://waits", "job");
    let begun = Instant::now();
    assert_eq!(status(waiter.acquire(wait(200))), Status::Timeout);
    assert!((ms(200)..LONG).contains(&begun.elapsed()));
    assert!(wait_until(LONG, || census("memory://waits", "job") == (1, 0)));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(Wait::Forever));
        assert!(wait_until(LONG, || census("memory://waits", "job") == (1, 1)));
        waiter.cancel();
        assert_eq!(status(waiting.join().unwrap()), Status::Cancelled);
    });
    assert!(wait_until(soon(), || census("memory://waits", "job") == (1, 0)));
}

#[test]
fn fencing_tokens_rise_over_clients() {
    let tokens = [(); 5].map(|()| {
        let lock = fenced_lock(&client("memory://fenced"), "job");
        lock.hold(wait(5_000)).unwrap().fencing_token().unwrap()
    });
    assert!(tokens.is_sorted_by(|before, after| before < after), "{tokens:?}");
}

#[test]
fn a_holder_that_answers_is_not_reaped() {
    let holder = lone_lock("memory://reaped", "job");
    holder.acquire(wait(5_000)).unwrap();
    let reaped = client("memory://reaped").reap_silent("job", LONG).unwrap();
    assert_eq!((reaped.alive, reaped.killed), (1, 0));
    assert!(holder.is_held());
}

#[test]
fn the_doctor_names_the_memory_transport() {
    let findings = client("memory://ill").examine(Some("job"), LONG).unwrap();
    let server = findings.iter().find(|finding| finding.subject == "server").unwrap();
    assert!(server.found.starts_with("memory "), "{server:?}");
    assert!(findings.iter().any(|finding| finding.subject == "rights"), "{findings:?}");
}

/// Some threads have their own connections, and others share one.
#[test]
fn eight_threads_never_hold_a_lock_together() {
    let url = "memory://storm";
    let sharing = sharing_client(url);
    let mut locks: Vec<_> = (0..4).map(|_| lone_lock(url, "job")).collect();
    locks.extend((0..4).map(|_| lock(&sharing, "job")));
    let (inside, entered) = (AtomicU64::new(0), AtomicU64::new(0));
    std::thread::scope(|scope| {
        for lock in &locks {
            scope.spawn(|| {
                for _ in 0..50 {
                    lock.acquire(Wait::For(LONG)).unwrap();
                    assert_eq!(inside.fetch_add(1, SeqCst), 0);
                    std::thread::yield_now();
                    assert_eq!(inside.fetch_sub(1, SeqCst), 1);
                    entered.fetch_add(1, SeqCst);
                    lock.release().unwrap();
                }
            });
        }
    });
    assert_eq!(entered.load(SeqCst), 400);
}
