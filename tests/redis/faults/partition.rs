//! A network that drops all packets without an error. Holders behind it are told in time.

use std::time::{Duration, Instant};

use crate::support::Server;
use crate::support::netns::Cable;
use crate::support::proxy::{BOTH_WAYS, Proxy, SILENCES};
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::{LONG, lone_lock, ms, together, wait};

const SESSIONS: [u64; 3] = [1_000, 2_000, 4_000];
/// Extra time in milliseconds for the report to reach the test.
const MARGIN: u64 = 700;

/// A holder is told within its session timeout.
fn bound(session: u64) -> Duration {
    ms(session + MARGIN)
}

/// Holders with different session timeouts, each of its own lock.
fn holders(spawn: impl Fn(&str, u64) -> Worker) -> Vec<(u64, Worker)> {
    let mut holders = Vec::new();
    for session in SESSIONS {
        let mut holder = spawn(&name(session), session);
        holder.expect("x", "got x");
        holders.push((session, holder));
    }
    holders
}

fn option(session: u64) -> String {
    format!("session_ms={session}")
}

fn name(session: u64) -> String {
    format!("session {session}")
}

/// Checks that all holders are told in time. Their paths fell silent at `since`.
fn assert_told(holders: &mut [(u64, Worker)], since: Instant) {
    for (session, holder) in holders {
        let left = (bound(*session) + LONG).saturating_sub(since.elapsed());
        holder.await_line("lost", left);
        let took = since.elapsed();
        println!("session of {session} ms: told after {took:?}");
        assert!(took < at_most(bound(*session)), "{took:?} at {session} ms");
        holder.expect("why", "Unresponsive");
        holder.expect("r", "Lost");
    }
}

#[test]
fn a_holder_learns_of_silence_in_either_direction() {
    let server = Server::start();
    let paths = SILENCES.map(|silence| (silence, Proxy::before(server.port())));
    let mut all = Vec::new();
    for (number, (_, proxy)) in paths.iter().enumerate() {
        all.extend(holders(|name, session| {
            let name = format!("{name}, path {number}");
            Worker::spawn_with(&proxy.url(), &name, &[&option(session)])
        }));
    }
    // The holders in the order in which they have to be told.
    all.sort_by_key(|(session, _)| *session);
    // The holders with short sessions have had health checks before the fault.
    std::thread::sleep(ms(1_000));
    let since = Instant::now();
    for (silence, proxy) in &paths {
        proxy.swallow(silence);
    }
    assert_told(&mut all, since);
}

#[test]
fn a_cut_off_waiter_times_out_and_is_passed_over() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let mut cut_off = Worker::spawn(&proxy.url(), "jobs");
    cut_off.expect("ready", "ready");
    let begun = Instant::now();
    cut_off.tell("x 4500");
    server.await_waiters("jobs", 1);
    let mut next = Worker::spawn(&server.url(), "jobs");
    next.tell("x 30000");
    server.await_waiters("jobs", 2);
    server.await_answers("jobs");
    proxy.swallow(BOTH_WAYS);
    holder.release().unwrap();
    let released = Instant::now();
    let said = cut_off.line(LONG).unwrap();
    assert!(["Timeout", "Unresponsive"].contains(&&*said), "{said}");
    assert!(begun.elapsed() < at_most(ms(4_500 + MARGIN)), "{:?}", begun.elapsed());
    next.await_line("got x", LONG);
    assert!(released.elapsed() < at_most(crate::PASSED.end), "{:?}", released.elapsed());
}

/// A server at one end of a virtual cable, whose other end is for workers. `None` if this machine
/// does not allow it.
fn far_apart() -> Option<(Server, Cable)> {
    let cable = Cable::try_new()?;
    let bind = format!("127.0.0.1 {}", Cable::near_address());
    let settings = [("bind", &*bind), ("protected-mode", "no")];
    Some((Server::under(&cable.at_near(), &settings), cable))
}

fn far_worker(server: &Server, cable: &Cable, name: &str, session: u64) -> Worker {
    let url = format!("redis://{}:{}", Cable::near_address(), server.port());
    Worker::spawn_under(&cable.at_far(), &url, name, &[&option(session)], &[])
}

#[test]
fn a_cut_cable_is_reported_and_locks_work_afterwards() {
    let Some((server, cable)) = far_apart() else { return };
    let mut holders = holders(|name, session| far_worker(&server, &cable, name, session));
    // The holders with short sessions have had health checks before the fault.
    std::thread::sleep(ms(1_000));
    cable.cut();
    let since = Instant::now();
    assert_told(&mut holders, since);
    // The server does not know of the losses. A waiter on another path has to find out.
    let near = lone_lock(&server.url(), &name(SESSIONS[0]));
    near.acquire(wait(10_000)).unwrap();
    let (_, cut_off) = &mut holders[0];
    let begun = Instant::now();
    cut_off.expect("x 1000", "Unresponsive");
    assert!(begun.elapsed() < at_most(ms(1_000 + MARGIN)), "{:?}", begun.elapsed());
    cut_off.tell("x 30000");
    // The cut lasts into this acquire.
    std::thread::sleep(ms(300));
    cable.mend();
    for (session, holder) in &mut holders[1..] {
        holder.expect("x 15000", "got x");
        assert_eq!(server.members(&name(*session)), 1, "the lost member is still on the channel");
    }
    let (_, back) = &mut holders[0];
    assert!(back.is_silent(ms(500)), "the lock is held elsewhere");
    near.release().unwrap();
    back.await_line("got x", LONG);
}

#[test]
fn short_cable_cuts_cost_no_lock_and_no_place() {
    together(&[short_cuts_cost_no_lock, waiters_keep_their_order]);
}

fn short_cuts_cost_no_lock() {
    let Some((server, cable)) = far_apart() else { return };
    let mut holder = far_worker(&server, &cable, "jobs", 4_000);
    holder.expect("x", "got x");
    let mut waiter = far_worker(&server, &cable, "jobs", 4_000);
    waiter.tell("x 60000");
    server.await_waiters("jobs", 1);
    // TCP sends lost packets again after 200 ms, then after 400 ms more. The cuts are shorter than
    // that.
    for _ in 0..4 {
        cable.cut();
        std::thread::sleep(ms(150));
        cable.mend();
        std::thread::sleep(ms(600));
    }
    assert!(waiter.is_silent(ms(100)));
    holder.expect("r", "released");
    waiter.await_line("got x", LONG);
}

fn waiters_keep_their_order() {
    let Some((server, cable)) = far_apart() else { return };
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let mut waiters = Vec::new();
    for number in 0..3 {
        let mut waiter = far_worker(&server, &cable, "jobs", 4_000);
        waiter.tell("x 60000");
        server.await_waiters("jobs", 1 + number);
        waiters.push(waiter);
    }
    server.await_answers("jobs");
    cable.cut();
    std::thread::sleep(ms(1_200));
    cable.mend();
    assert!(waiters[0].is_silent(ms(1_500)), "the lock is held");
    holder.release().unwrap();
    for waiter in &mut waiters {
        waiter.await_line("got x", LONG);
        waiter.expect("r", "released");
    }
}
