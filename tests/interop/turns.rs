//! Fairness between waiting portalockers and the queue of portalock.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use portalock::Wait;

use crate::peers::Version::{V3_2_0, V4_5_0};
use crate::support::cut_off::SESSION_TIMEOUT;
use crate::support::locks::lone_lock;
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, ms};

/// 3.2.0 waits off the lock channel, and gets the lock only when the channel is empty. So portalock
/// has to leave it.
#[test]
fn a_waiter_of_3_2_0_is_served_beside_a_busy_queue() {
    let server = Server::start();
    let url = server.tcp_url();
    let over = AtomicBool::new(false);
    let run_sections = || {
        let lock = lone_lock(&url, "turns");
        let mut served = 0;
        while !over.load(SeqCst) {
            lock.acquire(Wait::Forever).unwrap();
            std::thread::sleep(ms(20));
            lock.release().unwrap();
            served += 1;
        }
        served
    };
    let mut theirs = V3_2_0.spawn(&server, "turns");
    let (ours, theirs) = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..3).map(|_| scope.spawn(run_sections)).collect();
        theirs.tell("storm 8 1 0 1 4 24");
        let said = theirs.line(LONG * 5).expect("no result");
        over.store(true, SeqCst);
        let ours: Vec<u64> = threads.into_iter().map(|thread| thread.join().unwrap()).collect();
        (ours, said.strip_prefix("served ").expect("no number").parse::<u64>().unwrap())
    });
    println!("ours {ours:?}, theirs {theirs}");
    assert!(theirs >= 4, "3.2.0 got the lock {theirs} times in 32 s, ours {ours:?}");
    assert!(ours.iter().all(|served| *served >= 10), "{ours:?}");
}

/// A member that comes during a turn counts the waiters that give it.
#[test]
fn a_waiter_shows_that_it_gives_a_turn() {
    let server = Server::start();
    let (holder, waiter) =
        (lone_lock(&server.tcp_url(), "turns"), lone_lock(&server.tcp_url(), "turns"));
    let shown = || {
        let channel = format!("turns-{:032x}", 4);
        server.run::<(String, u64)>(&["PUBSUB", "NUMSUB", &channel]).1
    };
    holder.acquire(Wait::Forever).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(Wait::For(LONG)));
        assert!(wait_until(LONG, || {
            server.run::<u64>(&["PUBLISH", "turns-lock-events", r#"{"event":"turn"}"#]);
            shown() == 1
        }));
        holder.release().unwrap();
        waiting.join().unwrap().unwrap();
    });
    assert!(wait_until(LONG, || shown() == 0));
}

/// portalockers join and leave without a message. That must not hide the member that stays silent.
#[test]
fn a_stopped_holder_is_replaced_while_portalockers_come_and_go() {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.tcp_url(), "turns");
    let mut ours = Worker::spawn(&server.tcp_url(), "turns");
    let mut theirs: Vec<_> = (0..3).map(|_| V4_5_0.spawn(&server, "turns")).collect();
    holder.expect("x", "got x");
    holder.stop();
    let subscriptions = || server.command_counts()["subscribe"];
    let before = subscriptions();
    for worker in &mut theirs {
        worker.tell("x 20000");
    }
    // Each attempt of a portalocker subscribes to the lock channel, and to a channel for the pongs.
    assert!(wait_until(LONG, || subscriptions() >= before + 2 * theirs.len() as u64));
    ours.tell("x 20000");
    let begun = Instant::now();
    let got_in = |worker: &Worker| worker.line(ms(5)).is_some_and(|said| said == "got x");
    while !got_in(&ours) && !theirs.iter().any(got_in) {
        assert!(
            begun.elapsed() < at_most(SESSION_TIMEOUT + Duration::from_secs(5)),
            "nobody gets the lock"
        );
    }
    println!("after {:?}", begun.elapsed());
}
