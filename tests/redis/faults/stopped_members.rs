//! Members of a queue that stop for a while. The others go on, and a waiter that was stopped keeps
//! its place.

use std::time::Duration;

use portalock::State;

use crate::faults::queue::Queue;
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, ms, soon, together};

/// The longest time until a silent member is reaped: a ping, the 4.5 s that it announces, the
/// rest of later waiters, and slack.
const REAPED: Duration = Duration::from_secs(10);

fn pause(worker: &Worker, span: u64) {
    worker.stop();
    std::thread::sleep(ms(span));
    worker.cont();
}

/// The pause is about as long as the `unavailable_timeout`. So the holder may keep the lock or lose
/// it, but not both.
#[test]
fn a_briefly_paused_holder_keeps_its_lock_or_is_told() {
    let mut queue = Queue::new(1);
    pause(&queue.holder, 1_000);
    let taken = queue.waiters[0].line(ms(700));
    println!("taken over: {taken:?}");
    if taken.is_some() {
        queue.holder.await_line("lost", soon());
        queue.holder.expect("r", "Lost");
        queue.waiters[0].expect("r", "released");
    } else {
        queue.holder.expect("r", "released");
        queue.serve([0]);
    }
}

#[test]
fn a_newcomer_passes_a_stopped_waiter_that_is_served_later() {
    let mut queue = Queue::new(1);
    queue.waiters[0].stop();
    let mut next = Worker::spawn(&queue.server.url(), "jobs");
    next.tell("x 20000");
    assert!(wait_until(LONG, || queue.server.members("jobs") == 3));
    queue.holder.expect("release", "released");
    let took = next.await_line("got x", LONG);
    assert!(took < at_most(REAPED), "{took:?}");
    queue.waiters[0].cont();
    assert!(queue.waiters[0].is_silent(ms(300)), "granted twice");
    next.expect("r", "released");
    queue.serve([0]);
}

/// Waits until the first of these waiters holds the lock, and the others wait behind it.
fn await_order(queue: &Queue, order: &[usize]) {
    let client = client(&queue.server.url());
    let wanted: Vec<_> = order.iter().map(|number| queue.waiters[*number].pid()).collect();
    let mut found = Vec::new();
    let came = wait_until(LONG, || {
        let holders = client.holders("jobs", ms(2_000)).unwrap_or_default();
        found = holders.iter().map(|holder| holder.pid.unwrap_or(0) as i32).collect();
        found == wanted && holders[0].state == State::Held
    });
    assert!(came, "{found:?} instead of {wanted:?}");
}

/// The first waiter is reaped while it is stopped. Its socket then has the release of the holder,
/// which made it next at that time, and after that the end of the connection.
fn check_reaped_waiter(options: &[&str]) {
    let mut queue = Queue::with(3, options);
    queue.waiters[0].stop();
    queue.holder.expect("r", "released");
    let took = queue.waiters[1].await_line("got x", LONG);
    println!("passed over after {took:?}");
    assert!(took < at_most(REAPED), "{took:?}");
    queue.waiters[0].cont();
    // The waiter keeps its id, and so its place before all that came later.
    await_order(&queue, &[1, 0, 2]);
    let said = queue.waiters[0].line(ms(100));
    assert_eq!(said, None, "granted while another waiter holds the lock");
    queue.waiters[1].expect("r", "released");
    queue.serve([0, 2]);
}

#[test]
fn a_reaped_waiter_ignores_old_events_and_keeps_its_place() {
    together(&[|| check_reaped_waiter(&[]), || check_reaped_waiter(&["fencing=1"])]);
}

#[test]
fn several_stopped_members_are_reaped_and_the_order_stays() {
    let mut queue = Queue::new(4);
    for member in [&queue.holder, &queue.waiters[0], &queue.waiters[2]] {
        member.stop();
    }
    let took = queue.waiters[1].await_line("got x", LONG);
    println!("passed over after {took:?}");
    assert!(took < at_most(REAPED), "{took:?}");
    queue.waiters[1].expect("r", "released");
    queue.waiters[3].await_line("got x", at_most(REAPED));
    queue.holder.cont();
    queue.holder.await_line("lost", soon());
    // The reaped holder queues again, behind the last waiter.
    queue.holder.tell("x 20000");
    assert!(wait_until(LONG, || queue.server.members("jobs") == 2));
    queue.server.await_answers("jobs");
    queue.waiters[3].expect("r", "released");
    queue.holder.await_line("got x", at_most(REAPED));
}

fn a_longer_server_pause_is_reported_before_it_ends() {
    let mut queue = Queue::with(3, &["session_ms=2000"]);
    queue.server.stop();
    let told = queue.holder.await_line("lost", LONG);
    // The session timeout, and slack.
    assert!(told < at_most(ms(2_000 + 700)), "{told:?}");
    queue.holder.expect("why", "Unresponsive");
    queue.holder.expect("r", "Lost");
    std::thread::sleep(ms(3_000).saturating_sub(told));
    queue.server.cont();
    queue.serve([0, 1, 2]);
    queue.holder.expect("x", "got x");
}

/// The pause is longer than the connect timeout, so the waiters have to reconnect. The first one
/// that is back may find the lock free before the others join.
fn waiters_reconnect_after_a_very_long_server_pause() {
    let mut queue = Queue::with(3, &["session_ms=2000", "connect_ms=1000"]);
    queue.server.stop();
    queue.holder.await_line("lost", LONG);
    std::thread::sleep(ms(3_500));
    queue.server.cont();
    queue.serve_in_any_order();
}

#[test]
fn holders_learn_of_long_server_pauses_and_waiters_go_on() {
    together(&[
        a_longer_server_pause_is_reported_before_it_ends,
        waiters_reconnect_after_a_very_long_server_pause,
    ]);
}

/// The observer's path takes 300 ms for a round trip. So the observer is stopped before the answers
/// arrive.
fn check_stopped_observer(order: &str, span: u64, answers: &[&str]) {
    let server = Server::start();
    let proxy = Proxy::far(server.port(), ms(300));
    let mut holder = Worker::spawn(&server.url(), "asked");
    holder.expect("x", "got x");
    let mut observer = Worker::spawn(&proxy.url(), "asked");
    observer.expect("ready", "ready");
    let pings = || {
        let counts = server.command_counts();
        ["publish", "eval", "evalsha"].iter().filter_map(|name| counts.get(*name)).sum::<u64>()
    };
    let before = pings();
    observer.tell(order);
    assert!(wait_until(LONG, || pings() > before));
    pause(&observer, span);
    let said = observer.line(LONG).unwrap();
    println!("{order:?} stopped for {span} ms: {said}");
    assert!(answers.contains(&&*said), "{said}");
    assert_eq!(server.members("asked"), 1);
    holder.expect("r", "released");
}

/// The true answer, or an error that there is none. An empty list would be wrong.
const TRUE: [&str; 3] = ["holders 1, waiters 0", "Unclear", "Unresponsive"];
const SPARED: [&str; 3] = ["alive 1, killed 0", "Unclear", "Unresponsive"];

#[test]
fn a_stopped_observer_neither_misses_nor_reaps_a_holder() {
    together(&[
        || check_stopped_observer("holders 1500", 100, &TRUE),
        || check_stopped_observer("holders 1500", 2_000, &TRUE),
        || check_stopped_observer("reap 1500", 100, &SPARED),
        || check_stopped_observer("reap 1500", 2_000, &SPARED),
    ]);
}
