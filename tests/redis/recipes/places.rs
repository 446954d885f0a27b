//! The places of jobs, beside each other, plain locks and semaphores.

use std::thread::{self, sleep};
use std::time::Instant;

use portalock::{Client, Lock, Status, Wait};

use super::{await_view, held, waiting};
use crate::support::recipes::{Judge, options, semaphore};
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, ms, status};

fn place(server: &Server, places: u32) -> portalock::Result<Lock> {
    client(&server.url()).places("job", places, options(&format!("of {places}")))
}

fn plain(server: &Server) -> portalock::Result<Lock> {
    client(&server.url()).lock("job", options("plain"))
}

fn holders(client: &Client, places: u32) -> Vec<String> {
    let found = client.holders_of_places("job", places, LONG).unwrap().into_iter();
    found.map(|one| format!("{} {}", one.slot.unwrap(), one.holder.label.unwrap())).collect()
}

#[test]
fn places_of_all_numbers_and_the_plain_lock_keep_exclusion() {
    let (server, judge) = (Server::start(), Judge::default());
    thread::scope(|scope| {
        for places in [0, 1, 1, 2, 2, 3, 3, 3] {
            let lock = if places == 0 { plain(&server) } else { place(&server, places) };
            let (lock, judge) = (lock.unwrap(), &judge);
            scope.spawn(move || {
                for _ in 0..5 {
                    let hold = lock.hold(Wait::For(LONG)).unwrap();
                    let slot = hold.slot().unwrap_or(0);
                    assert!(slot < places.max(1));
                    judge.hold(&[slot.to_string()], || sleep(ms(15)));
                }
            });
        }
    });
}

#[test]
fn the_limit_holds_between_one_and_more_places_and_the_views_show_it() {
    let server = Server::start();
    let own = client(&server.url());
    let is_full = |places| status(place(&server, places).unwrap().try_acquire()) == Status::Locked;
    let _one = held(place(&server, 1));
    assert!(is_full(1) && status(plain(&server).unwrap().try_acquire()) == Status::Locked);
    let listed = own.list("*", LONG).unwrap();
    let parts: Vec<_> = listed.iter().map(|it| (&*it.name, it.part_of.as_deref())).collect();
    assert_eq!(parts, [("job", None), ("job-permit-0", Some("job"))]);

    let _two = held(place(&server, 2));
    assert!(is_full(2));
    let _three = held(place(&server, 3));
    assert!(is_full(3));
    assert_eq!(holders(&own, 3), ["0 of 1", "1 of 2", "2 of 3"]);
    assert_eq!(holders(&own, 1), ["0 of 1"]);
    let next = waiting(place(&server, 2));
    await_view(&own, "job", 3, &[0, 1, 2], 1);
    let error = failure(own.evict("job", LONG));
    assert!(error.message().ends_with("to \"job-permit-2\""), "{error}");
    assert_eq!(own.evict("job-permit-0", LONG).unwrap().holders.len(), 1);
    assert!(wait_until(LONG, || next.slot() == Some(0)));
}

#[test]
fn the_plain_lock_is_the_first_place_and_shares_its_fencing_counter() {
    let server = Server::start();
    for _ in 0..5 {
        drop(held(plain(&server)));
    }
    let (own, old) = (client(&server.url()), held(plain(&server)));
    assert_eq!(status(place(&server, 1).unwrap().try_acquire()), Status::Locked);
    let second = held(place(&server, 2));
    assert_eq!(status(place(&server, 2).unwrap().try_acquire()), Status::Locked);
    assert_eq!(holders(&own, 2), ["0 plain", "1 of 2"]);
    await_view(&own, "job", 2, &[0, 1], 0);
    let before = old.fencing_token().unwrap();
    drop((old, second));
    assert!(held(place(&server, 1)).fencing_token() > Some(before));
}

#[test]
fn places_and_a_semaphore_with_another_number_share_their_slots() {
    let server = Server::start();
    let old = || semaphore(&client(&server.url()), "job", 2);
    let first = held(Ok(old()));
    assert_eq!(status(place(&server, 1).unwrap().try_acquire()), Status::Locked);
    let new = [3, 3].map(|places| held(place(&server, places)));
    assert_eq!(status(place(&server, 3).unwrap().try_acquire()), Status::Locked);
    assert_eq!(status(old().try_acquire()), Status::Locked);
    first.release_wait(LONG).unwrap();
    assert_eq!(held(Ok(old())).slot(), Some(0));
    assert!(new.iter().all(Lock::is_held));
}

#[test]
fn a_holder_whose_connection_ends_frees_its_place_at_once() {
    let server = Server::start();
    let patient = options("killed").session_timeout(LONG * 3).unwrap().clone();
    let _killed = held(client(&server.url()).places("job", 2, patient));
    let connections = server.shared_connections();
    let (_other, next) = (held(place(&server, 2)), waiting(place(&server, 2)));
    await_view(&client(&server.url()), "job", 2, &[0, 1], 1);
    let killed = Instant::now();
    assert!(connections.iter().all(|name| server.kill_client(name)));
    assert!(wait_until(LONG, || next.slot() == Some(0)));
    assert!(killed.elapsed() < at_most(LONG / 4));
}

#[test]
fn a_crowd_of_single_attempts_gets_all_places() {
    let server = Server::start();
    let crowd: Vec<_> = (0..8).map(|_| place(&server, 8).unwrap()).collect();
    thread::scope(|scope| {
        for one in &crowd {
            scope.spawn(|| one.try_acquire().unwrap());
        }
    });
}

#[test]
fn questions_for_places_share_a_connection_and_replace_it_after_a_restart() {
    let mut server = Server::start();
    let observer = client(&server.url());
    for connections in 1..=2 {
        let lock = place(&server, 2).unwrap();
        for _ in 0..10 {
            lock.acquire(Wait::For(LONG)).unwrap();
            assert_eq!(holders(&observer, 2), ["0 of 2"]);
            lock.release_wait(LONG).unwrap();
            assert!(holders(&observer, 2).is_empty());
        }
        assert_eq!(observer.stats().unwrap().connections, connections);
        server.restart();
    }
}

#[test]
fn an_eviction_ends_the_whole_period_of_a_first_place() {
    for (places, names) in [(1, &["job"][..]), (2, &["job-permit-0", "job-permit-1"])] {
        let server = Server::start();
        let client = client(&server.url());
        let mut hourly = options("hourly");
        hourly.linger(false).hold_at_least(ms(3_600_000)).unwrap();
        for _ in 0..2 {
            for _ in 0..places {
                let lock = client.places("job", places, hourly.clone()).unwrap();
                lock.acquire(Wait::For(LONG)).unwrap();
                lock.release_wait(LONG).unwrap();
            }
            let is_left = |name| server.members(name) == 0;
            assert!(wait_until(LONG, || ["job", "job-permit-0", "job-permit-1"]
                .into_iter()
                .all(is_left)));
            assert_eq!(holders(&client, places).len(), names.len());
            for name in names {
                assert_eq!(client.evict(name, LONG).unwrap().holders.len(), 1);
            }
            assert!(holders(&client, places).is_empty());
        }
    }
}
