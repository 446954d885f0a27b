//! A call finds the first live waiter, whatever has happened to the others.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use portalock::{LockOptions, Mode, Wait};

use super::{NAME, held};
use crate::support::crowd::{Crowd, slowdown};
use crate::support::worker::Worker;
use crate::support::{Server, SetAtEnd, wait_until};
use crate::{LONG, client, lone_lock, ms};

/// The tickets between two waiters are those of others that have given up. The gaps end in blocks
/// of each size.
#[test]
fn waiters_keep_their_order_across_gaps_of_any_size() {
    const GAPS: [u64; 14] = [0, 0, 0, 0, 0, 14, 0, 240, 3, 4_000, 61_000, 0, 130_000, 17];
    for start in [0, (1 << 40) - 20] {
        let server = Server::start();
        let holder = held(&server);
        let mut crowd = Crowd::at(&server.url(), NAME, GAPS.len());
        let draw =
            |count: u64| server.run::<u64>(&["INCRBY", "crowd-lock-line", &count.to_string()]);
        draw(start);
        for (waiters, gap) in (1..).zip(GAPS) {
            draw(gap);
            crowd.begin_next(Mode::Exclusive, Wait::Forever);
            server.await_waiters(NAME, waiters);
        }
        holder.release().unwrap();
        assert_eq!(crowd.drain(GAPS.len()), Vec::from_iter(0..GAPS.len()));
    }
}

/// The stopped waiters keep their subscriptions, and each call would find them first.
#[test]
fn stopped_waiters_in_the_line_are_passed_over_and_served_later() {
    let server = Server::start();
    let holder = held(&server);
    let first = super::start(&server, 4);
    server.await_waiters(NAME, 4);
    let come = |waiters| {
        let mut worker = Worker::spawn(&server.url(), NAME);
        worker.tell(&format!("x {}", 60_000 * slowdown()));
        server.await_waiters(NAME, waiters);
        worker
    };
    let mut stopped: Vec<_> = (5..=7).map(come).collect();
    let last = super::start(&server, 12);
    server.await_waiters(NAME, 19);
    for worker in &mut stopped {
        worker.stop();
    }
    holder.release().unwrap();
    first.drain(4);
    last.drain(12);
    // A short acquire gets the free lock, too.
    let short = lone_lock(&server.url(), NAME);
    assert!(wait_until(LONG, || short.acquire(Wait::For(ms(10))).is_ok()));
    short.release().unwrap();
    for worker in &mut stopped {
        worker.cont();
        worker.await_line("got x", LONG);
        worker.expect("r", "released");
    }
}

/// Seven writers are patient. One gives up again and again, and has a new lock object each time.
#[test]
fn a_waiter_that_gives_up_lets_nobody_overtake() {
    let server = Server::start();
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    let lock = || client.lock(NAME, LockOptions::new()).unwrap();
    let (grants, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let wait_often = || {
        let wait_once = |_| {
            let (lock, before) = (lock(), grants.load(SeqCst));
            lock.acquire(Wait::For(LONG)).unwrap();
            let passed = grants.fetch_add(1, SeqCst) - before;
            std::thread::sleep(ms(10));
            passed
        };
        (0..15).map(wait_once).max().unwrap()
    };
    let most = std::thread::scope(|scope| {
        let _guard = SetAtEnd(&over);
        scope.spawn(|| {
            while !over.load(SeqCst) {
                let lock = lock();
                lock.begin_acquire(None, Wait::Forever).unwrap();
                std::thread::sleep(ms(4));
                lock.close();
            }
        });
        [(); 7].map(|()| scope.spawn(wait_often)).map(|thread| thread.join().unwrap())
    });
    assert!(most.iter().all(|passed| *passed <= 16), "{most:?}");
}

/// The first waiters have seats, but no tickets. So their calls draw from the counter.
#[test]
fn a_call_makes_a_lost_counter_that_expires_and_ends_with_a_strange_one() {
    for counter in [None, Some(1_i64 << 60), Some(-(1 << 60))] {
        let server = Server::start();
        let holder = held(&server);
        let mut crowd = Crowd::at(&server.url(), NAME, 6);
        for waiters in 1..=6 {
            crowd.begin_next(Mode::Exclusive, Wait::Forever);
            server.await_waiters(NAME, waiters);
        }
        match counter {
            None => server.run::<()>(&["DEL", "crowd-lock-line"]),
            Some(number) => server.run(&["SET", "crowd-lock-line", &number.to_string()]),
        }
        holder.release().unwrap();
        assert_eq!(crowd.drain(6).len(), 6);
        if counter.is_none() {
            assert!(server.run::<i64>(&["TTL", "crowd-lock-line"]) > 0);
        }
    }
}
