//! Another thread cancels or closes an acquire. It ends at once, whatever it is doing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, Status, Wait};

use crate::support::fake::Fake;
use crate::support::locks::{census, patient_lock};
use crate::support::nowhere::{UNKNOWN_HOST, unanswered_port};
use crate::support::timing::at_most;
use crate::support::{Server, field, wait_until};
use crate::{LONG, lone_lock, ms, soon, status, wait};

/// The longest time from the cancel or close to the end of the acquire.
const AT_ONCE: Duration = ms(250);

/// Starts an acquire, and ends it `pause` milliseconds after it is `under_way`. Returns its status.
/// The pause only varies what the acquire is doing at its end.
fn end(lock: &Lock, under_way: impl Fn() -> bool, pause: u64, how: impl Fn(&Lock)) -> Status {
    std::thread::scope(|scope| {
        let acquire = scope.spawn(|| (status(lock.acquire(Wait::Forever)), Instant::now()));
        assert!(wait_until(LONG, under_way), "the acquire did not start");
        std::thread::sleep(ms(pause));
        let since = Instant::now();
        how(lock);
        let (status, at) = acquire.join().unwrap();
        let took = at.saturating_duration_since(since);
        println!("  {status:?} after {took:?}");
        assert!(took < at_most(AT_ONCE), "{took:?}");
        status
    })
}

/// URLs that keep an acquire busy without end.
fn useless_urls() -> Vec<(&'static str, String)> {
    vec![
        ("a server that never answers", Fake::silent().url()),
        ("a server that closes at once", Fake::talking(drop).url()),
        ("a missing socket", "unix:///nowhere/redis.sock".into()),
        ("an address that leads nowhere", unanswered_port()),
        ("a host that does not exist", format!("redis://{UNKNOWN_HOST}")),
    ]
}

#[test]
fn a_cancel_ends_an_acquire_without_a_server() {
    for (what, url) in useless_urls() {
        println!("{what}:");
        let lock = patient_lock(&url, "jobs");
        for pause in [0, 5, 100] {
            let ended = end(&lock, || lock.holder_id().is_some(), pause, Lock::cancel);
            assert_eq!(ended, Status::Cancelled, "{what}");
        }
        // The cancel must not affect the next acquire.
        assert_ne!(status(lock.acquire(wait(100))), Status::Cancelled, "{what}");
    }
}

#[test]
fn a_close_ends_an_acquire_without_a_server() {
    for (what, url) in useless_urls() {
        println!("{what}:");
        let lock = patient_lock(&url, "jobs");
        let ended = end(&lock, || lock.holder_id().is_some(), 20, Lock::close);
        assert_eq!(ended, Status::Cancelled, "{what}");
        assert_eq!(status(lock.acquire(wait(100))), Status::Invalid, "{what}");
    }
}

#[test]
fn a_close_ends_a_wait_and_leaves_the_channel() {
    let server = Server::start();
    let (holder, waiter) =
        (patient_lock(&server.url(), "jobs"), patient_lock(&server.url(), "jobs"));
    holder.acquire(wait(5_000)).unwrap();
    let ended = end(&waiter, || census(&server.url(), "jobs") == (1, 1), 20, Lock::close);
    assert_eq!(ended, Status::Cancelled);
    assert!(wait_until(soon(), || server.members("jobs") == 1));
    assert_eq!(status(waiter.try_acquire()), Status::Invalid);
    waiter.close(); // a second close has no effect
    assert!(holder.is_held());
    holder.close();
    assert!(!holder.is_held());
    assert_eq!(status(holder.release()), Status::NotHeld);
    assert!(wait_until(soon(), || server.members("jobs") == 0));
}

/// A cancel or a close may come at the moment of a grant. The acquire may end either way, but its
/// result has to be true.
#[test]
fn a_cancel_during_a_grant_gives_a_true_result() {
    let server = Server::start();
    let client = crate::client(&server.url());
    let (mut granted, mut cancelled) = (0, 0);
    for round in 0..200 {
        let holder = crate::lock(&client, "jobs");
        holder.acquire(wait(5_000)).unwrap();
        let waiter = crate::lock(&client, "jobs");
        std::thread::scope(|scope| {
            let acquire = scope.spawn(|| waiter.acquire(Wait::Forever));
            assert!(wait_until(LONG, || server.members("jobs") == 2));
            let end = || if round % 2 == 0 { waiter.cancel() } else { waiter.close() };
            if round % 8 < 2 {
                end();
            }
            holder.release().unwrap();
            // Each round meets another moment of the hand-over.
            std::thread::sleep(Duration::from_micros(round * 5));
            end();
            match acquire.join().unwrap() {
                Ok(()) => granted += 1,
                Err(error) => {
                    assert_eq!(error.status(), Status::Cancelled, "{error}");
                    assert!(!waiter.is_held());
                    cancelled += 1;
                }
            }
        });
        drop(waiter);
        assert!(wait_until(soon(), || server.members("jobs") == 0), "{:?}", server.clients());
    }
    println!("{granted} granted, {cancelled} cancelled");
}

/// Another thread may release or lose the lock, and acquire it again, before the acquiring thread
/// wakes up. The acquire still succeeds.
#[test]
fn an_acquire_reports_a_grant_that_is_already_over() {
    let server = Server::start();
    let client = crate::client(&server.url());
    let mut connection = server.connection();
    for round in 0..300 {
        let (holder, shared) = (crate::lock(&client, "jobs"), crate::lock(&client, "jobs"));
        holder.acquire(wait(5_000)).unwrap();
        std::thread::scope(|scope| {
            let acquire = scope.spawn(|| shared.acquire(Wait::Forever));
            assert!(wait_until(LONG, || server.members("jobs") == 2));
            let id: u64 = id_of(&server, &shared.client_name().unwrap());
            holder.release().unwrap();
            while !shared.is_held() {
                std::hint::spin_loop();
            }
            if round % 2 == 0 {
                shared.release().unwrap();
            } else {
                let mut kill = redis::cmd("CLIENT");
                kill.arg("KILL").arg("ID").arg(id).query::<u64>(&mut connection).unwrap();
                assert!(wait_until(LONG, || !shared.is_held()));
            }
            if round % 4 < 2 {
                shared.acquire(wait(5_000)).unwrap();
            }
            acquire.join().unwrap().unwrap();
            if round % 4 < 2 {
                assert!(shared.is_held());
                shared.release_wait(LONG).unwrap();
            }
        });
    }
}

/// The server's id of the connection with this name.
fn id_of(server: &Server, name: &str) -> u64 {
    let clients = server.clients();
    let line = clients.iter().find(|line| field(line, "name") == name).unwrap();
    field(line, "id").parse().unwrap()
}

#[test]
fn fail_when_locked_applies_to_every_acquire() {
    let server = Server::start();
    let client = crate::client(&server.url());
    let holder = crate::lock(&client, "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let mut options = LockOptions::new();
    options.fail_when_locked(true);
    let other = client.lock("jobs", options).unwrap();
    for wait in [Wait::Default, Wait::Once, wait(10_000), Wait::Forever] {
        let begun = Instant::now();
        assert_eq!(status(other.acquire(wait)), Status::Locked, "{wait:?}");
        assert_eq!(status(other.acquire_mode(Mode::Shared, wait)), Status::Locked, "{wait:?}");
        assert!(begun.elapsed() < soon(), "{wait:?}: {:?}", begun.elapsed());
    }
    holder.release_wait(LONG).unwrap();
    other.acquire(Wait::Forever).unwrap();
}

/// The acquiring thread may have the last reference to the lock.
#[test]
fn the_acquiring_thread_may_drop_the_lock() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let mut options = ClientOptions::new();
    options.pool_size(0).unwrap();
    let client = Client::new(&server.url(), options).unwrap();
    let waiter = Arc::new(crate::lock(&client, "jobs"));
    drop(client);
    let own = waiter.clone();
    let acquire = std::thread::spawn(move || own.acquire(wait(10_000)).map(|()| own.is_held()));
    assert!(wait_until(LONG, || server.members("jobs") == 2));
    drop(waiter);
    holder.release().unwrap();
    assert_eq!(acquire.join().unwrap(), Ok(true));
    assert!(wait_until(soon(), || server.members("jobs") == 0));
    drop(holder);
    let ours = |line: &String| line.contains(" resp=3") || line.contains("-lock-");
    assert!(wait_until(LONG, || !server.clients().iter().any(ours)), "{:?}", server.clients());
}
