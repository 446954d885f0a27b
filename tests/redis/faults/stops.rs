//! Processes and servers that stop for a while and then go on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use portalock::Wait;

use crate::faults::queue::Queue;
use crate::support::cut_off::{Topology, side_by_side};
use crate::support::proxy::{Direction, Proxy};
use crate::support::worker::Worker;
use crate::support::{Server, signal, stop, wait_until};
use crate::{LONG, lone_lock, ms, soon, wait};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    /// One process. The holder has the number 0.
    Member(usize),
    AllMembers,
    Server,
    /// The path between all members and the server.
    Network,
}

const DEFAULT: &[&str] = &[];
/// Such members do not reap each other in a short pause.
const PATIENT: &[&str] = &["unavailable_ms=5000"];
/// Such members get a session timeout that outlasts a pause of 10 s.
const VERY_PATIENT: &[&str] = &["unavailable_ms=12000"];
const EVERY_SECOND: &[&str] = &["health_ms=1000"];
const EVERY_TWO_SECONDS: &[&str] = &["health_ms=2000"];

/// The victim; the milliseconds of each pause, and those after it; the options of the holder, and
/// those of each waiter.
type Row = (Victim, &'static [(u64, u64)], &'static [&'static [&'static str]]);

const HARMLESS: [Row; 14] = [
    (Victim::Member(0), &[(100, 0)], &[PATIENT; 3]),
    (Victim::Member(1), &[(100, 0)], &[PATIENT; 3]),
    (Victim::Member(2), &[(100, 0)], &[PATIENT; 3]),
    (Victim::Member(0), &[(1_000, 0)], &[PATIENT; 3]),
    (Victim::Member(1), &[(1_000, 0)], &[PATIENT; 3]),
    (Victim::Member(2), &[(1_000, 0)], &[PATIENT; 3]),
    // While the lock is held, no member reaps a waiter in the middle of the queue.
    (Victim::Member(2), &[(1_000, 0)], &[DEFAULT; 4]),
    (Victim::AllMembers, &[(7_000, 0)], &[VERY_PATIENT; 3]),
    (Victim::Server, &[(100, 0)], &[PATIENT; 3]),
    (Victim::Server, &[(1_000, 0)], &[PATIENT; 3]),
    (Victim::Server, &[(10_000, 0)], &[VERY_PATIENT; 3]),
    // In the next rows, the replies to health checks come late, but before the deadline.
    (Victim::Server, &[(300, 50); 8], &[EVERY_SECOND]),
    (Victim::Server, &[(100, 900), (600, 900), (100, 900), (600, 900)], &[EVERY_TWO_SECONDS; 3]),
    (Victim::Network, &[(500, 300); 4], &[EVERY_TWO_SECONDS, DEFAULT]),
];

#[test]
fn harmless_pauses_cost_no_lock_and_no_place() {
    side_by_side(&HARMLESS, |(victim, pauses, members), _| {
        let server = Server::start();
        let proxy = Proxy::before(server.port());
        let url = if victim == Victim::Network { proxy.url() } else { server.url() };
        let mut queue = Queue::held_at(url, server, members[0]);
        for options in &members[1..] {
            queue.add_waiter(options);
        }
        queue.server.await_answers("jobs");
        let stopped = match victim {
            Victim::Member(number) => vec![queue.members().nth(number).unwrap().pid()],
            Victim::AllMembers => queue.members().map(Worker::pid).collect(),
            Victim::Server => vec![queue.server.pid()],
            Victim::Network => vec![],
        };
        for &(pause, after) in pauses {
            for pid in &stopped {
                stop(*pid);
            }
            proxy.hold();
            std::thread::sleep(ms(pause));
            proxy.resume();
            for pid in &stopped {
                signal(*pid, libc::SIGCONT);
            }
            std::thread::sleep(ms(after));
        }
        // No member may report a grant or a loss.
        std::thread::sleep(ms(100));
        assert!(queue.is_silent());
        queue.holder.expect("held", "true");
        queue.holder.expect("r", "released");
        let released = Instant::now();
        queue.serve(0..members.len() - 1);
        // After a long pause, the waiters may have to reconnect first.
        if pauses.iter().all(|(pause, _)| *pause <= 1_000) {
            assert!(released.elapsed() < soon(), "{:?}", released.elapsed());
        }
    });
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
            server.await_answers("jobs");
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
        let network = Topology::of(&server).network();
        let mut paused = Worker::spawn(&network.url, "jobs");
        paused.expect("x 5000", "got x");
        paused.expect("r", "released");
        // With RESP2, the join would wait in the process for the last reply to the release.
        paused.expect("flush", "flushed");
        network.silence(&[Direction::ToClient]);
        paused.tell("x 20000");
        assert!(wait_until(LONG, || server.members("jobs") == 1));
        paused.stop();
        network.mend();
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
    // The stop outlasts the observer's timeout.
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
