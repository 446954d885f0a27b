//! Acquires that the keep-alive thread carries out, and the events that report them.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Instant;

use portalock::{
    Client, ClientOptions, Error, Event, EventKind, Lock, LockOptions, LossReason, MAX_EVENTS,
    Mode, Status, Wait,
};

use crate::support::fake::Fake;
use crate::support::locks::{patient_lock, spawn_waiter};
use crate::support::nowhere::{UNKNOWN_HOST, unanswered_port};
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lone_lock, ms, status, wait};

/// Starts an acquire. The receiver gets the status that the callback was called with.
fn start(lock: &Lock, mode: Mode, wait: Wait) -> Receiver<Status> {
    let (sender, outcomes) = channel();
    let told = Box::new(move |outcome: &portalock::Result<()>| {
        let _ = sender.send(outcome.as_ref().map_or_else(Error::status, |()| Status::Ok));
    });
    let begun = Instant::now();
    lock.start_acquire(Some(mode), wait, Some(told)).unwrap();
    assert!(begun.elapsed() < at_most(ms(200)), "the call waited: {:?}", begun.elapsed());
    outcomes
}

fn next(client: &Client) -> Event {
    client.next_event(Some(LONG)).unwrap().expect("no event came")
}

fn no_event(client: &Client) -> bool {
    client.next_event(Some(ms(50))).unwrap().is_none()
}

fn locks(client: &Client, count: usize) -> Vec<Lock> {
    let lock = |number| {
        let lock = client.lock(&format!("shard-{number}"), LockOptions::new()).unwrap();
        lock.set_tag(number);
        lock
    };
    (0..count).map(lock).collect()
}

fn start_all(locks: &[Lock], wait: Wait) {
    for lock in locks {
        lock.start_acquire(None, wait, None).unwrap();
    }
}

#[test]
fn a_started_acquire_calls_back_when_it_is_granted() {
    let server = Server::start();
    let (first, second) = (lone_lock(&server.url(), "jobs"), lone_lock(&server.url(), "jobs"));
    assert_eq!(start(&first, Mode::Exclusive, Wait::Forever).recv_timeout(LONG), Ok(Status::Ok));
    assert!(first.is_held());
    let outcome = start(&second, Mode::Exclusive, Wait::Forever);
    assert!(outcome.recv_timeout(ms(100)).is_err());
    assert_eq!(status(second.acquire(wait(10))), Status::Active);
    first.release().unwrap();
    assert_eq!(outcome.recv_timeout(LONG), Ok(Status::Ok));
    assert_eq!(server.members("jobs"), 1);
    second.release().unwrap();
    second.acquire(wait(1000)).unwrap();
}

#[test]
fn started_acquires_end_with_the_status_of_waiting_ones() {
    let server = Server::start();
    let held = lone_lock(&server.url(), "jobs");
    held.acquire(Wait::Default).unwrap();
    let lock = lone_lock(&server.url(), "jobs");
    let outcome = start(&lock, Mode::Exclusive, wait(100)).recv_timeout(LONG);
    assert_eq!(outcome, Ok(Status::Timeout));
    assert_eq!(start(&lock, Mode::Shared, Wait::Once).recv_timeout(LONG), Ok(Status::Locked));
    let outcome = start(&lock, Mode::Exclusive, Wait::Forever);
    server.await_waiters("jobs", 1);
    lock.cancel();
    assert_eq!(outcome.recv_timeout(LONG), Ok(Status::Cancelled));
    assert!(wait_until(LONG, || server.members("jobs") == 1));
    let nowhere = lone_lock("unix:///nowhere/redis.sock", "jobs");
    let outcome = start(&nowhere, Mode::Exclusive, wait(100)).recv_timeout(LONG);
    assert_eq!(outcome, Ok(Status::Unreachable));
    let guarded = Server::with(&[("requirepass", "right")]);
    let wrong = lone_lock(&format!("{}?pass=wrong", guarded.url()), "jobs");
    assert_eq!(start(&wrong, Mode::Exclusive, Wait::Forever).recv_timeout(LONG), Ok(Status::Auth));
}

#[test]
fn a_cancel_ends_a_started_acquire_without_a_server() {
    let unknown = format!("redis://{UNKNOWN_HOST}");
    for url in [&*Fake::silent().url(), &unanswered_port(), &unknown, "unix:///nowhere"] {
        for pause in [0, 5, 100] {
            let lock = patient_lock(url, "jobs");
            let outcome = start(&lock, Mode::Exclusive, Wait::Forever);
            // The pause only varies what the acquire is doing at its end.
            std::thread::sleep(ms(pause));
            let begun = Instant::now();
            lock.cancel();
            assert_eq!(outcome.recv_timeout(LONG), Ok(Status::Cancelled), "{url}");
            assert!(begun.elapsed() < at_most(ms(250)), "{url}: {:?}", begun.elapsed());
        }
    }
}

#[test]
fn a_closed_lock_drops_its_callback_and_leaves_the_channel() {
    let server = Server::start();
    let held = lone_lock(&server.url(), "jobs");
    held.acquire(Wait::Default).unwrap();
    for pause in [0, 1, 5, 30] {
        let lock = lone_lock(&server.url(), "jobs");
        let outcome = start(&lock, Mode::Exclusive, Wait::Forever);
        // The pause only varies what the acquire is doing at its end.
        std::thread::sleep(ms(pause));
        drop(lock);
        // The callback has been dropped without a call.
        let gone = wait_until(LONG, || {
            outcome.try_recv() == Err(std::sync::mpsc::TryRecvError::Disconnected)
        });
        assert!(gone, "after {pause} ms");
    }
    assert!(wait_until(LONG, || server.members("jobs") == 1));
    held.release().unwrap();
    assert!(wait_until(LONG, || server.members("jobs") == 0));
}

#[test]
fn a_callback_may_start_an_acquire_and_close_its_lock() {
    let server = Server::start();
    let lock = std::sync::Arc::new(lone_lock(&server.url(), "jobs"));
    let (sender, done) = channel();
    fn again(lock: std::sync::Arc<Lock>, left: u32, done: std::sync::mpsc::Sender<Status>) {
        let own = lock.clone();
        let call = Box::new(move |outcome: &portalock::Result<()>| {
            assert!(outcome.is_ok());
            own.release().unwrap();
            match left {
                0 => {
                    own.close();
                    done.send(status(own.acquire(wait(10)))).unwrap();
                }
                _ => again(own.clone(), left - 1, done.clone()),
            }
        });
        lock.start_acquire(None, Wait::Forever, Some(call)).unwrap();
    }
    again(lock, 50, sender);
    assert_eq!(done.recv_timeout(LONG), Ok(Status::Invalid));
}

/// A thread that sees that the lock is held may release it, and start the next acquire, before the
/// callback of the first one is called.
#[test]
fn each_acquire_calls_back_even_if_the_next_has_begun() {
    const ROUNDS: usize = 2000;
    let server = Server::start();
    let lock = lone_lock(&server.url(), "jobs");
    let (sender, outcomes) = channel();
    for _ in 0..ROUNDS {
        let sender = sender.clone();
        let told = Box::new(move |outcome: &portalock::Result<()>| {
            sender.send(outcome.is_ok()).unwrap();
        });
        lock.start_acquire(None, Wait::Forever, Some(told)).unwrap();
        while lock.release().is_err() {
            std::thread::yield_now();
        }
    }
    for _ in 0..ROUNDS {
        assert_eq!(outcomes.recv_timeout(LONG), Ok(true));
    }
}

#[test]
fn a_started_acquire_needs_a_callback_or_the_event_queue() {
    let server = Server::start();
    let client = client(&server.url());
    let lock = client.lock("jobs", LockOptions::new()).unwrap();
    assert_eq!(status(lock.start_acquire(None, Wait::Forever, None)), Status::Invalid);
    client.event_descriptor().unwrap();
    lock.start_acquire(None, Wait::Forever, None).unwrap();
    assert!(matches!(next(&client).kind, EventKind::Acquired(Ok(()))));
}

#[test]
fn one_event_loop_keeps_a_hundred_locks() {
    let server = Server::start();
    let (ours, theirs) = (client(&server.url()), client(&server.url()));
    ours.event_descriptor().unwrap();
    theirs.event_descriptor().unwrap();
    let (first, second) = (locks(&ours, 100), locks(&theirs, 100));
    start_all(&first, Wait::Forever);
    let granted = |client: &Client, count: usize| {
        let mut tags: Vec<_> = (0..count).map(|_| granted_tag(&next(client))).collect();
        tags.sort_unstable();
        assert_eq!(tags, (0..count).collect::<Vec<_>>());
    };
    granted(&ours, 100);
    start_all(&second, Wait::Forever);
    assert!(no_event(&theirs));
    drop(first);
    granted(&theirs, 100);
    assert!(no_event(&theirs) && no_event(&ours));
}

fn granted_tag(event: &Event) -> usize {
    assert!(matches!(event.kind, EventKind::Acquired(Ok(()))), "{event:?}");
    assert_eq!(event.name, format!("shard-{}", event.tag));
    event.tag
}

#[test]
fn a_loss_calls_back_and_gives_an_event() {
    let server = Server::start();
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    let lock = client.lock("jobs", LockOptions::new()).unwrap();
    let (sender, losses) = channel();
    lock.on_lost(Some(Box::new(move |loss| sender.send(loss.reason).unwrap())));
    lock.acquire(Wait::Default).unwrap();
    assert!(server.kill_client(&lock.client_name().unwrap()));
    let EventKind::Lost(loss) = next(&client).kind else { panic!() };
    assert_eq!(loss.reason, LossReason::Disconnected);
    assert_eq!(losses.recv_timeout(LONG), Ok(LossReason::Disconnected));
    assert!(no_event(&client));
    // The lock can be acquired again without a release.
    lock.start_acquire(None, Wait::Default, None).unwrap();
    assert!(matches!(next(&client).kind, EventKind::Acquired(Ok(()))));
}

#[test]
fn trouble_is_reported_once_and_the_acquire_goes_on() {
    let mut server = Server::start();
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    server.kill();
    let lock = client.lock("jobs", LockOptions::new()).unwrap();
    lock.start_acquire(None, Wait::Forever, None).unwrap();
    let EventKind::Trouble(error) = next(&client).kind else { panic!() };
    assert_eq!(error.status(), Status::Refused);
    assert!(no_event(&client));
    server.restart();
    // While the server starts, there may be other kinds of trouble. Each is reported once.
    let mut before = Status::Refused;
    while let EventKind::Trouble(error) = next(&client).kind {
        assert_ne!(error.status(), before);
        before = error.status();
    }
    assert!(lock.is_held() && no_event(&client));
}

#[test]
fn the_final_error_of_an_acquire_is_no_trouble_event() {
    let mut server = Server::start();
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    let ends_by = |wait: Wait, expected: &[Status]| {
        let lock = client.lock("jobs", LockOptions::new()).unwrap();
        lock.start_acquire(None, wait, None).unwrap();
        let EventKind::Acquired(Err(error)) = next(&client).kind else { panic!() };
        assert!(expected.contains(&error.status()), "{error}");
    };
    server.stop();
    ends_by(Wait::For(ms(100)), &[Status::Unresponsive]);
    server.cont();
    server.kill();
    ends_by(Wait::Once, &[Status::Refused, Status::Unreachable]);
    assert!(no_event(&client));
}

#[test]
fn error_replies_of_the_server_are_trouble_events() {
    let server = Server::start();
    let mut admin = server.connection();
    let mut set = |most: u32| {
        let most = redis::cmd("CONFIG").arg("SET").arg("maxclients").arg(most).to_owned();
        let () = most.query(&mut admin).unwrap();
    };
    set(1);
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    let lock = client.lock("jobs", LockOptions::new()).unwrap();
    lock.start_acquire(None, Wait::Forever, None).unwrap();
    let EventKind::Trouble(error) = next(&client).kind else { panic!() };
    assert_eq!(error.status(), Status::Server);
    assert!(error.message().contains("no room for another client"), "{error}");
    set(100);
    assert!(matches!(next(&client).kind, EventKind::Acquired(Ok(()))));
}

#[test]
fn a_reaped_holder_is_reported_with_its_id() {
    let server = Server::start();
    let mut stopped = Worker::spawn(&server.url(), "jobs");
    stopped.expect("x", "got x");
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    let mut options = LockOptions::new();
    options.unavailable_timeout(ms(300)).unwrap();
    let lock = client.lock("jobs", options).unwrap();
    let holder = client.holders("jobs", ms(1000)).unwrap().remove(0).id;
    stopped.stop();
    lock.acquire(Wait::Forever).unwrap();
    let EventKind::Reaped(id) = next(&client).kind else { panic!() };
    assert_eq!(id, Some(holder));
    assert!(no_event(&client));
}

#[test]
fn a_full_queue_still_reports_a_result_and_a_loss() {
    let server = Server::start();
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    let lock = client.lock("jobs", LockOptions::new()).unwrap();
    for _ in 0..MAX_EVENTS {
        lock.start_acquire(None, Wait::Default, None).unwrap();
        assert!(wait_until(LONG, || lock.is_held()));
        lock.release().unwrap();
    }
    let late = locks(&client, 1);
    start_all(&late, Wait::Forever);
    assert!(wait_until(LONG, || late[0].is_held()));
    assert!(server.kill_client(&server.member("shard-0").unwrap()));
    assert!(wait_until(LONG, || !late[0].is_held()));
    // Each grant of `lock` but the last was released, and followed by a newer acquire.
    for _ in 1..MAX_EVENTS {
        let EventKind::Acquired(result) = next(&client).kind else { panic!() };
        assert_eq!(status(result), Status::Cancelled);
    }
    for _ in 0..2 {
        assert!(matches!(next(&client).kind, EventKind::Acquired(Ok(()))));
    }
    assert!(matches!(next(&client).kind, EventKind::Lost(_)));
    assert!(no_event(&client));
}

/// A callback that sends the name of the thread that drops it.
fn reporting_its_drop<A>(names: &Sender<String>) -> Box<dyn FnMut(&A) + Send> {
    struct Context(Sender<String>);
    impl Drop for Context {
        fn drop(&mut self) {
            let _ = self.0.send(std::thread::current().name().unwrap_or_default().to_owned());
        }
    }
    let context = Context(names.clone());
    Box::new(move |_| {
        let _owned = &context;
    })
}

/// A slow drop on the keep-alive thread would cost other locks.
#[test]
fn dropped_callbacks_never_hold_up_the_keep_alive_thread() {
    let server = Server::start();
    let client = client(&server.url());
    let (sender, names) = channel::<String>();
    let own = std::thread::current();
    let assert_dropped_elsewhere = || {
        let name = names.recv_timeout(LONG).unwrap();
        assert!(name == "portalock-call" || Some(&*name) == own.name(), "{name}");
    };
    for round in 0..1000 {
        let lock = client.lock("jobs", LockOptions::new()).unwrap();
        lock.start_acquire(None, Wait::Forever, Some(reporting_its_drop(&sender))).unwrap();
        if round % 4 == 0 {
            lock.close();
            lock.on_lost(Some(reporting_its_drop(&sender)));
            drop(lock);
            assert_dropped_elsewhere();
        }
        assert_dropped_elsewhere();
    }
}

#[test]
fn a_closed_lock_has_no_events() {
    let server = Server::start();
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    let kept = locks(&client, 2);
    start_all(&kept, Wait::Forever);
    assert!(wait_until(LONG, || kept.iter().all(Lock::is_held)));
    // The event of the lock that is closed may just be on its way.
    let [kept, closed] = kept.try_into().unwrap();
    drop(closed);
    assert_eq!(granted_tag(&next(&client)), 0);
    assert!(no_event(&client));
    drop(kept);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn closing_the_event_queue_ends_a_wait_for_events() {
    let client = Client::new("unix:///nowhere", ClientOptions::new()).unwrap();
    std::thread::scope(|scope| {
        // No statistic counts this wait, but the thread sleeps only there.
        let waiting = spawn_waiter(scope, || true, || client.next_event(None).map(drop));
        client.close_events();
        assert_eq!(status(waiting.join().unwrap()), Status::Invalid);
    });
}
