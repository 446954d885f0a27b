//! Clients and locks for the tests.

use std::sync::Mutex;
use std::sync::mpsc::{Receiver, channel};
use std::thread::{Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Finding, Lock, LockOptions, Loss, Severity, State, Wait};

use super::crowd::overtaken_by;
use super::features::{Feature, has};
use super::{process_state, wait_until};

/// A time limit that is longer than a queue needs to form or to be served.
const LONG: Duration = Duration::from_secs(30);

pub fn client(url: &str) -> Client {
    Client::new(url, ClientOptions::new()).unwrap()
}

/// A client whose locks all get their own connections, as those of separate processes would.
pub fn roomy_client(url: &str) -> Client {
    Client::new(url, ClientOptions::new().pool_size(1024).unwrap().clone()).unwrap()
}

pub fn lock(client: &Client, name: &str) -> Lock {
    client.lock(name, LockOptions::new()).unwrap()
}

pub fn wait(span: Duration) -> Wait {
    Wait::For(span)
}

/// Returns a client whose locks use one shared connection.
pub fn sharing_client(url: &str) -> Client {
    let mut options = ClientOptions::new();
    options.shared_connection(true);
    Client::new(url, options).unwrap()
}

/// Returns a lock whose exclusive grants have fencing tokens.
pub fn fenced_lock(client: &Client, name: &str) -> Lock {
    let mut options = LockOptions::new();
    options.fencing(true);
    client.lock(name, options).unwrap()
}

/// Returns options with which the first heartbeat comes after 5 s at the earliest.
pub fn seldom_checked() -> LockOptions {
    let mut options = LockOptions::new();
    options.session_timeout(Duration::from_secs(40)).unwrap();
    options
}

pub fn seldom_checked_lock(client: &Client, name: &str) -> Lock {
    client.lock(name, seldom_checked()).unwrap()
}

/// Returns a lock with its own client, and so with its own connection.
pub fn lone_lock(url: &str, name: &str) -> Lock {
    lock(&client(url), name)
}

/// Like [`lone_lock`], but a call that ran into the timeout of its connection, of its session or of
/// its options would take minutes.
pub fn patient_lock(url: &str, name: &str) -> Lock {
    let minutes = Duration::from_secs(300);
    let mut of_client = ClientOptions::new();
    of_client.connect_timeout(minutes).unwrap();
    let mut options = LockOptions::new();
    options.session_timeout(minutes).unwrap().timeout(Wait::For(minutes)).unwrap();
    Client::new(url, of_client).unwrap().lock(name, options).unwrap()
}

/// Returns the losses that the callback of a lock reports, with their times.
pub fn watch(lock: &Lock) -> Receiver<(Instant, Loss)> {
    let (sender, receiver) = channel();
    lock.on_lost(Some(Box::new(move |loss| {
        let _ = sender.send((Instant::now(), loss.clone()));
    })));
    receiver
}

/// Returns locks with the same name, each with its own client.
pub fn lone_locks(url: &str, name: &str, count: usize) -> Vec<Lock> {
    (0..count).map(|_| lone_lock(url, name)).collect()
}

/// Counts the holders and the waiters.
pub fn census(url: &str, name: &str) -> (usize, usize) {
    let found = client(url).holders(name, LONG).unwrap();
    let held = found.iter().filter(|holder| holder.state == State::Held).count();
    (held, found.len() - held)
}

/// Waits until a lock has a holder again after its master was replaced.
pub fn await_cover(url: &str, name: &str) {
    let is_held = |holder: &portalock::Holder| holder.state == State::Held;
    let is_covered = || client(url).holders(name, LONG).is_ok_and(|all| all.iter().any(is_held));
    assert!(wait_until(LONG, is_covered), "nobody covers {name}");
}

/// Returns the findings of the doctor that are not fine.
pub fn problems(url: &str, name: Option<&str>) -> Vec<Finding> {
    let mut found = client(url).examine(name, LONG).unwrap();
    assert!(found.is_sorted_by_key(|finding| std::cmp::Reverse(finding.severity)), "{found:?}");
    // Without the round trip, because the machine may be slow.
    found.retain(|finding| finding.severity != Severity::Fine && finding.subject != "round trip");
    for finding in &found {
        assert!(!finding.why.is_empty() && !finding.fix.is_empty(), "{finding:?}");
        let lines = [&finding.found, &finding.why, &finding.fix];
        assert!(lines.iter().all(|line| !line.contains("secret") && !line.contains('\n')));
    }
    found
}

/// Runs `acquire` in a thread, and returns when that thread sleeps and `is_counted` is true.
///
/// A client counts a waiter before the waiter's thread has put it into the client's queue. So the
/// count alone is too early.
pub fn spawn_waiter<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    is_counted: impl Fn() -> bool,
    acquire: impl FnOnce() -> T + Send + 'scope,
) -> ScopedJoinHandle<'scope, T> {
    let (sender, thread_id) = channel();
    let waiter = scope.spawn(move || {
        let own = std::fs::read_link("/proc/thread-self").expect("this test needs Linux");
        sender.send(own.file_name().unwrap().to_str().unwrap().parse().unwrap()).unwrap();
        acquire()
    });
    let thread_id = thread_id.recv().unwrap();
    let waits = || process_state(thread_id) == Some('S') && is_counted();
    assert!(wait_until(LONG, waits), "the waiter does not appear in the queue");
    waiter
}

/// Counts the running acquires of a client.
pub fn waiting_in(client: &Client) -> usize {
    client.stats().unwrap().waiting as usize
}

/// Waits until an acquire of the client has met a fault of the server, and goes on trying.
pub fn await_stall(client: &Client) {
    let is_stalled = || client.stats().unwrap().stalled > 0;
    assert!(wait_until(LONG, is_stalled), "no acquire waits for the server");
}

/// The least time until all waiters have come.
const ARRIVAL: Duration = Duration::from_secs(1);
/// On a busy machine, waiters that come within this time may overtake each other.
const TOGETHER: Duration = Duration::from_millis(150);

/// The first lock is acquired, and the others wait for it, one after the other. They must be served
/// in this order.
pub fn come_in_order(url: &str, locks: &[Lock]) {
    come_in_order_by(locks, || census(url, locks[0].name()).1, || {});
}

/// Does the same as [`come_in_order`], with another way to count the waiters. Each of them calls
/// `work` while it holds.
pub fn come_in_order_by(locks: &[Lock], waiting: impl Fn() -> usize, work: impl Fn() + Sync) {
    if !has(Feature::Resp3) {
        // The first join of a new client would be counted, but gives it no place.
        for lock in locks {
            lock.acquire(Wait::For(LONG)).unwrap();
            lock.release_wait(LONG).unwrap();
        }
    }
    let (mut begun, served) = (vec![Instant::now()], Mutex::new(Vec::new()));
    locks[0].acquire(Wait::For(LONG)).unwrap();
    std::thread::scope(|scope| {
        for (number, lock) in locks.iter().enumerate().skip(1) {
            let (served, work) = (&served, &work);
            let (sender, start) = channel();
            let is_counted = || waiting() == number;
            spawn_waiter(scope, is_counted, move || {
                sender.send(Instant::now()).unwrap();
                lock.acquire(Wait::For(LONG)).unwrap();
                served.lock().unwrap().push(number);
                work();
                lock.release().unwrap();
            });
            begun.push(start.recv().unwrap());
            std::thread::sleep(ARRIVAL / locks.len() as u32);
        }
        locks[0].release().unwrap();
    });
    let served = served.into_inner().unwrap();
    assert!(overtaken_by(&begun, &served) < TOGETHER, "{served:?}");
}
