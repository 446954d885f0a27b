//! The recovery pause of a client that notices a restart, and a server's first half second.

use std::thread;
use std::time::{Duration, Instant};

use portalock::{Lock, LockOptions, Status, Wait};

use super::of_each_kind;
use crate::support::cut_off::{GRACE, SESSION_TIMEOUT, granted};
use crate::support::locks::{client, lock, lone_lock, sharing_client, watch};
use crate::support::{Server, wait_until};
use crate::{LONG, failure, ms, status, wait};

const PAUSE: Duration = SESSION_TIMEOUT.saturating_add(GRACE);

fn use_once(lock: &Lock) {
    lock.acquire(Wait::For(LONG)).unwrap();
    lock.release_wait(LONG).unwrap();
}

/// Returns a time before the start of the new server.
fn restart(server: &mut Server) -> Instant {
    server.kill();
    let killed = Instant::now();
    server.restart();
    killed
}

/// Returns the time from a restart until `waiter` gets the lock that `holder` has held before it.
fn wait_through_restart(server: &mut Server, holder: &Lock, waiter: &Lock) -> Duration {
    holder.acquire(Wait::For(LONG)).unwrap();
    thread::scope(|scope| {
        let next = scope.spawn(|| granted(waiter));
        server.await_waiters(holder.name(), 1);
        server.await_answers(holder.name());
        let killed = restart(server);
        next.join().unwrap() - killed
    })
}

#[test]
fn a_running_client_pauses_for_every_kind_of_lock_and_its_tries_wait() {
    let mut server = Server::with(&[]);
    let (own, sharing) = (client(&server.tcp_url()), sharing_client(&server.url()));
    let options = LockOptions::new();
    let locks = [of_each_kind(&own, "own", &options), of_each_kind(&sharing, "shared", &options)];
    use_once(&lock(&own, "earlier"));
    use_once(&lock(&sharing, "earlier"));
    let killed = restart(&mut server);
    thread::scope(|scope| {
        for lock in locks.as_flattened() {
            scope.spawn(move || {
                lock.try_acquire().unwrap();
                assert!(killed.elapsed() >= PAUSE, "{}", lock.name());
            });
        }
    });
}

#[test]
fn a_timeout_in_the_pause_is_retryable_and_one_after_it_blames_the_holder() {
    let mut server = Server::with(&[]);
    let mut options = LockOptions::new();
    options.grace(ms(3_000)).unwrap();
    let locks = of_each_kind(&client(&server.url()), "job", &options);
    use_once(&locks[0]);
    restart(&mut server);
    // A new client cannot tell a restart from a first start.
    let holders = of_each_kind(&client(&server.url()), "job", &options);
    thread::scope(|scope| {
        for (lock, holder) in locks.iter().zip(&holders) {
            scope.spawn(move || {
                holder.acquire(Wait::For(LONG)).unwrap();
                let error = failure(lock.acquire(wait(100)));
                assert!(error.status() == Status::Server && error.is_retryable(), "{error}");
                assert!(error.to_string().contains("the recovery pause"), "{error}");
                // A binding reports this to threads that wait for the same object.
                assert_eq!(lock.outage().map(|(why, _)| why.status()), Some(Status::Server));
                assert_eq!(status(lock.acquire(wait(10_000))), Status::Timeout);
            });
        }
    });
}

#[test]
fn a_waiter_pauses_for_the_longer_times_of_the_holder() {
    let mut server = Server::with(&[]);
    let grace = ms(4_000);
    let slow = client(&server.url()).lock("job", LockOptions::new().grace(grace).unwrap().clone());
    let waiter = lone_lock(&server.url(), "job");
    let waited = wait_through_restart(&mut server, &slow.unwrap(), &waiter);
    assert!(waited >= SESSION_TIMEOUT + grace, "{waited:?}");
}

#[test]
fn without_info_a_waiter_pauses_after_its_connection_has_broken() {
    let mut server = Server::with(&[("rename-command", "INFO hidden")]);
    let [holder, waiter] = [(); 2].map(|()| lone_lock(&server.url(), "job"));
    let waited = wait_through_restart(&mut server, &holder, &waiter);
    assert!(waited >= PAUSE, "{waited:?}");
}

#[test]
fn a_killed_connection_causes_no_pause() {
    let server = Server::with(&[]);
    // With these times, a pause would outlast the test.
    let mut options = LockOptions::new();
    options.grace(LONG * 100).unwrap();
    let [holder, waiter] =
        [(); 2].map(|()| client(&server.url()).lock("job", options.clone()).unwrap());
    let losses = watch(&holder);
    let _covered = holder.hold(Wait::For(LONG)).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| waiter.acquire(Wait::For(LONG)).unwrap());
        server.await_waiters("job", 1);
        assert!(server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]) >= 2);
    });
    losses.recv_timeout(LONG).unwrap();
}

#[test]
fn nobody_holds_in_the_first_half_second_and_no_timeout_counts_it() {
    let mut server = Server::with(&[]);
    let url = server.url();
    let before = restart(&mut server);
    let options = LockOptions::new();
    let [tried, timed] = ["a", "b"].map(|stem| of_each_kind(&client(&url), stem, &options));
    thread::scope(|scope| {
        for (locks, limit) in [(&tried, 0), (&timed, 300)] {
            for lock in locks {
                scope.spawn(move || {
                    lock.acquire(wait(limit)).unwrap();
                    assert!(before.elapsed() >= GRACE, "{}", lock.name());
                });
            }
        }
    });
}

#[test]
fn an_open_connection_asks_for_no_info() {
    let server = Server::with(&[]);
    let lock = lone_lock(&server.url(), "job");
    use_once(&lock);
    let before = server.command_counts()["info"];
    (0..10).for_each(|_| use_once(&lock));
    assert!(wait_until(LONG, || server.members("job") == 0));
    // The test's own earlier question counts too.
    assert_eq!(server.command_counts()["info"], before + 1);
}
