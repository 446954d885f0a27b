//! An event loop gives up a wait, and waits again on the same lock object.

use std::sync::mpsc::channel;
use std::time::Duration;

use portalock::{Client, EventKind, Lock, LockOptions, Mode, Status, Wait};

use crate::support::locks::{sharing_client, spawn_waiter, waiting_in};
use crate::support::{Server, wait_until};
use crate::{LONG, client, ms};

const HOUR: Duration = Duration::from_secs(3600);

/// A lock object of an event loop, and one of another client that excludes it.
struct Pair {
    client: Client,
    own: Lock,
    rival: Lock,
}

/// Runs a test for a lock, a semaphore and a lock set, with and without a shared connection.
fn for_each_kind(options: &LockOptions, test: impl Fn(&Pair)) {
    let server = Server::start();
    let kinds: [fn(&Client, &str, LockOptions) -> Lock; 3] = [
        |client, name, options| client.lock(name, options).unwrap(),
        |client, name, options| client.semaphore(name, 1, options).unwrap(),
        |client, name, options| {
            let names = [name.to_owned(), format!("{name}-too")];
            client.lock_set(names.map(|name| (name, Mode::Exclusive)), options).unwrap()
        },
    ];
    for (kind, make) in kinds.iter().enumerate() {
        for (way, own) in [client(&server.url()), sharing_client(&server.url())].iter().enumerate()
        {
            let name = format!("kind-{kind}-way-{way}");
            eprintln!("{name}");
            own.event_descriptor().unwrap();
            test(&Pair {
                client: own.clone(),
                own: make(own, &name, options.clone()),
                rival: make(&client(&server.url()), &name, LockOptions::new()),
            });
        }
    }
}

impl Pair {
    fn start(&self) {
        self.own.start_acquire(None, Wait::Forever, None).unwrap();
    }

    /// Gets the lock, and leaves its event in the queue.
    fn get_unseen_grant(&self) {
        self.start();
        assert!(wait_until(LONG, || self.own.is_held()));
    }

    fn next_result(&self) -> Status {
        match self.client.next_event(Some(LONG)).unwrap().expect("no event came").kind {
            EventKind::Acquired(result) => status(result),
            other => panic!("{other:?}"),
        }
    }

    fn has_no_event(&self) -> bool {
        self.client.next_event(Some(ms(50))).unwrap().is_none()
    }
}

fn status(result: portalock::Result<()>) -> Status {
    result.map_or_else(|error| error.status(), |()| Status::Ok)
}

fn with_period() -> LockOptions {
    LockOptions::new().hold_at_least(HOUR).unwrap().clone()
}

#[test]
fn the_event_of_a_released_grant_is_not_taken_for_that_of_the_next_acquire() {
    for_each_kind(&LockOptions::new(), |pair| {
        pair.get_unseen_grant();
        pair.own.release().unwrap();
        pair.rival.acquire(Wait::For(LONG)).unwrap();
        pair.start();
        assert_eq!(pair.next_result(), Status::Cancelled);
        assert!(pair.has_no_event());
        pair.rival.release().unwrap();
        assert_eq!(pair.next_result(), Status::Ok);
    });
}

#[test]
fn the_event_of_a_grant_stays_until_a_newer_acquire_has_begun() {
    for_each_kind(&LockOptions::new(), |pair| {
        pair.get_unseen_grant();
        assert_eq!(status(pair.own.start_acquire(None, Wait::Forever, None)), Status::Active);
        pair.own.release().unwrap();
        assert_eq!(pair.next_result(), Status::Ok);
    });
}

#[test]
fn a_lost_grant_without_a_release_keeps_its_event_before_that_of_the_loss() {
    for_each_kind(LockOptions::new().hold_at_most(ms(1)).unwrap(), |pair| {
        pair.start();
        assert!(wait_until(LONG, || status(pair.own.check()) == Status::Lost));
        pair.start();
        assert_eq!(pair.next_result(), Status::Ok);
        let event = pair.client.next_event(Some(LONG)).unwrap().unwrap();
        assert!(matches!(event.kind, EventKind::Lost(_)), "{event:?}");
    });
}

#[test]
fn after_an_abandoned_wait_the_next_one_starts_at_once_and_has_the_only_event() {
    for_each_kind(&LockOptions::new(), |pair| {
        pair.own.abandon();
        pair.rival.acquire(Wait::For(LONG)).unwrap();
        for round in 0..20 {
            pair.start();
            std::thread::sleep(ms(round % 4));
            pair.own.abandon();
        }
        pair.start();
        assert!(pair.has_no_event());
        pair.rival.release().unwrap();
        assert_eq!(pair.next_result(), Status::Ok);
        assert!(pair.own.is_held() && pair.has_no_event());
    });
}

#[test]
fn abandoning_an_unseen_grant_gives_its_period_back() {
    for_each_kind(&with_period(), |pair| {
        pair.get_unseen_grant();
        pair.own.abandon();
        assert!(!pair.own.is_held() && pair.has_no_event());
        pair.rival.acquire(Wait::For(LONG)).unwrap();
    });
}

#[cfg(feature = "internals")]
#[test]
fn the_removal_of_an_abandoned_period_spares_that_of_the_next_grant() {
    for_each_kind(with_period().linger(false), |pair| {
        pair.get_unseen_grant();
        pair.own.abandon();
        pair.start();
        assert_eq!(pair.next_result(), Status::Ok);
        pair.own.release().unwrap();
        pair.own.await_removals().unwrap();
        assert_eq!(status(pair.rival.acquire(Wait::For(ms(100)))), Status::Timeout);
    });
}

#[test]
fn abandoning_a_grant_that_the_program_knows_keeps_its_period() {
    let ways: [fn(&Pair); 3] = [
        |pair| {
            pair.start();
            assert_eq!(pair.next_result(), Status::Ok);
        },
        |pair| pair.own.acquire(Wait::For(LONG)).unwrap(),
        |pair| {
            pair.get_unseen_grant();
            pair.own.release().unwrap();
        },
    ];
    for get_grant in ways {
        for_each_kind(&with_period(), |pair| {
            get_grant(pair);
            pair.own.abandon();
            pair.own.abandon();
            assert!(!pair.own.is_held());
            assert_eq!(status(pair.rival.acquire(Wait::For(ms(100)))), Status::Timeout);
        });
    }
}

#[test]
fn abandoning_a_lost_hold_removes_the_event_of_its_loss() {
    for_each_kind(LockOptions::new().hold_at_most(ms(1)).unwrap(), |pair| {
        pair.start();
        assert!(wait_until(LONG, || status(pair.own.check()) == Status::Lost));
        pair.own.abandon();
        assert!(pair.has_no_event());
        assert_eq!(status(pair.own.release()), Status::NotHeld);
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn abandoning_cancels_an_acquire_that_blocks_another_thread() {
    for_each_kind(&LockOptions::new(), |pair| {
        pair.rival.acquire(Wait::For(LONG)).unwrap();
        std::thread::scope(|scope| {
            let is_counted = || waiting_in(&pair.client) == 1;
            let waiter = spawn_waiter(scope, is_counted, || pair.own.acquire(Wait::For(LONG)));
            pair.own.abandon();
            assert_eq!(status(waiter.join().unwrap()), Status::Cancelled);
        });
    });
}

#[test]
fn abandoning_does_not_wait_for_a_running_callback() {
    for_each_kind(&LockOptions::new(), |pair| {
        let (tell, told) = channel();
        let (resume, resumed) = channel();
        let done = Box::new(move |_: &portalock::Result<()>| {
            tell.send("called").unwrap();
            let _ = tell.send(resumed.recv_timeout(LONG).unwrap_or("awaited"));
        });
        pair.own.start_acquire(None, Wait::Forever, Some(done)).unwrap();
        assert_eq!(told.recv_timeout(LONG), Ok("called"));
        pair.own.abandon();
        resume.send("resumed").unwrap();
        assert_eq!(told.recv_timeout(LONG), Ok("resumed"));
        pair.rival.acquire(Wait::For(LONG)).unwrap();
    });
}

#[test]
fn an_acquire_that_the_callback_of_an_abandoned_one_starts_keeps_its_event() {
    let server = Server::start();
    let client = client(&server.url());
    client.event_descriptor().unwrap();
    let lock = std::sync::Arc::new(client.lock("again", LockOptions::new()).unwrap());
    let rival = client.lock("again", LockOptions::new()).unwrap();
    rival.acquire(Wait::For(LONG)).unwrap();
    for _ in 0..50 {
        let same = lock.clone();
        let done = Box::new(move |_: &portalock::Result<()>| {
            same.start_acquire(None, Wait::Forever, None).unwrap();
            same.cancel();
        });
        lock.start_acquire(None, Wait::Forever, Some(done)).unwrap();
        lock.abandon();
        let event = client.next_event(Some(LONG)).unwrap().expect("no event came");
        assert!(matches!(event.kind, EventKind::Acquired(Err(_))), "{event:?}");
    }
}

#[test]
fn the_refusal_of_a_second_acquire_names_one_that_is_still_ending() {
    for_each_kind(&LockOptions::new(), |pair| {
        pair.start();
        let error = pair.own.start_acquire(None, Wait::Forever, None).unwrap_err();
        assert!(error.message().contains("still ending"), "{error}");
    });
}
