//! Processes and servers that stop for a while and then go on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use portalock::Wait;

use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, lone_lock, ms, wait};

/// A holder and two waiters, in this order. Their long `unavailable_timeout` keeps them from
/// reaping each other.
fn queue(server: &Server) -> [Worker; 3] {
    let mut workers = [(); 3].map(|()| {
        let patient = "unavailable_ms=5000";
        Worker::spawn_with(&server.url(), "jobs", &[patient])
    });
    workers[0].expect("x 5000", "got x");
    for (number, worker) in workers.iter_mut().enumerate().skip(1) {
        worker.tell("x 60000");
        server.await_waiters("jobs", number as u64);
        std::thread::sleep(ms(100));
    }
    workers
}

/// Checks that each worker gets the lock in its turn.
fn check_order(workers: &mut [Worker; 3]) {
    for number in 0..3 {
        assert!(workers[number..].iter().all(|worker| worker.is_silent(ms(20))));
        workers[number].expect("r", "released");
        if let Some(next) = workers.get(number + 1) {
            next.await_line("got x", LONG);
        }
    }
}

#[test]
fn a_paused_member_keeps_its_lock_or_place() {
    for pause in [100, 1_000] {
        for who in 0..3 {
            let server = Server::start();
            let mut workers = queue(&server);
            workers[who].stop();
            std::thread::sleep(ms(pause));
            workers[who].cont();
            check_order(&mut workers);
        }
    }
}

#[test]
fn all_paused_members_keep_their_lock_or_place() {
    let server = Server::start();
    let mut workers = queue(&server);
    workers.iter().for_each(Worker::stop);
    std::thread::sleep(ms(7_000));
    workers.iter().for_each(Worker::cont);
    check_order(&mut workers);
}

#[test]
fn a_server_pause_costs_no_lock_and_no_place() {
    for pause in [100, 1_000, 10_000] {
        let server = Server::start();
        // A health check has 1 s to come back, so the longest pause would cost a checked holder the
        // lock.
        let mut workers = match pause {
            10_000 => {
                let mut workers =
                    [(); 3].map(|()| Worker::spawn_with(&server.url(), "jobs", &["health_ms=0"]));
                workers[0].expect("x 5000", "got x");
                workers[1].tell("x 60000");
                server.await_waiters("jobs", 1);
                std::thread::sleep(ms(100));
                workers[2].tell("x 60000");
                server.await_waiters("jobs", 2);
                std::thread::sleep(ms(100));
                workers
            }
            _ => queue(&server),
        };
        server.stop();
        std::thread::sleep(ms(pause));
        server.cont();
        check_order(&mut workers);
    }
}

#[test]
fn a_holder_paused_for_ten_seconds_loses_its_lock() {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "jobs");
    holder.expect("x 5000", "got x");
    let mut next = Worker::spawn(&server.url(), "jobs");
    next.tell("x 60000");
    assert!(wait_until(LONG, || server.members("jobs") == 2));
    holder.stop();
    let took = next.await_line("got x", LONG);
    assert!(took < at_most(ms(6_000)), "{took:?}");
    std::thread::sleep(ms(10_000).saturating_sub(took));
    holder.cont();
    holder.await_line("lost", LONG);
    holder.expect("r", "Lost");
    next.expect("r", "released");
}

#[test]
fn a_paused_waiter_is_passed_over_and_served_later() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(Wait::Default).unwrap();
    let mut paused = Worker::spawn(&server.url(), "jobs");
    paused.tell("x 60000");
    server.await_waiters("jobs", 1);
    std::thread::sleep(ms(100));
    paused.stop();
    let next = lone_lock(&server.url(), "jobs");
    std::thread::scope(|scope| {
        let acquire = scope.spawn(|| next.acquire(wait(20_000)));
        assert!(wait_until(LONG, || server.members("jobs") == 3));
        holder.release().unwrap();
        acquire.join().unwrap().unwrap();
    });
    paused.cont();
    assert_eq!(
        paused.line(ms(300)),
        None,
        "granted twice; the other lock is held: {:?}",
        next.is_held()
    );
    next.release().unwrap();
    paused.await_line("got x", LONG);
}

/// The path of a waiter stops instead of its process, and delivers a `left` event late. In the
/// second case the end of the connection comes some time after the event. The waiter asks again,
/// and does not take the old event for a grant.
#[test]
fn a_delayed_event_grants_no_lock() {
    for late in [ms(0), ms(50)] {
        let server = Server::start();
        let proxy = Proxy::unsteady(server.port(), late);
        let holder = lone_lock(&server.url(), "jobs");
        holder.acquire(Wait::Default).unwrap();
        let (far, next) = (lone_lock(&proxy.url(), "jobs"), lone_lock(&server.url(), "jobs"));
        let lost = Arc::new(AtomicBool::new(false));
        let told = lost.clone();
        far.on_lost(Some(Box::new(move |_| told.store(true, Ordering::SeqCst))));
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| far.acquire(wait(20_000)));
            server.await_waiters("jobs", 1);
            std::thread::sleep(ms(200));
            proxy.hold();
            let acquire = scope.spawn(|| next.acquire(wait(20_000)));
            assert!(wait_until(LONG, || server.members("jobs") == 3));
            holder.release().unwrap();
            acquire.join().unwrap().unwrap();
            proxy.resume();
            assert!(!wait_until(ms(400), || far.is_held()), "two locks are held");
            assert!(next.is_held() && !lost.load(Ordering::SeqCst));
            next.release().unwrap();
            waiting.join().unwrap().unwrap();
        });
    }
}

/// The reply to the subscription says that the process is alone, but it reads the reply much later.
#[test]
fn a_process_paused_during_its_join_asks_again() {
    for pause in [1_500, 3_000] {
        let server = Server::start();
        let mut paused = Worker::spawn(&server.url(), "jobs");
        paused.expect("x 5000", "got x");
        paused.expect("r", "released");
        // With RESP2, the join would wait in the process for the last reply to the release.
        std::thread::sleep(ms(300));
        server.stop();
        paused.tell("x 20000");
        std::thread::sleep(ms(50));
        paused.stop();
        server.cont();
        assert!(wait_until(LONG, || server.members("jobs") == 1));
        let next = lone_lock(&server.url(), "jobs");
        next.acquire(wait(20_000)).unwrap();
        std::thread::sleep(ms(pause));
        paused.cont();
        assert_eq!(
            paused.line(ms(400)),
            None,
            "granted twice after {pause} ms; the other lock is held: {}",
            next.is_held()
        );
        next.release().unwrap();
        paused.await_line("got x", LONG);
    }
}

#[test]
fn a_paused_observer_does_not_delay_a_hand_over() {
    let server = Server::start();
    let (first, second) = (lone_lock(&server.url(), "jobs"), lone_lock(&server.url(), "jobs"));
    first.acquire(Wait::Default).unwrap();
    let mut observer = Worker::spawn(&server.url(), "jobs");
    observer.tell("holders 10");
    observer.stop();
    std::thread::sleep(ms(200));
    std::thread::scope(|scope| {
        let acquire = scope.spawn(|| second.acquire(Wait::For(LONG)));
        assert!(wait_until(LONG, || server.members("jobs") == 2));
        first.release().unwrap();
        acquire.join().unwrap().unwrap();
    });
    observer.cont();
    let said = observer.line(LONG).unwrap_or_default();
    // With RESP2 the login takes more round trips, and may not be over.
    let known = ["Unclear", "Unresponsive"];
    assert!(said.starts_with("holders") || known.contains(&said.as_str()), "{said}");
    assert!(second.is_held());
}
