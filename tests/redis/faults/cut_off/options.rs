//! Holders and waiters with different times.

use std::thread::sleep;
use std::time::Duration;

use portalock::{LockOptions, Mode, Status};

use crate::support::cut_off::{GRACE, Held, Kind, Topology, granted, pairs, side_by_side};
use crate::support::proxy::{BOTH_WAYS, Direction};
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, lock, lone_lock, ms, sharing_client, status, wait};

fn session(timeout: u64, grace: u64) -> LockOptions {
    let mut options = LockOptions::new();
    options.session_timeout(ms(timeout)).unwrap().grace(ms(grace)).unwrap();
    options
}

/// Options that set only the times of the checks.
fn checks(unavailable: u64, interval: u64) -> LockOptions {
    let mut options = LockOptions::new();
    options.unavailable_timeout(ms(unavailable)).unwrap();
    options.health_check_interval(ms(interval)).unwrap();
    options
}

#[test]
fn times_out_of_range_are_refused_by_name() {
    let (year, mut options) = (Duration::from_secs(365 * 24 * 3600), LockOptions::new());
    let timeouts = [ms(0), ms(99), year * 2, Duration::MAX]
        .map(|span| ("session_timeout", failure(options.session_timeout(span))));
    let graces = [year * 2, Duration::MAX].map(|span| ("grace", failure(options.grace(span))));
    for (name, error) in timeouts.into_iter().chain(graces) {
        assert_eq!(error.status(), Status::Invalid);
        assert!(error.message().contains(name), "{error}");
    }
    options.session_timeout(ms(100)).unwrap().grace(ms(0)).unwrap();
    options.session_timeout(year).unwrap().grace(year).unwrap();
    let server = Server::start();
    let longest = client(&server.tcp_url()).lock("jobs", options).unwrap();
    granted(&longest);
    assert!(longest.certain_for().unwrap() > year - LONG);
    longest.release().unwrap();
}

#[test]
fn an_observer_sees_the_time_of_each_holder() {
    let server = Server::start();
    let times = [
        (LockOptions::new(), 4_500),
        (session(9_000, 3_000), 12_000),
        (checks(1_000, 10_000), 4_500),
        // The session timeout is 4/3 of the first time.
        (checks(9_000, 0), 12_500),
    ];
    for client in [client(&server.url()), sharing_client(&server.url())] {
        for (options, time) in &times {
            let held = Held::new(client.lock("jobs", options.clone()).unwrap(), Mode::Exclusive);
            assert_eq!(client.holders("jobs", LONG).unwrap()[0].reap_after(), Some(ms(*time)));
            held.lock.release_wait(LONG).unwrap();
        }
    }
}

#[test]
fn waiters_with_other_times_never_hold_before_the_holders_grace_is_over() {
    let server = Server::start();
    let waiters = [LockOptions::new(), session(2_000, 0), checks(500, 500), session(600_000, 0)];
    side_by_side(&pairs(&Kind::all(), &[0, 1, 2, 3]), |(kind, waiter), name| {
        let network = Topology::of(&server).network();
        let holder = kind.client(&network.url).lock(name, session(5_000, 2_000)).unwrap();
        let holder = Held::new(holder, kind.mode);
        let next = client(&server.url()).lock(name, waiters[waiter].clone()).unwrap();
        network.silence(BOTH_WAYS);
        holder.stops_before(ms(2_000), || granted(&next));
    });
}

#[test]
fn reap_silent_spares_a_holder_that_announces_minutes() {
    let server = Server::start();
    let network = Topology::of(&server).network();
    let holder = client(&network.url).lock("jobs", session(120_000, 0)).unwrap();
    granted(&holder);
    network.silence(BOTH_WAYS);
    assert_eq!(status(client(&server.url()).reap_silent("jobs", ms(2_000))), Status::Unclear);
    network.mend();
    holder.release_wait(LONG).unwrap();
}

/// The worst moment: the server has just executed a check, and the message does not come back.
#[test]
fn a_holder_that_sets_only_the_times_of_the_checks_gets_its_grace() {
    let server = Server::start();
    side_by_side(
        &[&checks(1_000, 10_000), &checks(1_000, 0), &checks(4_000, 2_000)],
        |options, name| {
            let network = Topology::of(&server).network();
            let [holder, next] = [&network.url, &server.url()]
                .map(|url| client(url).lock(name, options.clone()).unwrap());
            let holder = Held::new(holder, Mode::Exclusive);
            network.silence_at(|way, text| way == Direction::ToClient && text.contains("health"));
            assert!(wait_until(LONG, || network.is_silent()));
            holder.stops_before(GRACE, || granted(&next));
        },
    );
}

#[test]
fn default_waiters_never_hold_within_the_holders_unavailable_timeout() {
    let server = Server::start();
    let network = Topology::of(&server).network();
    let holder = client(&network.url).lock("jobs", checks(20_000, 0)).unwrap();
    granted(&holder);
    network.silence(BOTH_WAYS);
    lone_lock(&server.url(), "jobs").try_acquire().unwrap_err();
    network.mend();
    holder.release_wait(LONG).unwrap();
}

#[test]
fn two_never_hold_a_long_lock_when_a_short_one_of_its_client_is_reaped() {
    let server = Server::start();
    side_by_side(&[&checks(20_000, 0), &session(20_000, 0)], |options, name| {
        let network = Topology::of(&server).network();
        let client = sharing_client(&network.url);
        let short = Held::new(lock(&client, name), Mode::Exclusive);
        let long = client.lock(&format!("{name}long"), options.clone()).unwrap();
        granted(&long);
        network.silence(BOTH_WAYS);
        short.stops_before(GRACE, || granted(&lone_lock(&server.url(), name)));
        lone_lock(&server.url(), long.name()).acquire(wait(500)).unwrap_err();
        network.mend();
        long.release_wait(LONG).unwrap();
    });
}

#[test]
fn the_check_interval_of_a_freed_lock_does_not_stay() {
    let server = Server::start();
    let network = Topology::of(&server).network();
    let client = sharing_client(&network.url);
    let fast = client.lock("fast", checks(1_000, 250)).unwrap();
    granted(&fast);
    fast.release_wait(LONG).unwrap();
    drop(fast);
    let slow = client.lock("slow", checks(8_000, 30_000)).unwrap();
    granted(&slow);
    network.silence(BOTH_WAYS);
    sleep(ms(1_000));
    network.mend();
    slow.release_wait(LONG).unwrap();
}
