//! A lost `Hold` keeps others out after a restart, and what ends that.

use std::thread;

use portalock::{Hold, Lock, LockOptions, Mode, Status, Wait};

use super::of_each_kind;
use crate::support::locks::{await_cover, census, client, fenced_lock, lone_lock, sharing_client};
use crate::support::{Server, wait_until};
use crate::{LONG, ms, status};

fn held(lock: &Lock) -> Hold<'_> {
    lock.hold(Wait::For(LONG)).unwrap()
}

fn await_free(server: &Server, name: &str) {
    assert!(wait_until(LONG, || server.members(name) == 0), "{name} stays taken");
}

#[test]
fn every_kind_of_hold_reports_its_loss_and_keeps_others_out_until_its_release() {
    let mut server = Server::with(&[]);
    let (url, options) = (server.url(), LockOptions::new());
    let locks = [("own", client(&url)), ("shared", sharing_client(&url))]
        .map(|(stem, client)| (stem, of_each_kind(&client, stem, &options)));
    let holds = locks.each_ref().map(|(_, locks)| locks.each_ref().map(held));
    server.restart();
    thread::scope(|scope| {
        for ((stem, _), holds) in locks.iter().zip(holds) {
            for name in ["", "-semaphore-permit-0", "-a", "-b"] {
                await_cover(&url, &format!("{stem}{name}"));
            }
            for (hold, rival) in holds.into_iter().zip(of_each_kind(&client(&url), stem, &options))
            {
                scope.spawn(move || {
                    assert!(!hold.is_held());
                    // This outlasts the grace.
                    assert_eq!(status(rival.acquire(Wait::For(ms(2_000)))), Status::Timeout);
                    assert_eq!(status(hold.release()), Status::Lost);
                    rival.acquire(Wait::For(LONG)).unwrap();
                });
            }
        }
    });
}

#[test]
fn the_cover_of_a_reader_lets_readers_in_and_draws_no_token() {
    let mut server = Server::with(&[]);
    let own = client(&server.url());
    let (read, written) = (fenced_lock(&own, "read"), fenced_lock(&own, "written"));
    let _holds = (read.hold_mode(Mode::Shared, Wait::For(LONG)).unwrap(), held(&written));
    server.restart();
    await_cover(&server.url(), "read");
    await_cover(&server.url(), "written");
    assert_eq!(server.run::<u64>(&["DBSIZE"]), 0);
    let rival = lone_lock(&server.url(), "read");
    assert_eq!(status(rival.try_acquire()), Status::Locked);
    rival.acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
}

#[test]
fn a_cover_outlives_a_second_restart_and_ends_with_its_guard() {
    let mut server = Server::with(&[]);
    let lock = lone_lock(&server.url(), "job");
    let hold = held(&lock);
    for _ in 0..2 {
        server.restart();
        await_cover(&server.url(), "job");
    }
    drop(hold);
    await_free(&server, "job");
}

#[test]
fn a_cover_ends_at_an_eviction_at_the_time_limit_and_at_the_next_acquire() {
    let mut server = Server::with(&[]);
    let url = server.url();
    let [evicted, again] = ["evicted", "again"].map(|name| lone_lock(&url, name));
    let mut options = LockOptions::new();
    options.hold_at_most(ms(8_000)).unwrap();
    let limited = client(&url).lock("limited", options).unwrap();
    let _holds = [&evicted, &again, &limited].map(held);
    server.restart();
    for name in ["limited", "evicted", "again"] {
        await_cover(&url, name);
    }
    client(&url).evict("evicted", LONG).unwrap();
    await_free(&server, "evicted");
    again.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(census(&url, "again"), (1, 0));
    await_free(&server, "limited");
}

/// An idle connection may lead to the old master without knowing it.
#[test]
fn a_cover_uses_no_idle_connection() {
    needs!(Resp3);
    let server = Server::with(&[]);
    let own = client(&server.url());
    let [lock, other] = ["job", "other"].map(|name| crate::lock(&own, name));
    let _hold = held(&lock);
    held(&other).release_wait(LONG).unwrap();
    assert!(server.kill_client(&lock.client_name().unwrap()));
    assert!(wait_until(LONG, || own.stats().unwrap().connections == 3));
}

#[test]
fn a_lock_that_may_never_be_released_is_not_covered() {
    let mut server = Server::with(&[]);
    let [plain, guarded] = ["plain", "guarded"].map(|name| lone_lock(&server.url(), name));
    plain.acquire(Wait::For(LONG)).unwrap();
    let _hold = held(&guarded);
    server.restart();
    await_cover(&server.url(), "guarded");
    lone_lock(&server.url(), "plain").try_acquire().unwrap();
}
