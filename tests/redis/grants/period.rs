//! The period of `hold_at_least` is on the server, and outlives its holder.

use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, Status, Wait};

use crate::support::locks::sharing_client;
use crate::support::proxy::Proxy;
use crate::support::reconnect::{options, settle, settled};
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

#[cfg(feature = "internals")]
#[test]
fn the_next_writer_of_a_shared_connection_waits_for_the_period() {
    let server = Server::start();
    let own = sharing_client(&server.url());
    let (first, next) = (held(lock(&own, "job")), lock(&own, "job"));
    let (sender, granted) = std::sync::mpsc::channel();
    let done = move |outcome: &portalock::Result<()>| sender.send(outcome.is_ok()).unwrap();
    next.start_acquire(None, Wait::For(LONG), Some(Box::new(done))).unwrap();
    // The request has reached the connection by then.
    assert!(granted.recv_timeout(ms(100)).is_err());
    let begun = Instant::now();
    assert!(first.store_period(ms(500), LONG).unwrap());
    first.release().unwrap();
    assert!(granted.recv().unwrap() && begun.elapsed() >= ms(500));
}

#[cfg(feature = "internals")]
#[test]
fn a_writer_that_is_late_cancels_only_its_own_period() {
    let server = Server::start();
    let own = client(&server.url());
    let [late, latest] = [ms(1), LONG * 10].map(|span| {
        let holder = held(lock(&own, "job"));
        assert!(holder.store_period(span, LONG).unwrap());
        let (channel, holder_id) = ("job".to_owned(), holder.holder_id().unwrap());
        let periods = [portalock::StoredEntry {
            channel,
            mode: Mode::Exclusive,
            holder: holder_id,
            is_period: true,
        }];
        holder.release_wait(LONG).unwrap();
        periods
    });
    own.remove_entries(&late, LONG).unwrap();
    assert_eq!(status(lock(&own, "job").try_acquire()), Status::Locked);
    own.remove_entries(&latest, LONG).unwrap();
    held(lock(&own, "job"));
}

#[cfg(feature = "internals")]
#[test]
fn a_dead_reader_does_not_inherit_a_period_in_a_new_term() {
    let server = Server::with_debug();
    settle(&server);
    let (own, proxy) = (client(&server.url()), Proxy::before(server.open_port()));
    let [reader, dead] = [&own, &client(&proxy.url())]
        .map(|client| held(client.lock("job", options().mode(Mode::Shared).clone()).unwrap()));
    assert!(reader.store_period(Duration::from_secs(20 * 3_600), LONG).unwrap());
    dead.verify(LONG).unwrap();
    proxy.hold();
    assert!(server.kill_client(&dead.client_name().unwrap()));
    server.run::<()>(&["DEBUG", "CHANGE-REPL-ID"]);
    reader.verify(LONG).unwrap();
    reader.release_wait(LONG).unwrap();
    // The eviction ends the period, but cannot tell the reader that is away.
    assert!(own.evict("job", LONG).err().is_none_or(|error| error.status() == Status::Unclear));
    held(lock(&own, "job"));
}

#[cfg(feature = "internals")]
#[test]
fn a_release_after_a_reset_frees_the_lock_at_the_end_of_the_period() {
    let server = settled();
    for (name, has_returned) in [("returned", true), ("away", false)] {
        let proxy = Proxy::before(server.port());
        let own = client(&proxy.url());
        let holder = held(own.lock(name, options().grace(LONG * 10).unwrap().clone()).unwrap());
        assert!(holder.store_period(LONG, LONG).unwrap());
        if !has_returned {
            proxy.hold();
        }
        assert!(server.kill_client(&holder.client_name().unwrap()));
        assert!(!has_returned || wait_until(LONG, || own.stats().unwrap().returns == 1));
        if has_returned {
            holder.release_wait(LONG).unwrap();
        } else {
            holder.release().unwrap();
            // The release must not reach the server on the old connection.
            proxy.silence_open_connections();
            proxy.resume();
        }
        let key = format!("{name}-lock-hold");
        assert!(wait_until(LONG, || server.run::<Vec<String>>(&["HKEYS", &key]) == ["period"]));
        assert!(ms(server.run(&["PTTL", &key])) <= LONG, "{name}");
    }
}

#[test]
fn an_acquire_that_a_period_refuses_names_it_and_its_end() {
    let server = Server::start();
    let own = client(&server.url());
    let daily = at_least(Duration::from_secs(20 * 3_600)).linger(false).clone();
    held(own.lock("report", daily).unwrap()).release_wait(LONG).unwrap();
    for wait in [Wait::Once, Wait::For(ms(300))] {
        let error = lock(&own, "report").acquire(wait).unwrap_err();
        assert!(error.message().contains("a hold period that ends in 19h 59m"), "{error}");
    }
}

#[test]
fn a_job_that_has_not_started_gives_its_period_back() {
    let server = settled();
    let (own, shared) = (client(&server.url()), sharing_client(&server.url()));
    let set = [("set-a", Mode::Exclusive), ("set-b", Mode::Exclusive)];
    let long = || at_least(LONG * 10);
    for is_lost in [false, true] {
        let holders = [
            own.lock("writer", long()),
            own.lock("reserved", options().hold_at_least(LONG * 10).unwrap().clone()),
            shared.lock("shared", long()),
            own.lock_set(set, long()),
            own.semaphore("permit", 2, long()),
        ];
        let holders = holders.map(|lock| held(lock.unwrap()));
        if is_lost {
            server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
            assert!(wait_until(LONG, || holders.iter().filter(|it| it.is_held()).count() == 1));
        }
        let lost = holders.iter().filter(|holder| holder.release_unused().is_err()).count();
        assert_eq!(lost, if is_lost { 4 } else { 0 });
        let periods = || server.run::<Vec<String>>(&["KEYS", "*-lock-hold"]);
        // A process may end right after the call.
        assert!(!is_lost || periods().iter().all(|key| key.starts_with("reserved")));
        assert!(wait_until(LONG, || periods().is_empty()));
    }
}

#[test]
fn the_period_of_a_job_that_has_run_is_not_given_back() {
    let server = Server::start();
    let own = client(&server.url());
    for lock in
        [own.lock("job", at_least(LONG * 10)), own.semaphore("permit", 1, at_least(LONG * 10))]
    {
        let lock = held(lock.unwrap());
        lock.release().unwrap();
        assert_eq!(status(lock.release_unused()), Status::NotHeld);
        // Nor by a later acquire that is given up.
        let mut future = Box::pin(lock.hold_async(Wait::Forever));
        assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(future);
        assert_eq!(status(lock.acquire(Wait::For(ms(200)))), Status::Timeout);
    }
    assert_eq!(server.run::<Vec<String>>(&["KEYS", "*-lock-hold"]).len(), 2);
}

#[test]
fn the_period_of_a_lost_hold_is_not_given_back_after_an_ordinary_release() {
    let server = Server::start();
    let own = client(&server.url());
    for lock in
        [own.lock("job", at_least(LONG * 10)), own.semaphore("permit", 1, at_least(LONG * 10))]
    {
        let lock = lock.unwrap();
        let hold = lock.hold(Wait::For(LONG)).unwrap();
        hold.verify(LONG).unwrap();
        server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
        assert!(wait_until(LONG, || !hold.is_held()));
        assert_eq!([status(lock.release()), status(hold.release_unused())], [Status::Lost; 2]);
    }
    assert_eq!(server.run::<Vec<String>>(&["KEYS", "*-lock-hold"]).len(), 2);
}

#[test]
fn a_future_that_is_dropped_after_its_grant_leaves_no_period() {
    let server = Server::start();
    let own = client(&server.url());
    let (first, next) = (held(lock(&own, "job")), own.lock("job", at_least(LONG * 10)).unwrap());
    let mut future = Box::pin(next.hold_async(Wait::Forever));
    assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    first.release().unwrap();
    assert!(wait_until(LONG, || server.run(&["EXISTS", "job-lock-hold"])));
    drop(future);
    held(first);
}

#[test]
fn a_holder_that_returns_sends_the_period_that_its_old_connection_has_lost() {
    let server = settled();
    let own = client(&server.url());
    let holder =
        held(own.lock("job", options().hold_at_least(LONG * 10).unwrap().clone()).unwrap());
    assert!(server.run::<bool>(&["HDEL", "job-lock-hold", "period"]));
    assert!(server.kill_client(&holder.client_name().unwrap()));
    assert!(wait_until(LONG, || server.run(&["HEXISTS", "job-lock-hold", "period"])));
}
