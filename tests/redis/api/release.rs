//! What a release reports if the lock was lost before it, and how long it takes to find out.

mod holds;
mod stalls;

use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, LossReason, Mode, Status, Wait};

use crate::support::features::{Feature, has};
use crate::support::locks::{spawn_waiter, waiting_in, watch};
use crate::support::proxy::{Direction, Proxy};
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{
    LONG, client, failure, lone_lock, ms, seldom_checked_lock, sharing_client, soon, status,
    together, wait,
};

/// The time of one round trip.
const TRIP: Duration = ms(200);
/// The default `session_timeout`. A release waits that long for the server.
const SESSION: Duration = ms(4_000);
/// The default `unavailable_timeout`.
const UNAVAILABLE: Duration = ms(1_000);
/// After half of the `unavailable_timeout` without a message, a release has to ask the server. This
/// is a little more.
const QUIET: Duration = ms(600);
const MINUTES: Duration = ms(300_000);

fn slow_path(server: &Server) -> Proxy {
    Proxy::far(server.port(), TRIP)
}

fn span_of<T>(act: impl FnOnce() -> T) -> (T, Duration) {
    let begun = Instant::now();
    (act(), begun.elapsed())
}

/// Stops a holder until other workers have had the lock. Its first call after that has to report
/// the loss, although its socket has old data before the end of the connection. The path is TCP,
/// because a write to a unix socket fails at once when the other end is closed.
fn check_first_call_after_a_stop(what: &str, options: &[&str]) {
    let server = Server::start();
    for round in 0..3 {
        let mut holder = Worker::spawn_with(&server.tcp_url(), "jobs", options);
        holder.expect("x 5000", "got x");
        let mut waiters: Vec<_> =
            (0..1 + 2 * round).map(|_| Worker::spawn(&server.url(), "jobs")).collect();
        holder.expect(&format!("woken {what}"), "working");
        holder.stop();
        let dir = server.dir().display();
        for waiter in &mut waiters {
            waiter.tell(&format!("sections 1 {dir}"));
        }
        for waiter in &waiters {
            waiter.await_line("done", LONG);
        }
        holder.cont();
        let mut said = [(); 2].map(|()| holder.line(LONG).unwrap_or_default());
        said.sort();
        assert_eq!(said, ["Lost", "lost"], "{what}, {options:?}, round {round}");
    }
}

#[test]
fn a_reaped_holder_learns_its_loss_from_its_first_call() {
    together(&[
        || check_first_call_after_a_stop("release", &[]),
        || check_first_call_after_a_stop("release", &["shared=1"]),
        || check_first_call_after_a_stop("wait", &[]),
        || check_first_call_after_a_stop("check", &[]),
    ]);
}

/// The holder stops for 700 ms. That is longer than the first session timeout allows, and shorter than the
/// second.
#[test]
fn is_held_trusts_an_old_confirmation_only_within_the_deadline() {
    let server = Server::start();
    for (session, held) in [("session_ms=600", "false"), ("session_ms=20000", "true")] {
        let mut holder = Worker::spawn_with(&server.url(), "jobs", &[session]);
        holder.expect("x 5000", "got x");
        holder.expect("woken held", "working");
        holder.stop();
        // The server must not answer a health check before `is_held` returns.
        server.stop();
        std::thread::sleep(ms(700));
        holder.cont();
        let said = [(); 2].map(|()| holder.line(ms(300)).unwrap_or_default());
        holder.kill();
        server.cont();
        assert!(said.iter().any(|line| line == held), "{session}: {said:?}");
    }
}

/// Passes `act` a held lock whose path to the server is slow.
fn over_a_slow_path(act: impl FnOnce(&Server, Lock)) {
    let server = Server::start();
    let path = slow_path(&server);
    let lock = seldom_checked_lock(&client(&path.url()), "jobs");
    lock.acquire(wait(5_000)).unwrap();
    act(&server, lock);
}

/// Passes `act` a held lock whose replies are held back. A call that waits for one takes minutes.
fn without_replies(unavailable: Duration, act: impl FnOnce(&Server, &Lock, &Proxy)) {
    let server = Server::start();
    let path = Proxy::before(server.port());
    let mut options = LockOptions::new();
    options.session_timeout(MINUTES).unwrap().unavailable_timeout(unavailable).unwrap();
    let mut of_client = ClientOptions::new();
    of_client.connect_timeout(MINUTES).unwrap();
    let lock = Client::new(&path.url(), of_client).unwrap().lock("jobs", options).unwrap();
    lock.acquire(Wait::For(LONG)).unwrap();
    lock.verify(LONG).unwrap();
    path.hold_back(&[Direction::ToClient]);
    act(&server, &lock, &path);
}

fn assert_returns_without_a_reply(path: &Proxy, call: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        let call = scope.spawn(call);
        if !wait_until(LONG, || call.is_finished()) {
            path.resume();
            panic!("the call waits for the server");
        }
    });
}

fn a_release_of_a_verified_lock_does_not_wait() {
    without_replies(MINUTES, |server, lock, path| {
        assert_returns_without_a_reply(path, || lock.release().unwrap());
        assert!(wait_until(LONG, || server.members("jobs") == 0));
    });
}

fn a_check_of_a_verified_lock_does_not_wait() {
    without_replies(MINUTES, |_, lock, path| {
        assert_returns_without_a_reply(path, || lock.check().unwrap());
    });
    over_a_slow_path(|_, lock| {
        std::thread::sleep(QUIET);
        let (held, took) = span_of(|| lock.check());
        held.unwrap();
        assert!(took >= TRIP && took < at_most(TRIP * 4), "{took:?}");
    });
}

fn a_release_after_a_silence_frees_the_lock_before_it_waits() {
    without_replies(UNAVAILABLE, |server, lock, path| {
        std::thread::sleep(QUIET);
        std::thread::scope(|scope| {
            let release = scope.spawn(|| lock.release());
            let is_freed = wait_until(LONG, || server.members("jobs") == 0);
            let waits = !wait_until(TRIP, || release.is_finished());
            path.resume();
            release.join().unwrap().unwrap();
            assert!(is_freed, "the release asked before it freed the lock");
            assert!(waits);
        });
        lock.acquire(wait(5_000)).unwrap();
    });
}

#[test]
fn a_release_costs_a_round_trip_only_after_a_silence() {
    needs!(Resp3);
    together(&[
        a_release_of_a_verified_lock_does_not_wait,
        a_check_of_a_verified_lock_does_not_wait,
        a_release_after_a_silence_frees_the_lock_before_it_waits,
    ]);
}

/// Passes `act` a lock whose connection was killed, while the path holds the news back.
fn with_an_unreported_loss(act: impl FnOnce(&Lock, &Proxy)) {
    let server = Server::start();
    let path = Proxy::before(server.port());
    let lock = lone_lock(&path.url(), "jobs");
    lock.acquire(wait(5_000)).unwrap();
    path.hold();
    assert!(server.kill_client(&lock.client_name().unwrap()));
    std::thread::sleep(QUIET);
    act(&lock, &path);
    path.resume();
    lock.acquire(wait(5_000)).unwrap();
    lock.release_wait(LONG).unwrap();
}

fn a_release_without_an_answer_reports_a_loss() {
    with_an_unreported_loss(|lock, _| {
        let losses = watch(lock);
        assert_eq!(status(lock.check()), Status::Timeout);
        assert!(lock.is_held());
        let (error, took) = span_of(|| failure(lock.release()));
        assert_eq!(error.status(), Status::Lost);
        // An unanswered health check can reach the `connect_timeout` a little earlier.
        assert!(took >= SESSION - UNAVAILABLE && took < at_most(SESSION + UNAVAILABLE), "{took:?}");
        assert_eq!(losses.recv_timeout(soon()).unwrap().1.reason, LossReason::Unresponsive);
        assert!(losses.recv_timeout(ms(300)).is_err(), "the callback was called twice");
        assert_eq!(status(lock.release()), Status::NotHeld);
    });
}

fn a_waiting_release_reports_the_end_of_its_connection() {
    for confirm in [None, Some(LONG)] {
        with_an_unreported_loss(|lock, path| {
            let losses = watch(lock);
            std::thread::scope(|scope| {
                let has_begun = || !lock.is_held();
                let release = spawn_waiter(scope, has_begun, || match confirm {
                    None => lock.release(),
                    Some(limit) => lock.release_wait(limit),
                });
                path.resume();
                assert_eq!(status(release.join().unwrap()), Status::Lost);
            });
            assert_eq!(losses.recv_timeout(soon()).unwrap().1.reason, LossReason::Disconnected);
        });
    }
}

fn a_release_with_a_short_limit_times_out() {
    with_an_unreported_loss(|lock, path| {
        let losses = watch(lock);
        let (error, took) = span_of(|| failure(lock.release_wait(ms(100))));
        assert_eq!(error.status(), Status::Timeout);
        assert!(took < at_most(ms(400)), "{took:?}");
        path.resume();
        assert!(losses.recv_timeout(ms(300)).is_err(), "a released lock reported a loss");
    });
}

/// An event loop releases locks like this.
#[test]
fn a_release_that_may_not_wait_keeps_the_connection() {
    without_replies(MINUTES, |_, lock, path| {
        let release = || assert_eq!(status(lock.release_wait(ms(0))), Status::Timeout);
        assert_returns_without_a_reply(path, release);
    });
    over_a_slow_path(|server, lock| {
        let number = |server: &Server, lock: &Lock| {
            let (clients, name) = (server.clients(), lock.client_name().unwrap());
            let line = clients.iter().find(|line| line.contains(&name)).unwrap();
            line.split(' ').next().unwrap().to_owned()
        };
        let before = number(server, &lock);
        for _ in 0..3 {
            assert_eq!(status(lock.release_wait(ms(0))), Status::Timeout);
            lock.acquire(wait(5_000)).unwrap();
            assert_eq!(number(server, &lock), before);
        }
    });
}

fn closing_a_lock_does_not_wait() {
    without_replies(UNAVAILABLE, |server, lock, path| {
        std::thread::sleep(QUIET);
        assert_returns_without_a_reply(path, || lock.close());
        // With RESP2 a verify can return before its reply on the other socket has passed the proxy.
        // The leave must not overtake that socket's command, and so waits for the reply.
        if !has(Feature::Resp3) {
            path.resume();
        }
        assert!(wait_until(LONG, || server.members("jobs") == 0));
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn a_release_of_a_lost_lock_never_succeeds() {
    together(&[
        a_release_without_an_answer_reports_a_loss,
        a_waiting_release_reports_the_end_of_its_connection,
        a_release_with_a_short_limit_times_out,
        closing_a_lock_does_not_wait,
    ]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn release_wait_reports_a_loss_if_the_server_dies() {
    let mut server = Server::start();
    let lock = lone_lock(&server.url(), "jobs");
    lock.acquire(wait(5_000)).unwrap();
    server.stop();
    std::thread::scope(|scope| {
        let release = spawn_waiter(scope, || !lock.is_held(), || lock.release_wait(LONG));
        server.kill();
        assert_eq!(status(release.join().unwrap()), Status::Lost);
    });
}

/// Two locks of one client use one membership, one after the other or together. The server does not
/// see such a hand-over, so the release has to ask it.
fn hand_over(mode: Mode, act: impl Fn(&Lock) -> portalock::Result<()>, expected: Option<Status>) {
    let server = Server::start();
    let path = Proxy::before(server.port());
    let client = sharing_client(&path.url());
    let [holder, next] = [(); 2].map(|()| seldom_checked_lock(&client, "jobs"));
    holder.acquire_mode(mode, wait(5_000)).unwrap();
    let name = holder.client_name().unwrap();
    std::thread::scope(|scope| {
        let follow = scope.spawn(|| next.acquire_mode(mode, Wait::For(LONG)));
        std::thread::sleep(QUIET);
        assert!(wait_until(LONG, || follow.is_finished() || waiting_in(&client) == 1));
        // After `UNAVAILABLE` of silence the lock would not be handed over. So the release does not
        // wait for the kill, which can be slow, and which the client cannot see yet.
        let kill = expected.map(|_| {
            path.hold();
            scope.spawn(|| server.kill_client(&name))
        });
        let outcome = act(&holder).err().map(|error| error.status());
        assert_eq!(outcome, expected, "{mode:?}");
        assert!(kill.is_none_or(|kill| kill.join().unwrap()));
        path.resume();
        follow.join().unwrap().unwrap();
    });
    let released = next.release().err().map(|error| error.status());
    assert_eq!(released, expected.map(|_| Status::Lost), "{mode:?}");
}

#[test]
fn a_hand_over_within_one_client_reports_a_loss() {
    together(&[
        || hand_over(Mode::Exclusive, Lock::release, None),
        || hand_over(Mode::Exclusive, |lock| lock.release_wait(LONG), None),
        || hand_over(Mode::Shared, Lock::release, None),
        || hand_over(Mode::Shared, |lock| lock.release_wait(LONG), None),
        || hand_over(Mode::Exclusive, Lock::release, Some(Status::Lost)),
        || hand_over(Mode::Shared, Lock::release, Some(Status::Lost)),
        || hand_over(Mode::Shared, |lock| lock.release_wait(ms(100)), Some(Status::Timeout)),
    ]);
}

/// There is more data than the library reads at a time.
#[test]
fn a_loss_is_found_behind_a_flood_of_messages() {
    let server = Server::with(&[("client-output-buffer-limit", "pubsub 0 0 0")]);
    let mut holder = Worker::spawn(&server.tcp_url(), "jobs");
    holder.expect("x 5000", "got x");
    holder.expect("woken release", "working");
    holder.stop();
    let mut pipe = redis::pipe();
    for _ in 0..2_000 {
        pipe.cmd("PUBLISH").arg("jobs").arg("no ping").ignore();
    }
    pipe.query::<()>(&mut server.connection()).unwrap();
    let next = lone_lock(&server.url(), "jobs");
    next.acquire(Wait::For(LONG)).unwrap();
    holder.cont();
    let mut said = [(); 2].map(|()| holder.line(LONG).unwrap_or_default());
    said.sort();
    assert_eq!(said, ["Lost", "lost"]);
    assert!(next.is_held());
}

#[test]
fn a_release_outlasts_a_stall_beyond_the_connect_timeout() {
    let server = Server::start();
    let mut options = portalock::ClientOptions::new();
    options.connect_timeout(UNAVAILABLE).unwrap();
    let path = Proxy::before(server.port());
    let lock = seldom_checked_lock(&portalock::Client::new(&path.url(), options).unwrap(), "jobs");
    lock.acquire(Wait::For(LONG)).unwrap();
    path.hold();
    std::thread::scope(|scope| {
        scope.spawn(|| lock.release_wait(LONG).unwrap());
        std::thread::sleep(2 * UNAVAILABLE);
        path.resume();
    });
}
