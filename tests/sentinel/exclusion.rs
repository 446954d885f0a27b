//! Mutual exclusion while the master changes again and again.

use std::time::Instant;

use portalock::Status;

use crate::support::cut_off::{GRACE, SESSION_TIMEOUT};
use crate::support::locks::{await_cover, come_in_order, lone_locks};
use crate::support::overlap::Trial;
use crate::support::sentinel::Estate;
use crate::{LONG, lone_lock, wait};

#[test]
fn waiters_in_a_long_line_get_the_lock_in_order() {
    let estate = Estate::start();
    come_in_order(&estate.url(), &lone_locks(&estate.url(), "jobs", 34));
}

#[test]
fn two_holders_never_overlap() {
    let estate = Estate::start();
    let (one, other) = (&estate.servers[0], &estate.servers[1]);
    // Each way in which the old master can stay alive.
    let master_stops = || {
        one.stop();
        estate.await_master(other);
        one.cont();
    };
    let manual_failover = || {
        estate.hand_over();
        estate.await_master(one);
    };
    let trial = Trial { url: &estate.url(), name: "jobs" };
    trial.run(&[&master_stops, &manual_failover], || estate.await_replicas());
}

#[test]
fn a_new_client_pauses_after_a_failover_and_finds_the_cover_of_the_old_holder() {
    let estate = Estate::start();
    let holder = lone_lock(&estate.url(), "jobs");
    let hold = holder.hold(wait(LONG)).unwrap();
    let before = Instant::now();
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    lone_lock(&estate.url(), "other").try_acquire().unwrap();
    assert!(before.elapsed() >= SESSION_TIMEOUT + GRACE, "{:?}", before.elapsed());
    await_cover(&estate.url(), "jobs");
    let next = lone_lock(&estate.url(), "jobs");
    assert_eq!(next.try_acquire().unwrap_err().status(), Status::Locked);
    assert_eq!(hold.release().unwrap_err().status(), Status::Lost);
    next.acquire(wait(LONG)).unwrap();
}
