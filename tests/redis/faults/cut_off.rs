//! A holder that is cut off stops before the next one starts. These tests have default options.

mod acl;
mod options;
mod wrong_reaps;

use std::thread::sleep;
use std::time::Instant;

use portalock::{Mode, Wait};

use crate::support::cut_off::{
    GRACE, Held, Kind, PAUSE, SESSION_TIMEOUT, Topology, granted, pairs, side_by_side,
};
use crate::support::netns::Cable;
use crate::support::proxy::{BOTH_WAYS, SILENCES};
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, lone_lock, ms, sharing_client, wait};

#[test]
fn two_never_hold_when_the_network_falls_silent() {
    Topology::of(&Server::start()).check_silence();
}

#[test]
fn short_pauses_lose_nothing_and_waiters_never_hold_meanwhile() {
    Topology::of(&Server::start()).check_pauses();
}

#[test]
fn a_default_acquire_passes_a_dead_host() {
    Topology::of(&Server::start()).check_default_acquire();
}

#[test]
fn short_acquires_pass_a_dead_host_and_never_hold_beside_it() {
    Topology::of(&Server::start()).check_short_acquires();
}

#[test]
fn short_acquires_never_hold_beside_a_holder_that_came_back() {
    Topology::of(&Server::start()).check_return();
}

#[test]
fn short_acquires_pass_a_dead_host_with_a_line_and_never_hold_beside_it() {
    side_by_side(&[Wait::Once, wait(200), wait(1_000), Wait::Default], |timeout, name| {
        // If a server counts wrongly, `members` cannot tell the lines of several locks apart.
        let server = Server::start();
        let network = Topology::of(&server).network();
        let dead = crate::support::locks::roomy_client(&network.url);
        dead.event_descriptor().unwrap();
        let holder = Held::new(lock(&dead, name), Mode::Exclusive);
        let waiters = [(); 25].map(|()| lock(&dead, name));
        for (members, waiter) in (2..).zip(&waiters) {
            waiter.begin_acquire(None, Wait::Forever).unwrap();
            assert!(wait_until(LONG, || server.members(name) == members));
        }
        network.silence(BOTH_WAYS);
        holder.stops_before(GRACE, || {
            assert!(wait_until(LONG, || lone_lock(&server.url(), name).acquire(timeout).is_ok()));
            Instant::now()
        });
    });
}

#[test]
fn two_never_hold_when_the_kernel_drops_packets() {
    let Some(cable) = Cable::try_new() else { return };
    let settings = [("bind", Cable::near_address()), ("protected-mode", "no")];
    let server = Server::under(&cable.at_near(), &settings);
    let url = format!("redis://{}:{}", Cable::near_address(), server.port());
    std::thread::scope(|scope| {
        for (protocol, option) in pairs(&["", "?protocol=resp2"], &["shared=0", "shared=1"]) {
            let (url, name) = (format!("{url}{protocol}"), format!("jobs {protocol} {option}"));
            let mut holder = Worker::spawn_under(&cable.at_far(), &url, &name, &[option], &[]);
            holder.expect("x", "got x");
            let next = lone_lock(&server.url(), &name);
            scope.spawn(move || {
                granted(&next);
                holder.await_line("lost", ms(0));
                holder.tell("since loss");
                let had: u64 = holder.line(LONG).unwrap().parse().unwrap();
                assert!(ms(had) >= GRACE, "only {had} ms to stop");
                holder.expect("held", "false");
            });
            assert!(wait_until(LONG, || server.members(&name) == 2));
        }
        cable.cut();
    });
}

/// A waiter for one lock ends the whole connection. The last lock has no waiter until then.
#[test]
fn locks_of_a_silent_shared_connection_never_hold_beside_the_next() {
    let server = Server::start();
    side_by_side(&SILENCES, |silence, name| {
        let network = Topology::of(&server).network();
        let (client, other) = (sharing_client(&network.url), format!("{name}other"));
        let [first, last] = [name, &other].map(|it| Held::new(lock(&client, it), Mode::Exclusive));
        network.silence(silence);
        last.stops_before(GRACE, || {
            first.stops_before(GRACE, || granted(&lone_lock(&server.url(), name)));
            granted(&lone_lock(&server.url(), &other))
        });
    });
}

#[test]
fn calls_that_time_out_in_a_pause_cost_no_other_lock() {
    let server = Server::start();
    side_by_side(&Kind::all(), |kind, name| {
        let network = Topology::of(&server).network();
        let client = kind.client(&network.url);
        let [kept, released, wanted] = [1, 2, 3].map(|at| lock(&client, &format!("{name}{at}")));
        kept.acquire_mode(kind.mode, Wait::For(LONG)).unwrap();
        released.acquire_mode(kind.mode, Wait::For(LONG)).unwrap();
        network.silence(BOTH_WAYS);
        std::thread::scope(|scope| {
            scope.spawn(|| kept.verify(ms(300)).unwrap_err());
            scope.spawn(|| released.release_wait(ms(300)).unwrap_err());
            scope.spawn(|| wanted.acquire(wait(1_200)).unwrap_err());
            sleep(PAUSE);
            network.mend();
        });
        kept.release_wait(LONG).unwrap();
    });
}

#[test]
fn a_stopped_process_keeps_its_hold_only_if_nobody_has_pinged() {
    let server = Server::start();
    let topology = Topology::of(&server);
    side_by_side(&pairs(&Kind::all(), &[false, true]), |(kind, is_pinged), name| {
        let mut holder = kind.worker(topology.url(), name);
        kind.hold(&mut holder);
        holder.stop();
        if is_pinged {
            lone_lock(&server.url(), name).acquire(wait(500)).unwrap_err();
        }
        sleep(SESSION_TIMEOUT + GRACE * 2);
        holder.tell("verify");
        holder.cont();
        if is_pinged {
            let mut said = [holder.line(LONG).unwrap(), holder.line(LONG).unwrap()];
            said.sort();
            assert_eq!(said, ["Lost", "lost"]);
        } else {
            holder.await_line("verified", LONG);
            holder.expect("held", "true");
            holder.expect("r", "released");
        }
    });
}

#[test]
fn a_hold_is_certain_until_its_deadline() {
    let server = Server::start();
    let network = Topology::of(&server).network();
    let lock = lone_lock(&network.url, "jobs");
    assert_eq!(lock.certain_for(), None);
    let deadline = || lock.certain_for().map(|left| Instant::now() + left);
    granted(&lock);
    let first = deadline().unwrap();
    assert!(wait_until(LONG, || deadline().unwrap() > first + ms(400)), "checks do not renew it");
    network.silence(BOTH_WAYS);
    sleep(PAUSE);
    let left = lock.certain_for().unwrap();
    assert!(left <= SESSION_TIMEOUT - PAUSE, "{left:?}");
    sleep(left);
    assert_eq!((lock.is_held(), lock.certain_for()), (false, None));
}

#[test]
fn two_never_hold_after_reap_silent() {
    let server = Server::start();
    side_by_side(&Kind::all(), |kind, name| {
        let (holder, network) = Topology::of(&server).holder(kind, name);
        network.silence(BOTH_WAYS);
        holder.stops_before(GRACE, || {
            let reaped = client(&server.url()).reap_silent(name, ms(2_000)).unwrap();
            assert_eq!((reaped.alive, reaped.killed), (0, 1));
            granted(&lone_lock(&server.url(), name))
        });
    });
}

#[test]
fn one_check_serves_all_locks_of_a_shared_connection() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let locks: Vec<_> = (0..100).map(|number| lock(&client, &format!("jobs{number}"))).collect();
    for lock in &locks {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    let begun = Instant::now();
    server.run::<()>(&["CONFIG", "RESETSTAT"]);
    sleep(SESSION_TIMEOUT + GRACE);
    let checks = server.command_counts()["publish"];
    assert!(checks <= begun.elapsed().as_secs() + 2, "{checks} checks");
    assert!(locks.iter().all(|lock| lock.is_held()));
}
