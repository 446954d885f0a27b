//! The period of `hold_at_least` is on the server, and outlives its holder.

use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, Status, Wait};

use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, ms, status};

fn at_least(span: Duration) -> LockOptions {
    LockOptions::new().hold_at_least(span).unwrap().clone()
}

/// Acquires, and waits until the server has the period.
fn held(lock: Lock) -> Lock {
    lock.acquire(Wait::For(LONG)).unwrap();
    lock.verify(LONG).unwrap();
    lock
}

#[test]
fn a_period_outlives_the_connection_of_its_holder() {
    let server = Server::start();
    let shared = ClientOptions::new().shared_connection(true).clone();
    let (own, shared) = (client(&server.url()), Client::new(&server.url(), shared).unwrap());
    let (other, span, begun) = (client(&server.url()), ms(1_500), Instant::now());
    let holders = [
        own.lock("writer", at_least(span)),
        shared.lock("shared", at_least(span)),
        shared.lock("reader", LockOptions::new().mode(Mode::Shared).clone()),
        shared.lock("reader", at_least(span).mode(Mode::Shared).clone()),
        own.lock_set([("set-a", Mode::Exclusive), ("set-b", Mode::Shared)], at_least(span)),
        own.semaphore("permit", 1, at_least(span)),
    ];
    let holders = holders.map(|lock| held(lock.unwrap()));
    server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    assert!(wait_until(LONG, || holders.iter().all(|holder| !holder.is_held())));
    let names = ["writer", "shared", "reader", "set-a", "set-b"].map(|name| lock(&other, name));
    let permit = other.semaphore("permit", 1, LockOptions::new()).unwrap();
    std::thread::scope(|scope| {
        for next in names.iter().chain([&permit]) {
            scope.spawn(move || {
                next.acquire(Wait::For(LONG)).unwrap();
                assert!(begun.elapsed() >= span, "{}", next.name());
            });
        }
    });
}

#[test]
fn a_short_period_of_a_reader_does_not_end_the_long_one_of_another() {
    let server = Server::start();
    let own = client(&server.url());
    for span in [LONG * 10, ms(1)] {
        held(own.lock("cache", at_least(span).mode(Mode::Shared).clone()).unwrap());
    }
    server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    assert_eq!(
        status(lock(&client(&server.url()), "cache").acquire(Wait::For(ms(200)))),
        Status::Timeout
    );
}

#[test]
fn a_set_that_fails_leaves_no_period() {
    let server = Server::start();
    let own = client(&server.url());
    let _taken = held(lock(&own, "b"));
    let set = own.lock_set([("a", Mode::Exclusive), ("b", Mode::Exclusive)], at_least(LONG * 10));
    assert_eq!(status(set.unwrap().try_acquire()), Status::Locked);
    held(lock(&own, "a"));
}
