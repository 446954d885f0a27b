//! Paths that are slow or silent in one direction, and users without the necessary rights. An
//! acquire that cannot succeed ends at once, however long it may wait.

use std::time::Instant;

use portalock::{Status, Wait};

use crate::support::locks::patient_lock;
use crate::support::proxy::{Direction, Proxy};
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, failure, lone_lock, ms, soon, together, wait};

#[test]
fn waiters_on_slow_paths_are_served_in_order() {
    let server = Server::start();
    let proxies = [(); 3].map(|()| Proxy::unsteady(server.port(), ms(300)));
    let holder = lone_lock(&server.url(), "slow");
    holder.acquire(wait(5_000)).unwrap();
    let mut waiters = Vec::new();
    for (number, proxy) in proxies.iter().enumerate() {
        let mut waiter = Worker::spawn(&proxy.url(), "slow");
        waiter.tell("x 60000");
        server.await_waiters("slow", 1 + number as u64);
        waiters.push(waiter);
    }
    server.await_answers("slow");
    holder.release().unwrap();
    for waiter in &mut waiters {
        waiter.await_line("got x", LONG);
        waiter.expect("r", "released");
    }
}

/// The first waiter cannot receive pings any more. It is not reaped, because its own messages still
/// arrive. It ends its connection itself when a reply is overdue for longer than the connect
/// timeout.
fn a_waiter_that_receives_nothing_blocks_for_a_bounded_time() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let holder = lone_lock(&server.url(), "half");
    holder.acquire(wait(5_000)).unwrap();
    let mut waiters = [proxy.url(), server.url()]
        .map(|url| Worker::spawn_with(&url, "half", &["connect_ms=1000"]));
    for (number, waiter) in waiters.iter_mut().enumerate() {
        waiter.tell("x 60000");
        server.await_waiters("half", 1 + number as u64);
    }
    server.await_answers("half");
    proxy.swallow(&[Direction::ToClient]);
    holder.release().unwrap();
    let took = waiters[1].await_line("got x", LONG);
    println!("next after {took:?}");
    assert!(took < at_most(ms(1_000 + 4_000)), "{took:?}");
    assert!(waiters[0].is_silent(ms(100)));
}

/// The waiter's connection falls silent, but new connections work. So the waiter reconnects. Its
/// old connection, which the server still counts, may not block the lock for long.
fn a_waiter_replaces_a_silent_connection() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let holder = lone_lock(&server.url(), "half");
    holder.acquire(wait(5_000)).unwrap();
    let mut waiter = Worker::spawn_with(&proxy.url(), "half", &["connect_ms=1000"]);
    waiter.tell("x 30000");
    server.await_waiters("half", 1);
    server.await_answers("half");
    proxy.silence_open_connections();
    // The holder, and the waiter's old and new connection.
    assert!(wait_until(at_most(ms(3_000)), || server.members("half") == 3));
    assert!(waiter.is_silent(ms(300)), "the lock is held");
    holder.release().unwrap();
    let took = waiter.await_line("got x", LONG);
    println!("granted after {took:?}");
    assert!(took < at_most(crate::PASSED.end), "{took:?}");
}

#[test]
fn waiters_on_silent_paths_do_not_block_for_long() {
    together(&[
        a_waiter_that_receives_nothing_blocks_for_a_bounded_time,
        a_waiter_replaces_a_silent_connection,
    ]);
}

/// Checks that an acquire ends at once if waiting cannot help.
fn assert_ends_at_once(url: &str, expected: Status) {
    let lock = patient_lock(url, "jobs");
    for wait in [wait(15_000), Wait::Forever, Wait::Once] {
        let begun = Instant::now();
        let error = failure(lock.acquire(wait));
        println!("{:?} after {:?}: {error}", error.status(), begun.elapsed());
        assert_eq!(error.status(), expected, "{error}");
        assert!(!error.is_retryable());
        assert!(begun.elapsed() < soon(), "{:?}", begun.elapsed());
    }
}

#[test]
fn a_missing_right_ends_an_acquire_at_once() {
    needs!(ChannelRules);
    let server = Server::start();
    for (user, rules) in [
        ("mute", "&* +@all -publish"),
        ("deaf", "&* +@all -subscribe"),
        ("elsewhere", "resetchannels &others* +@all"),
    ] {
        let words = format!("ACL SETUSER {user} on >pw ~* {rules}");
        server.run_acl(&words.split(' ').collect::<Vec<_>>());
        let url = format!("redis://{user}:pw@127.0.0.1:{}", server.port());
        if user != "mute" {
            assert_ends_at_once(&url, Status::Denied);
            continue;
        }
        // To acquire a free lock takes no message, but to wait does.
        let holder = lone_lock(&server.url(), "jobs");
        holder.acquire(wait(5_000)).unwrap();
        assert_ends_at_once(&url, Status::Denied);
    }
}

/// The server ends the connections of a deleted user, and the next login fails.
#[test]
fn a_deleted_user_ends_a_waiting_acquire() {
    needs!(Users);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "fired", "on", ">pw", "~*", "&*", "+@all"]);
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let url = format!("redis://fired:pw@127.0.0.1:{}", server.port());
    let lock = lone_lock(&url, "jobs");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| failure(lock.acquire(wait(20_000))));
        assert!(wait_until(LONG, || server.members("jobs") == 2));
        let begun = Instant::now();
        server.run::<()>(&["ACL", "DELUSER", "fired"]);
        let error = waiting.join().unwrap();
        assert_eq!(error.status(), Status::Auth, "{error}");
        // The waiter allows `connect_timeout` for new credentials.
        assert!(begun.elapsed() < ms(5_000) + soon(), "{:?}", begun.elapsed());
    });
    assert!(holder.is_held());
}
