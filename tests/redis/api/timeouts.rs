//! Acquires end in time, and leave no member and no named connection behind.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Error, Lock, LockOptions, Status, Wait};

use crate::support::locks::{await_stall, census, lone_locks, patient_lock};
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, lone_lock, ms, soon, status, wait};

const SPAN: u64 = 300;
const SLACK: u64 = 150;

fn assert_in_time(took: Duration) {
    assert!(took >= ms(SPAN) && took <= at_most(ms(SPAN + SLACK)), "{took:?}");
}

/// Checks that the holder is the only member, and that only its connection has a name.
fn assert_alone(server: &Server, holder: &portalock::Lock) {
    assert!(wait_until(soon(), || server.members("jobs") == 1), "{}", server.members("jobs"));
    let named = || {
        let clients = server.clients();
        let names =
            clients.iter().filter_map(|line| line.split(' ').find(|f| f.starts_with("name=")));
        names.filter(|name| *name != "name=").map(str::to_owned).collect::<Vec<_>>()
    };
    let only = [format!("name={}", holder.client_name().unwrap())];
    assert!(wait_until(soon(), || named() == only), "{:?}", named());
}

#[test]
fn a_timeout_comes_in_time_and_leaves_no_member() {
    let server = Server::start();
    let holder = patient_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let waiter = patient_lock(&server.url(), "jobs");
    for _ in 0..3 {
        let begun = Instant::now();
        assert_eq!(status(waiter.acquire(wait(SPAN))), Status::Timeout);
        assert_in_time(begun.elapsed());
        assert_alone(&server, &holder);
    }
    assert!(holder.is_held());
}

#[test]
fn a_waiter_times_out_although_the_server_stops() {
    let server = Server::start();
    let holder = patient_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let waiter = patient_lock(&server.url(), "jobs");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            let begun = Instant::now();
            let status = status(waiter.acquire(wait(SPAN)));
            (status, begun.elapsed())
        });
        // The server would also count a first join that the client drops to fall back to RESP2.
        let has_joined = || census(&server.url(), "jobs") == (1, 1);
        // On a busy machine the timeout can be over before this thread sees the waiter.
        assert!(wait_until(LONG, || has_joined() || waiting.is_finished()));
        server.await_answers("jobs");
        server.stop();
        let outcome = waiting.join();
        server.cont();
        let (status, took) = outcome.unwrap();
        assert_eq!(status, Status::Timeout);
        assert_in_time(took);
    });
    assert_alone(&server, &holder);
    assert!(holder.is_held());
}

#[test]
fn an_acquire_at_a_stopped_server_ends_in_time() {
    let server = Server::start();
    let holder = patient_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    for url in [server.url(), server.tcp_url()] {
        let waiter = patient_lock(&url, "jobs");
        server.stop();
        let begun = Instant::now();
        let outcome = waiter.acquire(wait(SPAN));
        let took = begun.elapsed();
        server.cont();
        assert_eq!(status(outcome), Status::Unresponsive);
        assert_in_time(took);
        assert_alone(&server, &holder);
    }
}

#[test]
fn a_pooled_connection_to_a_stopped_server_ends_in_time() {
    let server = Server::start();
    let lock = patient_lock(&server.url(), "jobs");
    lock.acquire(wait(5_000)).unwrap();
    lock.release_wait(LONG).unwrap();
    server.stop();
    let begun = Instant::now();
    let outcome = lock.acquire(wait(SPAN));
    let took = begun.elapsed();
    server.cont();
    assert_eq!(status(outcome), Status::Unresponsive);
    assert_in_time(took);
    lock.acquire(wait(5_000)).unwrap();
}

#[test]
fn a_timeout_on_a_reused_connection_leaves_no_member() {
    let server = Server::start();
    let client = crate::client(&server.url());
    let (before, after) = (crate::lock(&client, "jobs"), crate::lock(&client, "jobs"));
    before.acquire(wait(5_000)).unwrap();
    server.stop();
    before.release().unwrap();
    let outcome = after.acquire(wait(SPAN));
    server.cont();
    assert_eq!(status(outcome), Status::Unresponsive);
    assert!(wait_until(soon(), || server.members("jobs") == 0), "{:?}", server.clients());
    // No late grant may follow.
    std::thread::sleep(ms(50));
    assert!(!after.is_held());
    assert_eq!(server.members("jobs"), 0);
    after.acquire(wait(5_000)).unwrap();
}

fn lock_that_fails_when_locked(client: &Client) -> Lock {
    let mut options = LockOptions::new();
    options.fail_when_locked(true);
    client.lock("jobs", options).unwrap()
}

/// `fail_when_locked` is about other holders, not about a server that does not answer.
#[test]
fn fail_when_locked_still_waits_for_the_server() {
    let mut server = Server::start();
    server.kill();
    let own = crate::client(&server.url());
    let lock = lock_that_fails_when_locked(&own);
    let timed = |wait| {
        let begun = Instant::now();
        let status = status(lock.acquire(wait));
        assert!(matches!(status, Status::Unreachable | Status::Refused), "{wait:?}: {status:?}");
        begun.elapsed()
    };
    assert_in_time(timed(wait(SPAN)));
    assert!(timed(Wait::Once) < at_most(ms(SPAN)));
    std::thread::scope(|scope| {
        let acquire = scope.spawn(|| lock.acquire(Wait::Forever));
        await_stall(&own);
        server.restart();
        acquire.join().unwrap().unwrap();
    });
    let other = lock_that_fails_when_locked(&crate::client(&server.url()));
    let begun = Instant::now();
    assert_eq!(status(other.acquire(Wait::For(LONG))), Status::Locked);
    assert!(begun.elapsed() < soon());
}

/// When the timeout of a first attempt is over, the server may still take this long for each step:
/// a quarter of the `unavailable_timeout`.
const STEP: u64 = 250;

/// Checks that free locks can be acquired with a timeout of 1 ms, by calls that wait and by
/// acquires that are started.
pub fn assert_acquires_free_locks(client: &Client) {
    let mut non_blocking = LockOptions::new();
    non_blocking.fail_when_locked(true);
    for mut options in [LockOptions::new(), non_blocking] {
        // Each step gets a quarter of this, which is enough on a busy machine too.
        options.unavailable_timeout(LONG).unwrap();
        let lock = client.lock("jobs", options).unwrap();
        // The first acquire uses a new connection, and the next one a pooled connection.
        for _ in 0..2 {
            lock.acquire(wait(1)).unwrap();
            lock.release_wait(LONG).unwrap();
        }
        let (sender, outcome) = std::sync::mpsc::channel();
        let done = move |outcome: &Result<(), Error>| drop(sender.send(outcome.clone()));
        lock.start_acquire(None, wait(1), Some(Box::new(done))).unwrap();
        outcome.recv_timeout(LONG).unwrap().unwrap();
        lock.release_wait(LONG).unwrap();
    }
}

#[test]
fn a_timeout_below_the_round_trip_still_gets_a_free_lock() {
    let server = Server::start();
    for span in [40, 150] {
        let path = Proxy::far(server.port(), ms(span));
        assert_acquires_free_locks(&crate::client(&path.url()));
        // With RESP2 there are two connections, which wait for each other. This takes five round
        // trips.
        assert_acquires_free_locks(&crate::client(&format!("{}?protocol=resp2", path.url())));
    }
}

#[test]
fn a_timeout_below_the_round_trip_ends_with_the_first_answer() {
    needs!(Resp3);
    let server = Server::start();
    let holder = patient_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    for span in [40, 150] {
        let path = Proxy::far(server.port(), ms(span));
        for (lock, expected) in [
            (patient_lock(&path.url(), "jobs"), Status::Timeout),
            (lock_that_fails_when_locked(&crate::client(&path.url())), Status::Locked),
        ] {
            for _ in 0..2 {
                let begun = Instant::now();
                assert_eq!(status(lock.acquire(wait(1))), expected);
                // The reply to the join, and the holder's answer.
                assert!(begun.elapsed() < at_most(ms(2 * STEP + SLACK)), "{:?}", begun.elapsed());
            }
        }
    }
    assert_alone(&server, &holder);
}

/// Each reply extends the timeout for the next step only.
#[test]
fn a_server_that_falls_silent_ends_a_short_acquire() {
    let server = Server::start();
    // The server answers the login after 150 ms, and gets nothing after that.
    static HAS_ANSWERED: AtomicBool = AtomicBool::new(false);
    let proxy = Proxy::editing(server.port(), |piece| {
        if piece.is_reply() {
            std::thread::sleep(ms(150));
            HAS_ANSWERED.store(true, SeqCst);
        } else if HAS_ANSWERED.load(SeqCst) {
            piece.bytes.clear();
        }
    });
    // The login has to fit into one step, also on a busy machine.
    let step = 4 * STEP;
    let mut options = LockOptions::new();
    options.unavailable_timeout(ms(4 * step)).unwrap();
    let client = crate::client(&format!("{}?protocol=resp2&dial_timeout=300s", proxy.url()));
    let lock = client.lock("jobs", options).unwrap();
    let begun = Instant::now();
    assert_eq!(status(lock.acquire(wait(1))), Status::Unresponsive);
    let took = begun.elapsed();
    assert!(took >= ms(150 + step) && took <= at_most(ms(150 + step + SLACK)), "{took:?}");
}

#[test]
fn a_silent_server_extends_a_short_timeout_a_little() {
    let mut server = Server::start();
    let lock = patient_lock(&server.url(), "jobs");
    server.stop();
    let begun = Instant::now();
    let outcome = lock.acquire(wait(1));
    let took = begun.elapsed();
    server.cont();
    assert_eq!(status(outcome), Status::Unresponsive);
    assert!(took >= ms(STEP) && took <= at_most(ms(STEP + SLACK)), "{took:?}");
    server.kill();
    let begun = Instant::now();
    assert!(lock.acquire(wait(1)).is_err());
    assert!(begun.elapsed() < at_most(ms(STEP)), "{:?}", begun.elapsed());
}

#[test]
fn many_waiters_time_out_together() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    std::thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| {
                let waiter = lone_lock(&server.url(), "jobs");
                let begun = Instant::now();
                assert_eq!(status(waiter.acquire(wait(SPAN))), Status::Timeout);
                assert_in_time(begun.elapsed());
            });
        }
    });
    assert_alone(&server, &holder);
}

#[test]
fn a_single_attempt_at_a_stopped_server_ends_soon() {
    let server = Server::start();
    let mut options = ClientOptions::new();
    options.connect_timeout(ms(200)).unwrap();
    let client = Client::new(&server.url(), options).unwrap();
    let mut options = LockOptions::new();
    options.unavailable_timeout(ms(100)).unwrap().timeout(Wait::Forever).unwrap();
    let lock = client.lock("jobs", options).unwrap();
    server.stop();
    let begun = Instant::now();
    let outcome = lock.try_acquire();
    let took = begun.elapsed();
    server.cont();
    assert_eq!(status(outcome), Status::Unresponsive);
    assert!(took < soon(), "{took:?}");
}

/// The way through the line takes five round trips.
#[test]
fn a_short_timeout_gets_a_free_lock_at_which_the_client_has_just_met_a_line() {
    needs!(Resp3);
    let server = Server::with(&[]);
    let path = Proxy::far(server.port(), ms(140));
    let far = crate::client(&path.url());
    let crowd = lone_locks(&server.url(), "jobs", 7);
    crowd[0].acquire(wait(5_000)).unwrap();
    for waiter in &crowd[1..] {
        waiter.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    }
    assert!(wait_until(LONG, || census(&server.url(), "jobs").1 == 6));
    assert_eq!(status(crate::lock(&far, "jobs").try_acquire()), Status::Locked);
    drop(crowd);
    assert!(wait_until(LONG, || server.members("jobs") == 0));
    crate::lock(&far, "jobs").acquire(wait(300)).unwrap();
}
