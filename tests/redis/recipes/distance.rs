//! Recipes take many round trips, which matters if the server is far away.

use std::thread;

use portalock::{LockOptions, Mode, Status, Wait};

use super::far_from;
use crate::support::Server;
use crate::support::locks::sharing_client;
use crate::{LONG, client, ms, status};

#[test]
fn single_attempts_get_all_permits_that_are_free() {
    let server = Server::with(&[]);
    let proxy = far_from(&server, ms(40));
    let permits: Vec<_> = (0..18)
        .map(|_| client(&proxy.url()).semaphore("gpu", 16, LockOptions::new()).unwrap())
        .collect();
    let outcomes: Vec<_> = thread::scope(|scope| {
        let tries: Vec<_> =
            permits.iter().map(|permit| scope.spawn(|| permit.try_acquire())).collect();
        tries.into_iter().map(|one| one.join().unwrap()).collect()
    });
    let refused: Vec<_> =
        outcomes.into_iter().filter_map(Result::err).map(|error| error.status()).collect();
    assert_eq!(refused, [Status::Locked; 2]);
}

#[test]
fn a_large_set_keeps_its_timeout_and_is_released_in_one_go() {
    let server = Server::with(&[]);
    let proxy = far_from(&server, ms(40));
    let names = (0..64).map(|number| (format!("{number}"), Mode::Exclusive));
    let set = sharing_client(&proxy.url()).lock_set(names, LockOptions::new()).unwrap();
    // 64 round trips take more than 2.5 s.
    assert_eq!(status(set.acquire(Wait::For(ms(100)))), Status::Timeout);
    set.acquire(Wait::For(LONG)).unwrap();
    set.release_wait(ms(2_000)).unwrap();
}
