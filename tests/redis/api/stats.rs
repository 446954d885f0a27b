//! The counters of a client. Each operation changes the right counters by the right amount, and no
//! others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use portalock::{Client, Lock, LockOptions, Mode, Status, Wait};

use crate::support::locks::{spawn_waiter, waiting_in};
use crate::support::recipes::{semaphore, set};
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, lone_lock, ms, sharing_client, soon, status, wait};

type Numbers = BTreeMap<&'static str, i64>;

fn numbers(client: &Client) -> Numbers {
    // Other tests check the times.
    let all = client.stats().unwrap().numbers().filter(|(name, _)| !name.ends_with("_us"));
    all.map(|(name, value)| (name, i64::try_from(value).unwrap())).collect()
}

fn difference(before: &Numbers, after: &Numbers) -> Vec<(&'static str, i64)> {
    let by = |(name, value): (&&'static str, &i64)| (*name, value - before[name]);
    after.iter().map(by).filter(|(_, by)| *by != 0).collect()
}

/// Checks that `act` changes these counters by these amounts, and no others.
fn assert_changes(client: &Client, by: &[(&'static str, i64)], act: impl FnOnce()) {
    assert_changes_beside("", client, by, act);
}

/// Like [`assert_changes`], but one more counter may change.
fn assert_changes_beside(
    ignored: &str,
    client: &Client,
    by: &[(&'static str, i64)],
    act: impl FnOnce(),
) {
    let before = numbers(client);
    act();
    let mut wanted = by.to_vec();
    wanted.sort_unstable();
    // Health checks depend on how long the act takes.
    let changes = || {
        let mut changes = difference(&before, &numbers(client));
        changes.retain(|(name, _)| !["health_checks", ignored].contains(name));
        changes
    };
    // The keep-alive thread may count a moment after its work is visible.
    wait_until(soon(), || changes() == wanted);
    // No further change may follow.
    std::thread::sleep(ms(20));
    assert_eq!(changes(), wanted);
}

/// A lock of a client that has a connection in its pool.
fn warm(client: &Client, name: &str) -> Lock {
    let lock = lock(client, name);
    lock.acquire(wait(5_000)).unwrap();
    lock.release_wait(LONG).unwrap();
    lock
}

/// Acquires the lock in another thread, and calls `meanwhile` while that thread waits.
fn acquire_during<R>(
    server: &Server,
    client: &Client,
    lock: &Lock,
    meanwhile: impl FnOnce() -> R,
) -> (portalock::Result<()>, R) {
    let members = server.members(lock.name());
    std::thread::scope(|scope| {
        // The server does not see a waiter whose shared connection holds the lock.
        let is_unseen = server.member(lock.name()).is_none();
        let has_joined =
            || waiting_in(client) == 1 && (is_unseen || server.members(lock.name()) > members);
        let waiting = spawn_waiter(scope, has_joined, || lock.acquire(Wait::For(LONG)));
        server.await_answers(lock.name());
        let result = meanwhile();
        (waiting.join().unwrap(), result)
    })
}

/// The number of connections that a new member opens.
fn new_member(server: &Server) -> (&'static str, i64) {
    ("connections", server.connections_per_member() as i64)
}

fn with_each_kind_of_client(case: fn(&Server, Client)) {
    let server = Server::start();
    case(&server, client(&server.url()));
    case(&server, sharing_client(&server.url()));
}

#[test]
fn acquires_and_new_connections_are_counted() {
    with_each_kind_of_client(|server, client| {
        let lock = lock(&client, "pair");
        assert_changes(&client, &[("acquires", 1), new_member(server), ("held", 1)], || {
            lock.acquire(Wait::Default).unwrap();
        });
        assert_changes(&client, &[("held", -1)], || lock.release_wait(LONG).unwrap());
        assert_changes(&client, &[("acquires", 10)], || {
            for _ in 0..10 {
                lock.acquire(Wait::Default).unwrap();
                lock.release().unwrap();
            }
        });
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn failed_acquires_are_counted_by_their_reason() {
    with_each_kind_of_client(|server, client| {
        let holder = lone_lock(&server.url(), "busy");
        let lock = warm(&client, "busy");
        holder.acquire(Wait::Default).unwrap();
        assert_changes(&client, &[("locked", 1)], || {
            assert_eq!(status(lock.try_acquire()), Status::Locked);
        });
        assert_changes(&client, &[("timeouts", 1), ("waits", 1)], || {
            assert_eq!(status(lock.acquire(wait(60))), Status::Timeout);
        });
        assert_changes(&client, &[("cancelled", 1), ("waits", 1)], || {
            let (outcome, ()) = acquire_during(server, &client, &lock, || lock.cancel());
            assert_eq!(status(outcome), Status::Cancelled);
        });
        assert_changes(&client, &[("timeouts", 1), ("waits", 1)], || {
            let (sender, ended) = std::sync::mpsc::channel();
            let done = Box::new(move |outcome: &portalock::Result<()>| {
                sender.send(outcome.clone()).unwrap();
            });
            lock.start_acquire(None, wait(60), Some(done)).unwrap();
            assert_eq!(status(ended.recv_timeout(LONG).unwrap()), Status::Timeout);
        });
        holder.release_wait(LONG).unwrap();
    });
}

#[test]
fn a_permit_or_a_set_counts_as_one_lock() {
    let server = Server::start();
    let (own, other) = (sharing_client(&server.url()), client(&server.url()));
    let assert_changes =
        |by: &[_], act: &dyn Fn()| assert_changes_beside("connections", &own, by, act);
    for (holder, whole) in [
        (semaphore(&other, "gpu", 1), semaphore(&own, "gpu", 1)),
        (lock(&other, "b"), set(&own, &["a", "b", "c"])),
    ] {
        assert_changes(&[("acquires", 1)], &|| drop(whole.hold(Wait::For(LONG)).unwrap()));
        holder.acquire(Wait::For(LONG)).unwrap();
        assert_changes(&[("locked", 1)], &|| _ = whole.try_acquire());
        assert_changes(&[("timeouts", 1), ("waits", 1)], &|| _ = whole.acquire(wait(100)));
        let start = || whole.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
        let is_queued = || other.list("*", LONG).unwrap().iter().any(|lock| lock.waiters > 0);
        assert!(wait_until(LONG, || !is_queued()));
        assert_changes(&[("waiting", 1)], &|| {
            start();
            assert!(wait_until(LONG, is_queued));
        });
        let granted =
            [("acquires", 1), ("hand_overs", 1), ("held", 1), ("waiting", -1), ("waits", 1)];
        assert_changes(&granted, &|| holder.release().unwrap());
        assert_changes(&[("held", -1), ("losses", 1)], &|| {
            assert!(server.kill_client(&whole.client_name().unwrap()));
        });
    }
}

#[test]
fn calls_that_are_refused_at_once_are_not_counted() {
    with_each_kind_of_client(|_, client| {
        let lock = warm(&client, "never");
        lock.acquire(Wait::Default).unwrap();
        assert_changes(&client, &[], || {
            assert_eq!(status(lock.acquire(Wait::Default)), Status::Active);
            assert_eq!(status(lock.start_acquire(None, Wait::Default, None)), Status::Invalid);
            assert!(!lock.is_held() || lock.verified_age().is_some());
        });
        assert_changes(&client, &[("held", -1)], || drop(lock));
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn a_grant_after_a_crash_is_no_hand_over() {
    with_each_kind_of_client(|server, client| {
        let lock = warm(&client, "passed");
        let holder = lone_lock(&server.url(), "passed");
        holder.acquire(Wait::Default).unwrap();
        let let_in = [("acquires", 1), ("held", 1), ("waits", 1)];
        assert_changes(&client, &[let_in.as_slice(), &[("hand_overs", 1)]].concat(), || {
            acquire_during(server, &client, &lock, || holder.release().unwrap()).0.unwrap();
        });
        lock.release_wait(LONG).unwrap();

        let mut worker = Worker::spawn(&server.url(), "passed");
        worker.expect("x", "got x");
        assert_changes(&client, &let_in, || {
            acquire_during(server, &client, &lock, || worker.kill()).0.unwrap();
        });
        lock.release_wait(LONG).unwrap();
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn hand_overs_within_one_client_are_counted() {
    with_each_kind_of_client(|server, client| {
        let (first, second) = (warm(&client, "among"), lock(&client, "among"));
        first.acquire(Wait::Default).unwrap();
        // Each lock has its own connection, unless the client shares one.
        let is_alone = first.client_name().unwrap().starts_with("among");
        let mut all = vec![("acquires", 1), ("hand_overs", 1), ("waits", 1)];
        all.extend(is_alone.then(|| new_member(server)));
        assert_changes(&client, &all, || {
            acquire_during(server, &client, &second, || first.release().unwrap()).0.unwrap();
        });
    });
}

#[test]
fn readers_that_hold_together_count_no_wait() {
    with_each_kind_of_client(|server, client| {
        let elsewhere = lone_lock(&server.url(), "readers");
        elsewhere.acquire_mode(Mode::Shared, Wait::Default).unwrap();
        let lock = warm(&client, "warm");
        let reader = self::lock(&client, "readers");
        assert_changes(&client, &[("acquires", 1), ("held", 1)], || {
            reader.acquire_mode(Mode::Shared, Wait::Default).unwrap();
        });
        elsewhere.release_wait(LONG).unwrap();
        reader.release_wait(LONG).unwrap();
        drop(lock);
    });
}

#[test]
fn a_loss_is_counted_once() {
    with_each_kind_of_client(|server, client| {
        let lock = warm(&client, "lost");
        lock.acquire(Wait::Default).unwrap();
        assert_changes(&client, &[("held", -1), ("losses", 1)], || {
            assert!(server.kill_client(&lock.client_name().unwrap()));
            assert!(wait_until(soon(), || !lock.is_held()));
            assert_eq!(status(lock.verify(soon())), Status::Lost);
            assert_eq!(status(lock.release()), Status::Lost);
        });
        assert_changes(&client, &[("acquires", 1), new_member(server), ("held", 1)], || {
            lock.acquire(Wait::Default).unwrap();
        });
        lock.release_wait(LONG).unwrap();
    });
}

#[test]
fn reaped_members_and_the_wait_for_them_are_counted() {
    needs!(ClientListById, Resp3);
    with_each_kind_of_client(|server, client| {
        let lock = warm(&client, "silent");
        let mut worker = Worker::spawn(&server.url(), "silent");
        worker.expect("x", "got x");
        worker.stop();
        // The connection fetches the directory, because the waiter has never met the holder.
        let all = [("acquires", 1), ("connections", 1), ("held", 1), ("reaps", 1), ("waits", 1)];
        assert_changes(&client, &all, || lock.acquire(Wait::For(LONG)).unwrap());
        let waits = client.stats().unwrap().waits;
        assert!(waits.max() >= ms(900), "{waits:?}");
        lock.release_wait(LONG).unwrap();

        let mut worker = Worker::spawn(&server.url(), "silent");
        worker.expect("x", "got x");
        worker.stop();
        assert_changes(&client, &[("connections", 1), ("reaps", 1)], || {
            assert_eq!(client.reap_silent("silent", ms(500)).unwrap().killed, 1);
        });
    });
}

#[test]
fn pings_and_observers_count_their_connections() {
    with_each_kind_of_client(|_, client| {
        assert_changes(&client, &[("connections", 2)], || {
            client.ping(LONG).unwrap();
            client.holders("nobody", LONG).unwrap();
        });
    });
}

#[test]
fn each_message_of_a_health_check_is_counted() {
    with_each_kind_of_client(|server, client| {
        let mut options = LockOptions::new();
        options.health_check_interval(ms(100)).unwrap().session_timeout(LONG).unwrap();
        let lock = client.lock("checked", options).unwrap();
        // The first join of a connection publishes a test.
        lock.acquire(Wait::Default).unwrap();
        lock.release_wait(LONG).unwrap();
        client.flush(LONG).unwrap();
        let published = || server.command_counts().get("publish").copied().unwrap_or(0) as i64;
        let (begun, before) = (published(), numbers(&client));
        lock.acquire(Wait::Default).unwrap();
        assert!(wait_until(LONG, || published() - begun >= 3));
        lock.verify(soon()).unwrap();
        lock.release_wait(LONG).unwrap();
        // One of the messages is the `left` event.
        assert!(wait_until(soon(), || numbers(&client)["health_checks"] - before["health_checks"]
            == published() - begun - 1));
        assert!(published() - begun > 3);
    });
}

#[test]
fn an_acquire_without_a_server_counts_as_failed() {
    for make in [client, sharing_client] {
        let mut server = Server::start();
        let client = make(&server.url());
        let lock = warm(&client, "away");
        server.kill();
        assert_changes(&client, &[("failed", 2)], || {
            assert!(lock.try_acquire().is_err());
            assert!(lock.acquire(wait(50)).is_err());
        });
        assert_changes(&client, &[], || assert!(client.ping(ms(1_000)).is_err()));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn held_and_waiting_locks_can_be_read_at_any_time() {
    with_each_kind_of_client(|server, client| {
        let holder = lone_lock(&server.url(), "gauged");
        holder.acquire(Wait::Default).unwrap();
        let own = warm(&client, "own");
        own.acquire(Wait::Default).unwrap();
        let waiter = lock(&client, "gauged");
        let begun = Instant::now();
        acquire_during(server, &client, &waiter, || {
            let stats = client.stats().unwrap();
            assert_eq!((stats.held, stats.waiting), (1, 1));
            // Make the wait long enough to pass the first buckets.
            std::thread::sleep(ms(60));
            holder.release().unwrap();
        })
        .0
        .unwrap();
        let stats = client.clone().stats().unwrap();
        assert_eq!((stats.held, stats.waiting), (2, 0));
        // There has been no other wait.
        let (waits, took) = (stats.waits, begun.elapsed());
        assert!(waits.max() >= ms(50) && waits.max() <= took, "{waits:?}");
        assert_eq!((waits.sum(), waits.percentile(50.0)), (waits.max(), waits.max()));
        let below = waits.buckets().into_iter().filter(|(bound, _)| *bound < waits.max());
        assert!(below.clone().all(|(_, count)| count == 0) && below.count() > 3);
        assert_eq!(waits.buckets().last(), Some(&(Duration::from_secs(300), 1)));
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn closing_a_waiting_lock_counts_as_cancelled() {
    with_each_kind_of_client(|server, client| {
        let holder = lone_lock(&server.url(), "closed");
        holder.acquire(Wait::Default).unwrap();
        let lock = warm(&client, "closing");
        drop(lock);
        let waiter = self::lock(&client, "closed");
        assert_changes(&client, &[("cancelled", 1), ("waits", 1)], || {
            let (outcome, ()) = acquire_during(server, &client, &waiter, || waiter.close());
            assert_eq!(status(outcome), Status::Cancelled);
        });
        holder.release_wait(LONG).unwrap();
    });
}

/// Several threads use one lock at once. In the end no counter may be off by one.
#[test]
fn the_counters_add_up_under_contention() {
    with_each_kind_of_client(|server, client| {
        let rounds = 25;
        std::thread::scope(|scope| {
            for thread in 0..4 {
                let client = &client;
                scope.spawn(move || {
                    let mine = lock(client, "storm");
                    for round in 0..rounds {
                        let non_blocking = (thread + round) % 3 == 0;
                        let outcome =
                            mine.acquire(if non_blocking { Wait::Once } else { Wait::For(LONG) });
                        if outcome.is_ok() {
                            // Otherwise each thread may be done before the next one runs.
                            std::thread::sleep(std::time::Duration::from_millis(2));
                            mine.release().unwrap();
                        }
                    }
                });
            }
        });
        let stats = client.stats().unwrap();
        assert_eq!(stats.acquires + stats.locked, 4 * rounds);
        assert_eq!((stats.held, stats.waiting, stats.timeouts, stats.failed), (0, 0, 0, 0));
        assert!(stats.hand_overs <= stats.waits.count() && stats.waits.count() <= stats.acquires);
        assert!(stats.hand_overs > 0, "{stats:?}");
        assert_eq!(server.members("storm"), 0);
    });
}
