//! Members that are counted and do not answer.

use std::time::Instant;

use portalock::Wait;

use crate::support::cut_off::{Topology, side_by_side};
use crate::support::process::alone;
use crate::support::proxy::BOTH_WAYS;
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, PASSED, client, logged, lone_lock, ms, soon, wait};

/// When the waiter comes to a holder that is stopped.
#[derive(Clone, Copy, Debug)]
enum Comes {
    /// Before the stop, so that it may not have met the holder yet.
    JustBefore,
    /// Before the stop, and the holder has answered it.
    Before,
    /// After the stop, with this order.
    After(&'static str),
}

/// The upper bounds of the times have 2 s of slack.
#[test]
fn a_stopped_holder_is_reaped_only_after_its_time_and_told_later() {
    // The options of both, the waiter, the time until its grant, and the least time for which the
    // holder is stopped.
    let rows: [(&[&str], _, _, _); 4] = [
        (&[], Comes::After("x 20000"), (PASSED.start, PASSED.end), 0),
        (&[], Comes::JustBefore, (ms(0), PASSED.end), 10_000),
        (&["session_ms=1000"], Comes::After("try"), (ms(1_500), ms(4_500)), 0),
        (&["unavailable_ms=200"], Comes::Before, (ms(3_500), PASSED.end), 0),
    ];
    side_by_side(&rows, |(options, comes, (least, most), stopped), name| {
        let server = Server::start();
        let [mut holder, mut waiter] =
            [(); 2].map(|()| Worker::spawn_with(&server.url(), name, options));
        holder.expect("x", "got x");
        waiter.expect("ready", "ready");
        if let Comes::JustBefore | Comes::Before = comes {
            waiter.tell("x 20000");
            server.await_waiters(name, 1);
        }
        if let Comes::Before = comes {
            server.await_answers(name);
        }
        holder.stop();
        let begun = Instant::now();
        if let Comes::After(order) = comes {
            waiter.tell(order);
        }
        waiter.await_line("got x", LONG);
        let took = begun.elapsed();
        assert!((least..at_most(most)).contains(&took), "{took:?}");
        std::thread::sleep(ms(stopped).saturating_sub(took));
        holder.cont();
        holder.await_line("lost", LONG);
        holder.expect("r", "Lost");
        holder.expect("r", "NotHeld");
        waiter.expect("r", "released");
    });
}

#[test]
fn a_holder_stopped_below_the_timeout_keeps_its_lock() {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "spared");
    holder.expect("x", "got x");
    let lock = lone_lock(&server.url(), "spared");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| lock.acquire(wait(4_000)));
        for _ in 0..4 {
            holder.stop();
            std::thread::sleep(ms(500));
            holder.cont();
            std::thread::sleep(ms(400));
        }
        assert!(waiting.join().unwrap().is_err());
    });
    holder.expect("r", "released");
}

/// When the waiter goes on, its deadline has passed, but the answers are already in its socket.
#[test]
fn a_waiter_that_was_stopped_reaps_no_member() {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "patient");
    let mut waiter = Worker::spawn(&server.url(), "patient");
    holder.expect("x", "got x");
    for pause in [100, 1_200, 3_000] {
        waiter.tell("x 9000");
        assert!(wait_until(soon(), || server.members("patient") == 2));
        // The stops come at different times of the wait.
        std::thread::sleep(ms(pause / 10));
        waiter.stop();
        std::thread::sleep(ms(pause));
        waiter.cont();
        assert!(waiter.is_silent(ms(500)));
        holder.expect("r", "released");
        waiter.await_line("got x", LONG);
        waiter.expect("r", "released");
        holder.expect("x", "got x");
    }
    holder.expect("r", "released");
}

#[test]
fn a_reap_scan_spares_locks_with_longer_names() {
    let server = Server::start();
    let mut silent = Worker::spawn(&server.url(), "a");
    silent.expect("x", "got x");
    let neighbours = ["a-lock", "a-lock-b", "a-lock-0123456789abcdef0123456789abcdef", "a b"];
    let mut stopped = Vec::new();
    for name in neighbours {
        let mut neighbour = Worker::spawn(&server.url(), name);
        neighbour.expect("x", "got x");
        neighbour.stop();
        stopped.push(neighbour);
    }
    silent.stop();
    let lock = lone_lock(&server.url(), "a");
    lock.acquire(Wait::For(LONG)).unwrap();
    for (name, neighbour) in neighbours.into_iter().zip(&mut stopped) {
        assert_eq!(server.members(name), 1, "{name}");
        neighbour.cont();
        neighbour.expect("r", "released");
    }
}

#[test]
fn observers_report_silent_members_and_reap_silent_ends_them() {
    let server = Server::start();
    let client = client(&server.url());
    let mut holder = Worker::spawn(&server.url(), "looked at");
    holder.expect("x", "got x");
    let reaped = client.reap_silent("looked at", ms(800)).unwrap();
    assert_eq!((reaped.alive, reaped.killed), (1, 0));
    holder.stop();
    let error = client.holders("looked at", ms(400)).unwrap_err();
    assert_eq!(error.status(), portalock::Status::Unclear);
    assert_eq!(server.members("looked at"), 1, "the observer ended the holder");
    let reaped = client.reap_silent("looked at", ms(800)).unwrap();
    assert_eq!((reaped.alive, reaped.killed), (0, 1));
    assert_eq!(client.holders("looked at", LONG).unwrap(), []);
}

/// Such a waiter goes on waiting, and logs the refusal only once.
#[test]
fn a_waiter_that_may_not_reap_logs_one_warning() {
    needs!(Subcommands);
    alone(logs_one_warning);
}

fn logs_one_warning() {
    logged::begin();
    let server = Server::start();
    // A reap scan needs both commands.
    for (user, denied) in [("meek", "-client|kill"), ("blind", "-client|list")] {
        let rules = format!("ACL SETUSER {user} on >pw ~* &* +@all {denied}");
        server.run_acl(&rules.split(' ').collect::<Vec<_>>());
        let mut holder = Worker::spawn_with(&server.url(), user, &["session_ms=1000"]);
        holder.expect("x", "got x");
        holder.stop();
        let url = format!("redis://{user}:pw@127.0.0.1:{}", server.port());
        assert!(lone_lock(&url, user).acquire(wait(4_500)).is_err());
        assert_eq!(server.members(user), 1);
    }
    assert_eq!(logged::levels_of("the server refuses").len(), 1);
}

/// Each acquire comes to the lock channel only when the one before it gives up.
#[test]
fn overlapping_short_acquires_get_past_a_dead_host() {
    let server = Server::start();
    side_by_side(&[false, true], |shares, name| {
        let network = Topology::of(&server).network();
        let holder = lone_lock(&network.url, name);
        holder.acquire(wait(5_000)).unwrap();
        network.silence(BOTH_WAYS);
        let connect = if shares { crate::sharing_client } else { client };
        let (client, passed) = (connect(&server.url()), std::sync::OnceLock::new());
        let end = Instant::now() + ms(20_000);
        std::thread::scope(|scope| {
            for _ in 0..10 {
                scope.spawn(|| {
                    let next = crate::lock(&client, name);
                    while passed.get().is_none() && Instant::now() < end {
                        if next.acquire(wait(300)).is_ok() {
                            passed.get_or_init(Instant::now);
                        }
                    }
                });
                // Spread the threads over one timeout, so that their acquires overlap.
                std::thread::sleep(ms(30));
            }
        });
        assert!(passed.get().is_some_and(|at| *at < end));
    });
}

/// Each acquire is the first of its client for only 20 ms, which is less than a reap scan takes.
#[test]
fn a_stream_of_cancelled_acquires_on_a_shared_connection_gets_past_a_stopped_holder() {
    let server = Server::start();
    side_by_side(&[false, true], |reconnect, name| {
        let mut holder = Worker::spawn(&server.url(), name);
        holder.expect("x", "got x");
        holder.stop();
        let client = crate::sharing_client(&server.url());
        let mut options = portalock::LockOptions::new();
        options.reconnect(reconnect);
        let (end, passed) = (Instant::now() + 3 * LONG, std::sync::OnceLock::new());
        let mut waiting = std::collections::VecDeque::new();
        std::thread::scope(|scope| {
            while passed.get().is_none() && Instant::now() < end {
                let lock = std::sync::Arc::new(client.lock(name, options.clone()).unwrap());
                let (own, passed) = (lock.clone(), &passed);
                scope.spawn(move || own.acquire(Wait::For(LONG)).map(|_| passed.set(())));
                waiting.push_back(lock);
                if waiting.len() > 20 {
                    waiting.pop_front().unwrap().cancel();
                }
                std::thread::sleep(ms(20));
            }
            for lock in waiting.drain(..) {
                lock.cancel();
            }
        });
        assert!(passed.get().is_some());
    });
}

#[test]
fn an_acquire_behind_an_ended_one_of_its_client_learns_why_nobody_reaps() {
    needs!(Subcommands);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "meek", "on", ">pw", "~*", "&*", "+@all", "-client|kill"]);
    let mut holder = Worker::spawn_with(&server.url(), "cause", &["unavailable_ms=1000"]);
    holder.expect("x", "got x");
    holder.stop();
    let client = crate::sharing_client(&format!("redis://meek:pw@127.0.0.1:{}", server.port()));
    let [first, next] = [(); 2].map(|()| crate::lock(&client, "cause"));
    std::thread::scope(|scope| {
        scope.spawn(|| first.acquire(wait(1_000)).unwrap_err());
        assert!(wait_until(LONG, || server.members("cause") == 2));
        let error = crate::failure(next.acquire(wait(9_000))).to_string();
        assert!(error.contains("client|kill"), "{error}");
    });
    assert!(wait_until(LONG, || server.members("cause") == 1));
}
