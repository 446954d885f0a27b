//! Servers that fail for a while and recover, as holders, waiters and idle clients see it.

use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use portalock::{Client, Lock, Mode, Status, Wait};

use crate::support::locks::await_stall;
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::worker::{PATIENT, Worker};
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, fenced_lock, lock, lone_lock, ms, soon, wait};

/// Checks that the acquire fails at its timeout, with the true cause.
fn assert_fails(lock: &Lock, span: u64, expected: Status, word: &str) {
    let begun = Instant::now();
    let error = failure(lock.acquire(wait(span)));
    let took = begun.elapsed();
    println!("{:?} after {took:?}: {error}", error.status());
    assert_eq!(error.status(), expected, "{error}");
    assert!(error.message().contains(word), "no {word:?} in {error}");
    assert!(error.is_retryable());
    assert!(took >= ms(span) && took < at_most(ms(span + 400)), "{took:?}");
    assert!(!lock.is_held());
}

/// Acquires while the server has a fault. The fault lasts for `trouble` after the acquire has met
/// it, and then `end` ends it.
fn outlast(client: &Client, lock: &Lock, trouble: Duration, end: impl FnOnce()) {
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            lock.acquire(wait(15_000)).unwrap();
            Instant::now()
        });
        await_stall(client);
        std::thread::sleep(trouble);
        let ending = Instant::now();
        end();
        let ended = Instant::now();
        let acquired = waiting.join().unwrap();
        assert!(acquired >= ending, "the lock was acquired too early");
        let took = acquired.saturating_duration_since(ended);
        println!("acquired {took:?} after the fault ended");
        assert!(took < at_most(ms(2_000)), "{took:?}");
    });
    assert!(lock.is_held());
}

#[test]
fn a_try_after_a_restart_does_not_fail_on_a_dead_connection() {
    let mut server = Server::start();
    for url in [server.url(), server.tcp_url()] {
        let client = client(&url);
        let mut locks = [lock(&client, "jobs"), lock(&client, "other")];
        // Each restart ends both connections of the pool.
        for lock in &locks {
            lock.acquire(Wait::Default).unwrap();
        }
        for _ in 0..2 {
            for lock in &locks {
                lock.release_wait(LONG).unwrap();
            }
            server.restart();
            // A dead connection does not count as the one attempt, neither for a used lock nor for
            // a new one.
            locks[0] = lock(&client, "jobs");
            for lock in &locks {
                lock.try_acquire().unwrap();
            }
            assert!(locks.iter().all(Lock::is_held));
        }
    }
}

#[test]
fn a_waiter_without_its_server_reports_the_cause() {
    let mut server = Server::start();
    let holder = lone_lock(&server.tcp_url(), "jobs");
    holder.acquire(Wait::Default).unwrap();
    let waiter = lone_lock(&server.tcp_url(), "jobs");
    std::thread::scope(|scope| {
        // The server has to die before this timeout, also on a busy machine.
        let waiting = scope.spawn(|| assert_fails(&waiter, 4_000, Status::Refused, "refused"));
        server.await_waiters("jobs", 1);
        server.await_answers("jobs");
        server.kill();
        waiting.join().unwrap();
    });
}

/// Runs an endless script, until it is killed.
pub fn keep_busy(server: &Server) -> std::thread::JoinHandle<()> {
    let mut connection = server.connection();
    let script = std::thread::spawn(move || {
        let words = ["while true do end", "0"];
        let _ = redis::cmd("EVAL").arg(&words[..]).query::<()>(&mut connection);
    });
    let busy = || {
        let answer = redis::cmd("GET").arg("x").query::<Option<String>>(&mut server.connection());
        answer.is_err_and(|error| error.code() == Some("BUSY"))
    };
    assert!(wait_until(LONG, busy));
    script
}

fn busy_server() -> Server {
    Server::with(&[("lua-time-limit", "100")])
}

#[test]
fn a_busy_server_does_not_disturb_a_holder_between_its_heartbeats() {
    let server = busy_server();
    let mut holder = Worker::spawn_with(&server.url(), "jobs", PATIENT);
    holder.expect("x", "got x");
    let script = keep_busy(&server);
    std::thread::sleep(ms(700));
    server.run::<()>(&["SCRIPT", "KILL"]);
    script.join().unwrap();
    let next = lone_lock(&server.url(), "jobs");
    assert_eq!(failure(next.acquire(wait(300))).status(), Status::Timeout);
    holder.expect("r", "released");
    next.acquire(wait(5_000)).unwrap();
}

#[test]
fn a_health_check_that_a_busy_server_refuses_reports_a_loss() {
    let server = busy_server();
    let mut holder = Worker::spawn_with(&server.url(), "jobs", &["health_ms=300"]);
    holder.expect("x", "got x");
    let script = keep_busy(&server);
    holder.await_line("lost", LONG);
    holder.tell("why");
    let why = holder.line(soon()).unwrap();
    // The refusal or the deadline may come first.
    assert!(["Protocol", "Unresponsive"].contains(&&*why), "{why}");
    server.run::<()>(&["SCRIPT", "KILL"]);
    script.join().unwrap();
    holder.expect("r", "Lost");
    holder.expect("x", "got x");
}

/// The holder answers a ping that the server forwarded before the script began.
#[test]
fn a_holder_whose_answer_a_busy_server_refuses_gives_up_before_the_waiter_holds() {
    let server = busy_server();
    let (sender, replies) = channel();
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_reply() {
            _ = sender.send(piece.text().into_owned());
        }
    });
    let await_reply = |text: &str| while !replies.recv_timeout(LONG).expect(text).contains(text) {};
    let mut holder = Worker::spawn_with(&proxy.url(), "jobs", PATIENT);
    holder.expect("x", "got x");
    // The proxy reads no further than the first piece that it holds back, so that piece has to be
    // the ping.
    holder.expect("flush", "flushed");
    proxy.hold();
    let mut waiter = Worker::spawn(&server.url(), "jobs");
    waiter.tell("x 60000");
    await_reply(r#""message":"ping""#);
    let script = keep_busy(&server);
    proxy.resume();
    await_reply("-BUSY");
    server.run::<()>(&["SCRIPT", "KILL"]);
    script.join().unwrap();
    waiter.await_line("got x", LONG);
    assert_eq!(holder.line(ms(0)).as_deref(), Some("lost"));
}

#[test]
fn a_full_server_keeps_its_members_and_new_clients_wait() {
    let server = Server::start();
    let mut admin = server.connection();
    let mut holder = Worker::spawn_with(&server.url(), "jobs", &["health_ms=200"]);
    holder.expect("x", "got x");
    let mut set = |count: u32| {
        redis::cmd("CONFIG")
            .arg(&["SET", "maxclients"])
            .arg(count)
            .query::<()>(&mut admin)
            .unwrap();
    };
    // One connection is the test's, and one is the holder's.
    set(2);
    let newcomer = client(&server.url());
    let other = lock(&newcomer, "other");
    assert_fails(&other, 300, Status::Server, "no room");
    outlast(&newcomer, &other, ms(500), || set(100));
    assert!(holder.is_silent(ms(100)));
    holder.expect("r", "released");
}

/// Locks consist of subscriptions and messages, so they work on a server that refuses writes. Only
/// the fencing token is a key.
fn assert_waits_for_writes(server: &Server, refusal: &str, mend: impl FnOnce()) {
    let client = client(&server.url());
    let error = failure(fenced_lock(&client, "plain").acquire(wait(300)));
    assert!(error.status() == Status::Server && error.message().contains(refusal), "{error}");
    assert!(wait_until(LONG, || server.members("plain") == 0));
    let (plain, next) = (lock(&client, "plain"), lock(&client, "plain"));
    plain.acquire(Wait::For(soon())).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| next.acquire(wait(5_000)));
        assert!(wait_until(LONG, || server.members("plain") == 2));
        plain.release().unwrap();
        waiting.join().unwrap().unwrap();
    });
    let fenced = fenced_lock(&client, "fenced");
    // Readers draw no token.
    fenced.acquire_mode(Mode::Shared, Wait::For(soon())).unwrap();
    fenced.release().unwrap();
    outlast(&client, &fenced, ms(300), mend);
    assert!(fenced.fencing_token().is_some());
}

#[test]
fn without_free_memory_only_fenced_acquires_wait() {
    needs!(SubscribeWhenFull);
    let server = Server::with(&[("maxmemory", "100kb"), ("maxmemory-policy", "noeviction")]);
    assert_waits_for_writes(&server, "OOM", || {
        server.run::<()>(&["CONFIG", "SET", "maxmemory", "0"])
    });
}

#[test]
fn without_persistence_only_fenced_acquires_wait() {
    let server = Server::with(&[("save", "3600 1")]);
    let dump = server.dir().join("dump.rdb");
    // While there is a directory of that name, not even root can write the file.
    std::fs::create_dir(&dump).unwrap();
    let save = |outcome: &str| {
        server.run::<()>(&["BGSAVE"]);
        let state = format!("rdb_last_bgsave_status:{outcome}");
        let done = || {
            let info: String = server.run(&["INFO", "persistence"]);
            info.contains(&state) && info.contains("rdb_bgsave_in_progress:0")
        };
        assert!(wait_until(LONG, done));
    };
    save("err");
    // Such a server refuses even a ping. That is an answer, too.
    client(&server.url()).ping(LONG).unwrap();
    let checked = lone_lock(&server.url(), "checked");
    checked.acquire(wait(5_000)).unwrap();
    // After this time without a message, a check or a release has to ask the server.
    std::thread::sleep(ms(700));
    checked.check().unwrap();
    std::thread::sleep(ms(700));
    checked.release().unwrap();
    assert_waits_for_writes(&server, "MISCONF", || {
        std::fs::remove_dir(&dump).unwrap();
        save("ok");
    });
}

#[test]
fn a_client_pause_below_the_deadline_costs_no_lock() {
    for &kind in crate::support::features::kinds_of_pause() {
        let server = Server::start();
        let mut holder = Worker::spawn_with(&server.url(), "jobs", &["health_ms=2000"]);
        holder.expect("x", "got x");
        let mut waiter = Worker::spawn(&server.url(), "jobs");
        waiter.tell("x 60000");
        assert!(wait_until(LONG, || server.members("jobs") == 2));
        server.run::<()>(&[&["CLIENT", "PAUSE", "700"], kind].concat());
        let begun = Instant::now();
        let other = lone_lock(&server.url(), "other");
        let outcome = other.acquire(wait(200)).map_err(|error| error.status());
        println!("{kind:?}: {outcome:?}");
        // While only writes are paused, a free lock may be granted.
        assert!(outcome == Err(Status::Unresponsive) || (kind == ["WRITE"] && outcome.is_ok()));
        if outcome.is_err() {
            other.acquire(wait(5_000)).unwrap();
        }
        assert!(begun.elapsed() < at_most(ms(2_000)), "{:?}", begun.elapsed());
        assert!(waiter.is_silent(ms(800)), "the lock is held");
        holder.expect("r", "released");
        waiter.await_line("got x", soon());
    }
}

/// Returns the URL of a proxy that ends its first connection with the reply to the join of the lock
/// "last".
fn ending_with_a_join(server: &Server) -> String {
    let proxy = Proxy::editing(server.port(), |piece| {
        if piece.connection == 0 && piece.is_reply() && piece.has("last") {
            // The system holds these bytes back, and sends them in one packet with the end.
            let bytes = std::mem::take(&mut piece.bytes);
            let _ = socket2::SockRef::from(piece.to).send_with_flags(&bytes, libc::MSG_MORE);
            piece.is_last = true;
        }
    });
    proxy.url()
}

/// A connection that ends with the reply to a join holds no lock. New and used connections read the
/// reply in different ways.
#[test]
fn a_join_whose_connection_has_ended_is_not_granted() {
    let server = Server::start();
    for joins_before in 0..20 {
        let client = client(&ending_with_a_join(&server));
        for name in std::iter::repeat_n("first", joins_before).chain(["last"]) {
            let lock = lock(&client, name);
            lock.acquire(wait(10_000)).unwrap();
            lock.release_wait(LONG).unwrap();
        }
        assert!(wait_until(LONG, || server.members("last") == 0));
    }
}
