//! Exclusion at every size of a crowd. Valkey 9 counts too high at some sizes, so `./dev test` also
//! runs these tests there.

use portalock::{Lock, LockOptions, Mode, Status, Wait};

use crate::support::Server;
use crate::support::crowd::Crowd;
use crate::support::locks::census;
use crate::support::wait_until;
use crate::{LONG, client, ms, status};

const NAME: &str = "jobs";
const CROWD: usize = 40;

/// On a busy machine, one thread can take seconds to answer for all members.
fn patient_lock(server: &Server) -> Lock {
    let mut options = LockOptions::new();
    options.session_timeout(LONG).unwrap();
    client(&server.url()).lock(NAME, options).unwrap()
}

/// Lets waiters come one by one while a writer holds. An observer has to see each of them wait.
fn gather(server: &Server, mode: Mode) -> Crowd {
    let mut crowd = Crowd::at(&server.url(), NAME, CROWD);
    for count in 1..=CROWD {
        crowd.begin_next(mode, Wait::Forever);
        assert!(wait_until(LONG, || {
            let (holders, waiters) = census(&server.url(), NAME);
            assert_eq!(holders, 1, "with {count} waiters");
            waiters == count
        }));
        // In this time the earlier waiters count the members again, which must not give one of them
        // the lock.
        std::thread::sleep(ms(30));
        assert!(crowd.locks.iter().all(|lock| !lock.is_held()), "with {count} waiters");
    }
    crowd
}

#[test]
fn forty_readers_never_hold_beside_a_writer() {
    let server = Server::start();
    let writer = patient_lock(&server);
    writer.acquire(Wait::For(LONG)).unwrap();
    let readers = gather(&server, Mode::Shared);
    writer.release().unwrap();
    assert_eq!(readers.granted(CROWD), CROWD);
}

#[test]
fn forty_writers_never_hold_together() {
    let server = Server::start();
    let first = patient_lock(&server);
    first.acquire(Wait::For(LONG)).unwrap();
    let writers = gather(&server, Mode::Exclusive);
    first.release().unwrap();
    writers.serve(CROWD, |_| assert_eq!(census(&server.url(), NAME).0, 1));
}

#[test]
fn writers_never_hold_while_forty_readers_come_and_go() {
    let server = Server::start();
    let writer = patient_lock(&server);
    let readers: Vec<_> = (0..CROWD).map(|_| patient_lock(&server)).collect();
    for reader in &readers {
        reader.try_acquire_shared().unwrap();
    }
    for reader in &readers {
        assert_eq!(status(writer.acquire(Wait::Once)), Status::Locked);
        reader.release_wait(LONG).unwrap();
    }
    writer.acquire(Wait::For(LONG)).unwrap();
}

/// Some servers and proxies end the subscriptions of a leave, or of a closed connection, one by one.
#[test]
fn tries_of_readers_never_pass_a_writer_while_other_readers_leave() {
    let server = Server::start();
    let writer = patient_lock(&server);
    writer.acquire(Wait::For(LONG)).unwrap();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..10 {
                    let reader = patient_lock(&server);
                    for _ in 0..10 {
                        assert!(reader.try_acquire_shared().is_err());
                    }
                }
            });
        }
    });
    writer.verify(LONG).unwrap();
}
