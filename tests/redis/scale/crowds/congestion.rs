//! Crowds on slow paths and at busy servers. All waiters still get the lock.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Instant;

use portalock::{Client, ClientOptions, LockOptions, Mode, Status, Wait};

use super::{NAME, held, meter, share_of_waiting, start};
use crate::support::crowd::Crowd;
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::{Server, SetAtEnd, wait_until};
use crate::{LONG, ms, wait};

const COUNT: usize = 60;

/// A crowd comes by this URL while the lock is held, and then all get the lock. A join and a
/// hand-over may take at most `most` commands each.
fn check_crowd(server: &Server, url: &str, most: f64) {
    let mut meter = meter(server);
    let holder = held(server);
    let begun = meter.begin();
    let mut crowd = Crowd::at(url, NAME, COUNT);
    crowd.begin(Mode::Exclusive, Wait::Forever);
    assert!(wait_until(LONG, || server.members(NAME) == COUNT as u64 + 1));
    let took = crowd.begun[0].elapsed();
    // The cost of a join includes the waiter's first second, with its first liveness check.
    std::thread::sleep(ms(1_000));
    let join = meter.end(begun).each(COUNT);
    println!("all have joined after {took:?}, with {:.1} commands each", join.commands);
    holder.verify(LONG).unwrap();
    let begun = (meter.begin(), Instant::now());
    holder.release().unwrap();
    crowd.drain(COUNT);
    let turn = meter.end(begun.0).each(COUNT);
    println!("all are served in {:?}, with {:.1} commands each", begun.1.elapsed(), turn.commands);
    let most = most + share_of_waiting(COUNT, crowd.begun[0]);
    assert!(join.commands <= most && turn.commands <= most, "{join:?}, {turn:?}");
}

#[test]
fn a_crowd_on_a_slow_path_gets_the_lock() {
    let server = Server::start();
    let proxy = Proxy::far(server.port(), ms(20));
    check_crowd(&server, &proxy.url(), COUNT as f64);
}

/// Another client runs scripts of about 20 ms each, without a pause.
#[test]
fn a_crowd_at_a_busy_server_gets_the_lock() {
    // A script has no clock on every version: `TIME` stands still since Redis 7.2, and `os` is new.
    const WORK: &str = "local n = 0 while n < 2000000 do n = n + 1 end";
    let server = Server::start();
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut connection = server.connection();
            while !over.load(SeqCst) {
                redis::cmd("EVAL").arg(WORK).arg(0).query::<()>(&mut connection).unwrap();
            }
        });
        let _guard = SetAtEnd(&over);
        check_crowd(&server, &server.url(), COUNT as f64);
    });
}

/// All waiters stay on the lock channel then, and each receives the messages of all others.
#[test]
fn a_crowd_without_tickets_gets_the_lock() {
    needs!(Users);
    let server = Server::start();
    let rules = ["on", ">secret", "~*", "&*", "+@all", "-incr"];
    server.run_acl(&[&["ACL", "SETUSER", "poor"], &rules[..]].concat());
    let url = format!("redis://poor:secret@127.0.0.1:{}", server.port());
    check_crowd(&server, &url, 2.0 * COUNT as f64);
}

/// A client that keeps enough connections for the whole crowd.
fn client(server: &Server) -> Client {
    let mut options = ClientOptions::new();
    options.pool_size(COUNT).unwrap();
    Client::new(&server.url(), options).unwrap()
}

/// Many locks make single attempts at the same time, while the lock is held and others wait.
#[test]
fn many_single_attempts_at_once_return_locked() {
    const ROUNDS: usize = 4;
    let server = Server::start();
    let mut meter = meter(&server);
    let holder = held(&server);
    let queue = start(&server, 10);
    meter.settle(NAME, 11);
    let client = client(&server);
    let begun = (meter.begin(), Instant::now());
    for _ in 0..ROUNDS {
        let mut crowd = Crowd::of(client.clone(), NAME, COUNT);
        crowd.begin(Mode::Exclusive, Wait::Once);
        for _ in 0..COUNT {
            assert_eq!(crowd.next().1.unwrap_err().status(), Status::Locked);
        }
    }
    let each = meter.end(begun.0).each(ROUNDS * COUNT);
    println!(
        "{ROUNDS} times {COUNT} take {:?}, {:.1} commands each",
        begun.1.elapsed(),
        each.commands
    );
    holder.verify(LONG).unwrap();
    holder.release().unwrap();
    queue.drain(10);
    // Attempts that are on the channel at the same time may receive each other's messages.
    assert!(each.commands <= 2.0 * COUNT as f64 + share_of_waiting(COUNT, begun.1), "{each:?}");
}

/// Each lock waits for 100 ms at a time, and is held for 1 ms.
#[test]
fn many_waiters_with_short_timeouts_do_not_block_the_lock() {
    let server = Server::start();
    let client = client(&server);
    let (served, inside) = (AtomicU64::new(0), AtomicBool::new(false));
    let begun = Instant::now();
    // A busy machine gets more time for the same number of grants.
    let goes_on = || {
        let time = ms(3_000);
        begun.elapsed() < if served.load(SeqCst) < 60 { at_most(time) } else { time }
    };
    let work = || {
        let lock = client.lock(NAME, LockOptions::new()).unwrap();
        while goes_on() {
            match lock.acquire(wait(100)) {
                Ok(()) => {
                    assert!(!inside.swap(true, SeqCst));
                    std::thread::sleep(ms(1));
                    inside.store(false, SeqCst);
                    lock.release().unwrap();
                    served.fetch_add(1, SeqCst);
                }
                // A reply of the busy server may take longer than 100 ms.
                Err(error) => {
                    let known = [Status::Timeout, Status::Unresponsive];
                    assert!(known.contains(&error.status()), "{error}");
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..COUNT {
            scope.spawn(work);
        }
    });
    println!("{} grants in {:?}", served.load(SeqCst), begun.elapsed());
    // A waiter that leaves calls the next one with a script, and does not wait for the reply. Only
    // the server's statistics show errors there.
    let stats: String = server.run(&["INFO", "commandstats"]);
    for eval in stats.lines().filter(|line| line.starts_with("cmdstat_eval")) {
        let failed = eval.split_once("failed_calls=");
        assert!(failed.is_none_or(|(_, count)| count.starts_with('0')), "{eval}");
    }
    assert!(served.load(SeqCst) >= 60);
}

/// Waiters that give up leave a gap in the line. No later waiter has to wait for it.
#[test]
fn waiters_behind_many_that_have_given_up_are_served() {
    let server = Server::start();
    let mut meter = meter(&server);
    let holder = held(&server);
    let first = start(&server, 10);
    meter.settle(NAME, 11);
    let middle = start(&server, 150);
    meter.settle(NAME, 161);
    let last = start(&server, 10);
    meter.settle(NAME, 171);
    for lock in &middle.locks {
        lock.cancel();
    }
    assert_eq!(middle.granted(150), 0);
    assert!(wait_until(LONG, || server.members(NAME) == 21));
    let begun = Instant::now();
    holder.release().unwrap();
    first.drain(10);
    last.drain(10);
    println!("twenty are served in {:?}, over a gap of 150", begun.elapsed());
    assert!(begun.elapsed() < at_most(ms(3_000)), "{:?}", begun.elapsed());
}
