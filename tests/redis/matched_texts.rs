//! Released bindings search the library's error messages for these texts, and have to work with
//! every later library. Each test matches a text as those bindings do. If one fails, restore the
//! text: changing the test would break programs that update only the library.

use portalock::{Client, Lock, LockOptions, Mode, Status, Wait};

use crate::support::Server;
use crate::support::locks::watch;
use crate::{LONG, client, failure, lock, ms, wait};

/// The Go module and the gem, from 0.7.0 on, replace what matches `; [^;]*locks are not reentrant`
/// with a hint of their own.
#[test]
fn the_hint_about_reentrancy_is_a_clause_that_bindings_can_replace() {
    let server = Server::start();
    let client = client(&server.url());
    let holder = lock(&client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    // On a busy machine, the timeout can expire before the server has answered.
    let error = (0..100)
        .map(|_| failure(lock(&client, "jobs").acquire(wait(200))))
        .find(|error| error.status() == Status::Timeout)
        .unwrap();
    let mut clauses = error.message().split(';').skip(1);
    let is_hint =
        |clause: &str| clause.starts_with(' ') && clause.ends_with("locks are not reentrant");
    assert!(clauses.any(is_hint), "{error}");
}

/// The gem, from 0.7.0 on, adds its own hint about reentrancy to an error with these words.
#[test]
fn a_busy_lock_names_this_process_as_its_holder() {
    let server = Server::start();
    let client = client(&server.url());
    let holder = lock(&client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    let mut options = LockOptions::new();
    options.fail_when_locked(true);
    let error = failure(client.lock("jobs", options).unwrap().acquire(Wait::For(LONG)));
    assert_eq!(error.status(), Status::Locked);
    assert!(error.message().contains("this process"), "{error}");
}

/// Returns a lock object of each kind. Their holds are lost after 300 ms.
fn time_limited_locks(client: &Client) -> [Lock; 4] {
    let mut options = LockOptions::new();
    options.hold_at_most(ms(300)).unwrap().session_timeout(LONG).unwrap();
    let set = [("first", Mode::Exclusive), ("second", Mode::Exclusive)];
    [
        client.lock("lock", options.clone()),
        client.semaphore("semaphore", 2, options.clone()),
        client.places("job", 2, options.clone()),
        client.lock_set(set, options),
    ]
    .map(Result::unwrap)
}

/// The gem 0.7.0 applies a job's `on_overrun` only if the error of the release begins like this.
#[test]
fn the_release_of_an_expired_hold_begins_by_naming_the_limit() {
    let server = Server::start();
    for lock in time_limited_locks(&client(&server.url())) {
        let losses = watch(&lock);
        lock.acquire(Wait::For(LONG)).unwrap();
        losses.recv_timeout(LONG).unwrap();
        let error = failure(lock.release());
        let start = "the lock was lost: the hold has reached its limit of 300 ms (hold_at_most)";
        assert!(error.message().starts_with(start), "{error}");
    }
}

/// The C++ header, from 0.9.0 on, removes the prefix, because its exception says the same. The gem,
/// from 0.7.0 on, finds the reason of a hold's loss by looking for the reported message in the error.
#[test]
fn the_error_of_a_lost_hold_has_a_fixed_prefix_and_the_reported_message() {
    let server = Server::start();
    for lock in time_limited_locks(&client(&server.url())) {
        let losses = watch(&lock);
        let hold = lock.hold(Wait::For(LONG)).unwrap();
        let (_, loss) = losses.recv_timeout(LONG).unwrap();
        for error in [failure(hold.verify(ms(0))), failure(hold.release())] {
            assert_eq!(error.status(), Status::Lost);
            assert!(error.message().starts_with("the lock was lost: "), "{error}");
            assert!(error.message().contains(&loss.message), "{error}, but: {}", loss.message);
        }
    }
}

/// The manuals of 0.10.0 and 0.11.0 quote these words, and nothing else tells a program that this
/// `Server` error comes from the recovery pause.
#[test]
fn the_error_of_the_recovery_pause_begins_as_released_manuals_quote_it() {
    let server = Server::start();
    let mut options = LockOptions::new();
    options.reconnect(true).session_timeout(LONG).unwrap();
    let lock = client(&server.url()).lock("jobs", options).unwrap();
    // On a busy machine, the timeout can expire before the server has answered.
    let error = (0..100)
        .map(|_| failure(lock.acquire(wait(200))))
        .find(|error| error.status() == Status::Server)
        .unwrap();
    assert!(error.message().starts_with("the server has just started or become master"), "{error}");
}
