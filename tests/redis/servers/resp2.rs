//! Servers without RESP3. Each lock uses two connections, and works as usual.

use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Instant;

use portalock::{LockOptions, LossReason, Mode, State, Status, Wait};

use crate::support::proxy::Proxy;
use crate::support::worker::Worker;
use crate::support::{Server, field, reconnect, wait_until};
use crate::{
    LONG, client, come_in_order, failure, fenced_lock, lock, lone_lock, ms, sharing_client, soon,
    status, wait,
};

fn old_server() -> Server {
    Server::without_resp3(&[])
}

/// The number of connections that subscribe, and of those that do not. Leaves out the test's own.
fn connections(server: &Server) -> (usize, usize) {
    let clients = server.clients();
    let (following, others): (Vec<_>, Vec<_>) =
        clients.iter().partition(|line| !line.contains(" sub=0 "));
    (following.len(), others.len() - 1)
}

#[test]
fn a_lock_uses_two_connections() {
    let server = old_server();
    let client = client(&server.tcp_url());
    let lock = lock(&client, "jobs");
    for _ in 0..20 {
        lock.acquire(wait(5_000)).unwrap();
        lock.verify(LONG).unwrap();
        assert_eq!(server.members("jobs"), 1);
        // A server with I/O threads can still list the test's previous connection.
        assert!(wait_until(LONG, || connections(&server) == (1, 1)), "{:?}", server.clients());
        lock.release_wait(LONG).unwrap();
    }
    assert_eq!(server.members("jobs"), 0);
    assert_eq!(
        client.stats().unwrap().connections,
        2,
        "the refused attempt with RESP3 was counted"
    );
    assert!(client.ping(LONG).unwrap() < LONG);
}

/// The first attempt notices the old protocol and goes on with it, even if it is the only attempt.
#[test]
fn a_single_attempt_detects_resp2_and_succeeds() {
    let server = old_server();
    let first = lone_lock(&server.url(), "jobs");
    first.try_acquire().unwrap();
    assert_eq!(status(lone_lock(&server.url(), "jobs").try_acquire()), Status::Locked);
    let found = client(&server.url()).holders("jobs", LONG).unwrap();
    assert_eq!((found.len(), found[0].state), (1, State::Held));
}

/// The try with RESP3 leaves a reservation, which another connection removes while the acquire goes
/// on. Returns a URL by which each such removal waits for `delay`, and the news of its arrival.
fn with_slow_removals(
    server: &Server,
    delay: impl Fn() + Clone + Send + 'static,
) -> (String, Receiver<()>) {
    reconnect::settle(server);
    let (sender, removals) = channel();
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && piece.has("local key, id, holder") {
            _ = sender.send(());
            delay();
        }
    });
    (proxy.url(), removals)
}

#[test]
fn a_single_attempt_is_not_refused_because_of_its_own_reservation() {
    let (server, options) = (old_server(), reconnect::options);
    let (url, removals) = with_slow_removals(&server, || sleep(ms(100)));
    for free in [
        client(&url).lock("own", options()),
        sharing_client(&url).lock("shared", options()),
        client(&url).semaphore("gpu", 1, options()),
        client(&url).lock_set([("a", Mode::Exclusive), ("b", Mode::Shared)], options()),
    ] {
        free.unwrap().try_acquire().unwrap();
    }
    assert!(removals.try_recv().is_ok());

    let (seconds, _): (u64, u64) = server.run(&["TIME"]);
    let entry = format!("0 {}", (seconds + 3_600) * 1_000);
    server.run::<()>(&["HSET", "away-lock-hold", &"a".repeat(32), &entry]);
    assert_eq!(status(client(&url).lock("away", options()).unwrap().try_acquire()), Status::Locked);
}

#[test]
fn a_single_attempt_outlasts_others_that_its_reservation_refuses() {
    let (server, gate) = (old_server(), Arc::new(Mutex::new(())));
    let (shut, same) = (gate.lock().unwrap(), gate.clone());
    let (url, removals) = with_slow_removals(&server, move || drop(same.lock()));
    let proxy = Proxy::far(server.port(), ms(10));
    let mut patient = reconnect::options();
    patient.session_timeout(LONG).unwrap().unavailable_timeout(LONG / 2).unwrap();
    let [first, second] = [url, format!("{}?protocol=resp2", proxy.url())]
        .map(|url| client(&url).lock("job", patient.clone()).unwrap());
    std::thread::scope(|scope| {
        let begun = scope.spawn(|| first.try_acquire());
        removals.recv_timeout(LONG).unwrap();
        for _ in 0..10 {
            assert_eq!(status(second.try_acquire()), Status::Locked);
        }
        assert!(wait_until(LONG, || server.members("job") == 0));
        drop(shut);
        begun.join().unwrap().unwrap();
    });
}

#[test]
fn a_single_attempt_whose_reservation_stays_does_not_say_that_the_lock_is_held() {
    let server = old_server();
    let (url, _) = with_slow_removals(&server, || sleep(LONG * 3));
    let mut lasting = reconnect::options();
    lasting.session_timeout(LONG * 3).unwrap().unavailable_timeout(ms(500)).unwrap();
    let error = failure(client(&url).lock("job", lasting).unwrap().try_acquire());
    assert!(error.status() == Status::Server && error.message().contains("unclear"), "{error}");
}

/// Redis 5 does not know the option `TYPE` of `SCAN`.
#[test]
fn the_list_has_holders_that_are_away_if_the_server_cannot_scan_by_type() {
    let server = old_server();
    let proxy = Proxy::editing(server.port(), |piece| {
        piece.replace("10000\r\n$4\r\nTYPE", "10000\r\n$4\r\nTYPO");
    });
    let mut options = LockOptions::new();
    options.hold_at_least(LONG * 3).unwrap().linger(false);
    let report = client(&server.url()).lock("report", options).unwrap();
    report.try_acquire().unwrap();
    report.release_wait(LONG).unwrap();
    assert!(wait_until(LONG, || server.members("report") == 0));
    server.run::<()>(&["SET", "theirs-lock-hold", "no lock"]);
    let listed = client(&proxy.url()).list("*", LONG).unwrap();
    assert!(listed.iter().map(|lock| &lock.name).eq(["report"]), "{listed:?}");
    assert_eq!(server.command_counts()["type"], 2);
}

#[test]
fn a_url_can_ask_for_resp2() {
    let server = Server::start();
    for protocol in ["2", "resp2"] {
        let old = lone_lock(&format!("{}?protocol={protocol}", server.tcp_url()), "jobs");
        old.acquire(wait(5_000)).unwrap();
        // The connections of the round before may still be closing.
        assert!(wait_until(LONG, || connections(&server) == (1, 1)), "{protocol}");
        assert_eq!(status(lone_lock(&server.url(), "jobs").try_acquire()), Status::Locked);
        old.release_wait(LONG).unwrap();
    }
}

#[test]
fn both_connections_log_in_and_select_the_database() {
    let server = Server::without_resp3(&[("requirepass", "secret")]);
    let at = |login: &str| format!("redis://{login}127.0.0.1:{}/3", server.port());
    for login in [":secret@", "default:secret@"] {
        let lock = lone_lock(&at(login), "jobs");
        lock.acquire(wait(5_000)).unwrap();
        lock.release_wait(LONG).unwrap();
    }
    for login in [":hunter2@", "nobody:hunter2@", ""] {
        let error = failure(lone_lock(&at(login), "jobs").acquire(wait(2_000)));
        assert_eq!(error.status(), Status::Auth, "{login}: {error}");
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
}

#[test]
fn resp2_and_resp3_clients_in_one_line_are_served_in_order() {
    let server = Server::start();
    let urls = [format!("{}?protocol=resp2", server.tcp_url()), server.tcp_url()];
    let locks: Vec<_> = (0..34).map(|number| lone_lock(&urls[number % 2], "jobs")).collect();
    come_in_order(&urls[1], &locks);
}

#[test]
fn readers_tokens_timeouts_and_cancels_work_over_resp2() {
    let server = old_server();
    let client = client(&server.url());
    let [one, other] = [0; 2].map(|_| lock(&client, "shared"));
    one.acquire_mode(Mode::Shared, wait(5_000)).unwrap();
    other.acquire_mode(Mode::Shared, wait(5_000)).unwrap();
    let writer = lock(&client, "shared");
    let begun = Instant::now();
    assert_eq!(status(writer.acquire(wait(300))), Status::Timeout);
    assert!(begun.elapsed() >= ms(300) && begun.elapsed() < LONG);
    // The server may count the acquire that has given up a little longer.
    assert!(wait_until(LONG, || server.members("shared") == 2));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| status(writer.acquire(Wait::Forever)));
        assert!(wait_until(LONG, || server.members("shared") == 3));
        writer.cancel();
        assert_eq!(waiting.join().unwrap(), Status::Cancelled);
    });
    let fenced = fenced_lock(&client, "fenced");
    let tokens: Vec<u64> = (0..3)
        .map(|_| {
            fenced.acquire(wait(5_000)).unwrap();
            let token = fenced.fencing_token().unwrap();
            fenced.release_wait(LONG).unwrap();
            token
        })
        .collect();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

/// If one connection ends, the lock is lost, and the client closes the other connection.
#[test]
fn the_end_of_either_connection_loses_the_lock() {
    let server = old_server();
    for follows in [true, false] {
        let lock = lone_lock(&server.url(), "jobs");
        let (sender, losses) = std::sync::mpsc::channel();
        lock.on_lost(Some(Box::new(move |loss| drop(sender.send(loss.clone())))));
        lock.acquire(wait(5_000)).unwrap();
        let is_it =
            |line: &&String| !line.contains("cmd=client") && line.contains(" sub=0 ") != follows;
        let clients = server.clients();
        let line = clients.iter().find(is_it).unwrap();
        assert_eq!(server.run::<u64>(&["CLIENT", "KILL", "ID", field(line, "id")]), 1);
        let loss = losses.recv_timeout(LONG).unwrap();
        assert_eq!(loss.reason, LossReason::Disconnected, "{loss:?}");
        assert_eq!(status(lock.release()), Status::Lost);
        assert!(wait_until(LONG, || connections(&server) == (0, 0)), "{:?}", server.clients());
        assert_eq!(server.members("jobs"), 0);
    }
}

#[test]
fn a_stopped_holder_with_two_connections_is_reaped() {
    let server = old_server();
    let mut options = LockOptions::new();
    options.unavailable_timeout(ms(1_500)).unwrap();
    let ours = client(&server.url()).lock("jobs", options).unwrap();
    let mut theirs = Worker::spawn(&server.url(), "jobs");
    theirs.expect("x 5000", "got x");
    assert_eq!(status(ours.try_acquire()), Status::Locked);
    theirs.stop();
    ours.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(server.members("jobs"), 1, "the stopped holder is still a member");
    theirs.cont();
}

#[test]
fn twenty_locks_share_two_connections() {
    let server = old_server();
    let client = sharing_client(&server.url());
    let locks: Vec<_> = (0..20).map(|n| lock(&client, &format!("job-{n}"))).collect();
    for lock in &locks {
        lock.acquire(wait(5_000)).unwrap();
    }
    assert_eq!(connections(&server), (1, 1));
    assert!(locks.iter().all(|lock| lock.is_held()));
    for lock in &locks {
        lock.release().unwrap();
    }
    assert!(wait_until(soon(), || server.members("job-3") == 0));
    locks[3].acquire(wait(5_000)).unwrap();
}

/// Many threads acquire and release the lock at once, over both protocols.
#[test]
fn clients_of_both_protocols_never_hold_a_lock_together() {
    let server = Server::start();
    let urls = [format!("{}?protocol=resp2", server.tcp_url()), server.tcp_url()];
    let inside = std::sync::atomic::AtomicU32::new(0);
    let until = Instant::now() + ms(3_000);
    std::thread::scope(|scope| {
        for number in 0..8 {
            let (url, inside) = (&urls[number % 2], &inside);
            scope.spawn(move || {
                let lock = lone_lock(url, "jobs");
                while Instant::now() < until {
                    lock.acquire(Wait::For(LONG)).unwrap();
                    assert_eq!(inside.fetch_add(1, std::sync::atomic::Ordering::SeqCst), 0);
                    inside.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
                    lock.release().unwrap();
                }
            });
        }
    });
}
