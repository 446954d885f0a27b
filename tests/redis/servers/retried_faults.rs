//! Servers with faults. An acquire goes on until its timeout, and then reports the true cause.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use portalock::{Status, Wait};

use crate::support::fake::{Fake, answer};
use crate::support::locks::{await_stall, patient_lock};
use crate::support::proxy::{Direction, Proxy};
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, checked_lock, client, failure, fenced_lock, lone_lock, ms, wait};

#[test]
fn an_acquire_waits_for_an_endless_script_and_names_it() {
    let server = Server::with(&[("lua-time-limit", "50")]);
    let script = crate::servers::recovery::keep_busy(&server);
    let error = failure(lone_lock(&server.url(), "jobs").acquire(wait(300)));
    assert_eq!(error.status(), Status::Server, "{error}");
    assert!(error.message().contains("BUSY") && error.is_retryable(), "{error}");
    let own = client(&server.url());
    let lock = crate::lock(&own, "jobs");
    std::thread::scope(|scope| {
        let acquire = scope.spawn(|| lock.acquire(wait(20_000)));
        await_stall(&own);
        server.run::<()>(&["SCRIPT", "KILL"]);
        acquire.join().unwrap().unwrap();
    });
    script.join().unwrap();
}

/// Subscriptions work while the server loads its data. Only the fencing token has to wait.
#[test]
fn a_loading_server_grants_locks_and_delays_tokens() {
    needs!(SlowLoading);
    // It takes some seconds to load all keys. The server serves its clients after every 1024 keys,
    // and with I/O threads a reply takes several such rounds.
    let mut server = Server::with(&[("appendonly", "yes"), ("key-load-delay", "40")]);
    let fill = "for i = 1, 50000 do redis.call('SET', 'key' .. i, i) end";
    server.run::<()>(&["EVAL", fill, "0"]);
    // With I/O threads, the reply can leave before the file is written.
    server.run::<()>(&["PING"]);
    server.kill();
    let url = server.url();
    let plain = lone_lock(&url, "plain");
    // The server sleeps once for each key, so on a busy machine it loads many times as slowly.
    let patient = wait(300_000);
    std::thread::scope(|scope| {
        let plain = scope.spawn(|| (plain.acquire(patient), Instant::now()));
        let early =
            scope.spawn(|| failure(fenced_lock(&client(&url), "jobs").acquire(wait(1_500))));
        let late =
            scope.spawn(|| (fenced_lock(&client(&url), "jobs").acquire(patient), Instant::now()));
        server.restart();
        let error = early.join().unwrap();
        assert_eq!(error.status(), Status::Server, "{error}");
        assert!(error.message().contains("LOADING"), "{error}");
        let ((plain, at_once), (late, later)) = (plain.join().unwrap(), late.join().unwrap());
        assert!(plain.is_ok() && late.is_ok(), "{plain:?}, {late:?}");
        assert!(at_once < later);
    });
}

#[test]
fn a_holder_that_reads_too_slowly_loses_its_lock() {
    let server = Server::with(&[("client-output-buffer-limit", "pubsub 64kb 0 0")]);
    let mut holder = Worker::spawn(&server.url(), "jobs");
    holder.expect("x 5000", "got x");
    holder.stop();
    let flood = "x".repeat(100_000);
    let ended = wait_until(LONG, || server.run::<u64>(&["PUBLISH", "jobs", &flood]) == 0);
    assert!(ended);
    let next = lone_lock(&server.url(), "jobs");
    next.acquire(wait(5_000)).unwrap();
    holder.cont();
    holder.await_line("lost", LONG);
    holder.expect("r", "Lost");
}

#[test]
fn a_paused_server_only_delays_a_waiter() {
    for &kind in crate::support::features::kinds_of_pause() {
        let server = Server::start();
        let holder = crate::seldom_checked_lock(&crate::client(&server.url()), "jobs");
        holder.acquire(wait(5_000)).unwrap();
        let next = lone_lock(&server.url(), "jobs");
        std::thread::scope(|scope| {
            server.run::<()>(&[&["CLIENT", "PAUSE", "1000"], kind].concat());
            let acquire = scope.spawn(|| next.acquire(wait(20_000)));
            holder.release().unwrap();
            acquire.join().unwrap().unwrap();
        });
        assert!(next.is_held(), "{kind:?}");
    }
}

#[test]
fn a_paused_server_fails_a_health_check() {
    let server = Server::start();
    let lock = checked_lock(&server.url(), "jobs", 300);
    lock.acquire(wait(5_000)).unwrap();
    server.run::<()>(&["CLIENT", "PAUSE", "60000"]);
    assert!(wait_until(LONG, || !lock.is_held()));
    let error = failure(lock.release());
    assert_eq!(error.status(), Status::Lost);
    assert!(error.message().contains("session timeout"), "{error}");
}

#[test]
fn a_slow_and_unsteady_path_costs_only_time() {
    let server = Server::start();
    // With RESP2, a release can wait for three round trips of earlier commands.
    let most = ms(if server.connections_per_member() == 1 { 300 } else { 100 });
    let proxy = Proxy::unsteady(server.port(), most);
    let locks =
        [checked_lock(&proxy.url(), "jobs", 1_500), checked_lock(&proxy.url(), "jobs", 1_500)];
    for lock in &locks {
        lock.on_lost(Some(Box::new(|loss| panic!("lost: {loss:?}"))));
    }
    let inside = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for lock in &locks {
            scope.spawn(|| {
                for _ in 0..4 {
                    lock.acquire(wait(60_000)).unwrap();
                    assert!(!inside.swap(true, Ordering::SeqCst), "two locks are held");
                    std::thread::sleep(ms(200));
                    inside.store(false, Ordering::SeqCst);
                    lock.release().unwrap();
                }
            });
        }
    });
    // Health checks work over such a path, too.
    locks[0].acquire(wait(60_000)).unwrap();
    std::thread::sleep(ms(4_000));
    locks[0].verify(LONG).unwrap();
}

#[test]
fn an_acquire_over_a_one_way_path_ends_in_time() {
    let server = Server::start();
    let without_requests = Proxy::before(server.port());
    without_requests.swallow(&[Direction::ToServer]);
    for (what, url) in
        [("nothing comes back", Fake::silent().url()), ("nothing arrives", without_requests.url())]
    {
        let begun = Instant::now();
        let error = failure(patient_lock(&url, "jobs").acquire(wait(400)));
        assert_eq!(error.status(), Status::Unresponsive, "{what}: {error}");
        let took = begun.elapsed();
        assert!(took >= ms(400) && took < at_most(ms(2_000)), "{what}: {took:?}");
    }
}

#[test]
fn login_and_permission_errors_end_an_acquire_at_once() {
    needs!(Users);
    let server = Server::with(&[("requirepass", "right")]);
    let url = |user: &str, password: &str| format!("{}?user={user}&pass={password}", server.url());
    let limited = ["ACL", "SETUSER", "limited", "on", ">right", "+hello", "+client"];
    server.run::<()>(&limited);
    for (url, expected) in [
        (url("default", "wrong"), Status::Auth),
        (url("nobody", "right"), Status::Auth),
        (url("limited", "right"), Status::Denied),
    ] {
        let begun = Instant::now();
        let error = failure(patient_lock(&url, "jobs").acquire(Wait::Forever));
        assert_eq!(error.status(), expected, "{error}");
        assert!(
            begun.elapsed() < at_most(Duration::from_secs(2)) && !error.message().contains("right")
        );
    }
}

/// The error has the words of the server, and the client does not try again.
#[test]
fn a_missing_database_is_reported_at_once() {
    let server = Server::start();
    for url in [format!("{}?db=16", server.url()), format!("{}?db=16&protocol=resp2", server.url())]
    {
        let begun = Instant::now();
        let error = failure(patient_lock(&url, "jobs").acquire(Wait::Forever));
        assert_eq!(error.status(), Status::Invalid, "{error}");
        assert!(error.message().contains("ERR DB index is out of range"), "{error}");
        assert!(!error.is_retryable() && begun.elapsed() < at_most(Duration::from_secs(2)));
        let error = failure(client(&url).holders("jobs", LONG));
        assert!(error.message().contains("ERR DB index is out of range"), "{error}");
    }
}

#[test]
fn errors_show_the_servers_words_without_the_login() {
    for (reply, expected, shown) in [
        ("-DENIED Redis is running in protected mode", Status::Denied, "DENIED Redis is running"),
        ("-NOAUTH Authentication required.", Status::Auth, "NOAUTH Authentication required"),
        ("-LOADING not yet", Status::Server, "LOADING not yet"),
        (
            "-ERR something about 'hunter2'",
            Status::Server,
            "the answer is not shown, because it repeats the login",
        ),
        ("-ERR something\x1b[2J else", Status::Server, "ERR something [2J else"),
    ] {
        let refusing =
            Fake::talking(move |stream| while answer(&stream, &format!("{reply}\r\n")) {});
        let error = failure(lone_lock(&refusing.url(), "jobs").acquire(wait(300)));
        assert_eq!(error.status(), expected, "{error}");
        assert!(error.message().contains(shown), "{error}");
        assert!(!error.message().contains("hunter2"), "{error}");
    }
}
