//! Several permits in one acquire.

use std::thread;

use portalock::{Lock, LockOptions, Status, Wait};

use super::{await_view, held, waiting};
use crate::support::recipes::options;
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, status, wait};

fn taking(permits: u32) -> LockOptions {
    options("taker").take(permits).unwrap().clone()
}

#[test]
fn a_request_that_fails_keeps_no_permit() {
    let server = Server::start();
    let own = client(&server.url());
    let request = |take| client(&server.url()).semaphore("gpu", 4, taking(take));
    let (first, large) = (held(request(2)), request(3).unwrap());
    assert_eq!(first.slots(), [0, 1]);
    let error = failure(large.try_acquire());
    assert!(error.status() == Status::Locked && error.message().contains("than 3"), "{error}");
    assert_eq!((status(large.acquire(wait(100))), large.slots()), (Status::Timeout, vec![]));
    await_view(&own, "gpu", 4, &[0, 1], 0);
    let second = held(request(2));
    assert_eq!(second.slots(), [2, 3]);
    assert!(second.fencing_token().is_some());
    assert_eq!(second.fencing_token(), second.fencing_token_of("gpu-permit-2"));
}

#[test]
fn a_large_request_is_served_in_its_turn() {
    let server = Server::start();
    let own = client(&server.url());
    let request = |take| client(&server.url()).semaphore("gpu", 3, taking(take));
    let holders = [1, 1].map(|take| held(request(take)));
    let large = waiting(request(3));
    await_view(&own, "gpu", 3, &[0, 1], 1);
    let small = waiting(request(1));
    await_view(&own, "gpu", 3, &[0, 1], 2);
    for holder in &holders {
        holder.release().unwrap();
    }
    assert!(wait_until(LONG, || large.slots() == [0, 1, 2]));
    assert!(!small.is_held());
    large.release().unwrap();
    assert!(wait_until(LONG, || small.is_held()));
}

#[test]
fn an_attempt_behind_a_large_waiter_is_refused_without_waiting_for_the_queue() {
    let server = Server::start();
    let request = |take| client(&server.url()).semaphore("gpu", 4, taking(take));
    let blocked =
        || server.run::<Vec<String>>(&["PUBSUB", "CHANNELS", "*-00000001ffffffff*"]).len();
    let (holder, large, small) = (held(request(3)), waiting(request(2)), request(1).unwrap());
    assert!(wait_until(LONG, || blocked() == 1));
    let error = failure(small.try_acquire());
    assert!(error.status() == Status::Locked && error.message().contains("others wait"), "{error}");
    holder.release().unwrap();
    assert!(wait_until(LONG, || large.is_held() && blocked() == 0));
    small.try_acquire().unwrap();
}

#[test]
fn the_end_of_a_large_waiter_frees_what_it_has_gathered() {
    let server = Server::start();
    let own = client(&server.url());
    let request = |take| client(&server.url()).semaphore("gpu", 2, taking(take));
    let [_stays, leaves] = [1, 1].map(|take| held(request(take)));
    let large = request(2).unwrap();
    thread::scope(|scope| {
        let ended = scope.spawn(|| status(large.acquire(wait(1_500))));
        assert!(wait_until(LONG, || server.members("gpu-permit-1") == 2 || ended.is_finished()));
        let small = waiting(request(1));
        leaves.release().unwrap();
        assert_eq!(ended.join().unwrap(), Status::Timeout);
        assert!(wait_until(LONG, || small.slot() == Some(1)));
        await_view(&own, "gpu", 2, &[0, 1], 0);
    });
}

#[test]
fn a_crowd_of_single_attempts_gets_all_permits() {
    let server = Server::start();
    let request = |take| client(&server.url()).semaphore("gpu", 24, taking(take)).unwrap();
    let crowd: Vec<_> = [1, 2, 1, 2].repeat(4).into_iter().map(request).collect();
    thread::scope(|scope| {
        for one in &crowd {
            scope.spawn(|| one.acquire(Wait::Once).unwrap());
        }
    });
    let mut slots: Vec<_> = crowd.iter().flat_map(Lock::slots).collect();
    slots.sort_unstable();
    assert!(slots.into_iter().eq(0..24));
}
