//! Clients that have all their locks on one shared connection.

mod bystanders;
mod heirs;
mod load;
mod releases;
mod replacements;
mod writes;

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use portalock::protocol::Names;
use portalock::{Client, Lock, LockOptions, Mode, Status, Wait};

use crate::support::locks::{come_in_order_by, spawn_waiter, waiting_in};
use crate::support::meter::Meter;
use crate::support::proxy::Proxy;
use crate::support::timing::{at_most, is_exact};
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{
    LONG, client, come_in_order, failure, fenced_lock, lock, lone_lock, ms, sharing_client, soon,
    wait,
};

/// Returns when the server has all that the shared connection has sent, and the client has all that
/// came before the reply.
fn round_trip(sharing: &Client) {
    let probe = lock(sharing, "probe");
    probe.acquire(Wait::For(LONG)).unwrap();
    probe.release_wait(LONG).unwrap();
}

/// Counts the writers that have a seat or are in the line.
fn places(server: &Server, name: &str) -> usize {
    let mut meter = Meter::new(server.connection());
    let seats = Names::new(name).unwrap().seats().to_string();
    (meter.queue(&seats).0 + meter.queue(name).1) as usize
}

/// Starts an acquire, and waits until it has its place: in the sharing client, or at the server.
fn begin<'scope>(
    scope: &'scope std::thread::Scope<'scope, '_>,
    server: &'scope Server,
    sharing: &'scope Client,
    lock: &'scope Lock,
    mode: Mode,
    order: &'scope Mutex<Vec<usize>>,
    number: usize,
) {
    let count = || waiting_in(sharing) + places(server, lock.name());
    let before = count();
    let is_counted = || count() > before;
    spawn_waiter(scope, is_counted, move || {
        lock.acquire_mode(mode, Wait::For(LONG)).unwrap();
        order.lock().unwrap().push(number);
        // The others have to learn of a member that takes the place of this one.
        sharing.flush(LONG).unwrap();
        server.await_answers(lock.name());
        lock.release().unwrap();
    });
    round_trip(sharing);
    // Waiters that come within a few round trips may be served in any order.
    server.await_answers(lock.name());
}

#[test]
fn two_hundred_locks_share_one_connection() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let locks: Vec<Lock> = (0..200).map(|n| lock(&client, &format!("job-{n}"))).collect();
    for lock in &locks {
        lock.acquire(wait(5_000)).unwrap();
    }
    assert!(locks.iter().all(Lock::is_held));
    let [connection] = server.shared_connections().try_into().unwrap();
    assert!(locks.iter().all(|lock| lock.client_name().as_deref() == Some(&connection)));
    for n in [0, 199] {
        let name = format!("job-{n}");
        assert_eq!(failure(lone_lock(&server.url(), &name).try_acquire()).status(), Status::Locked);
        let [holder] = client.holders(&name, soon()).unwrap().try_into().unwrap();
        assert_eq!(Some(holder.id), locks[n].holder_id());
        locks[n].verify(soon()).unwrap();
    }
    assert!(locks.iter().all(|lock| lock.verified_age().unwrap() < soon()));
    for lock in &locks {
        lock.release_wait(LONG).unwrap();
    }
    assert_eq!(server.members("job-0"), 0);
    assert_eq!(server.shared_connections(), [connection], "the pool must keep the connection");
    drop((locks, client));
    assert!(wait_until(soon(), || server.shared_connections().is_empty()));
}

#[test]
fn waiters_of_one_client_are_served_in_order() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let locks: Vec<_> = (0..6).map(|_| lock(&client, "one")).collect();
    locks[0].acquire(Wait::For(soon())).unwrap();
    let order = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for (number, lock) in locks.iter().enumerate().skip(1) {
            begin(scope, &server, &client, lock, Mode::Exclusive, &order, number);
        }
        assert_eq!(server.members("one"), 1);
        locks[0].release().unwrap();
    });
    assert_eq!(order.into_inner().unwrap(), [1, 2, 3, 4, 5]);
}

/// The waiters in a client and those on the lock channel form one queue.
#[test]
fn local_and_remote_waiters_are_served_in_order() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let here: Vec<_> = (0..4).map(|_| lock(&client, "mixed")).collect();
    let there: Vec<_> = (0..2).map(|_| lone_lock(&server.url(), "mixed")).collect();
    here[0].acquire(Wait::For(soon())).unwrap();
    let order = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        let line = [&here[1], &there[0], &here[2], &here[3], &there[1]];
        for (number, lock) in line.into_iter().enumerate() {
            begin(scope, &server, &client, lock, Mode::Exclusive, &order, number);
        }
        here[0].release().unwrap();
    });
    assert_eq!(order.into_inner().unwrap(), [0, 1, 2, 3, 4]);
}

#[test]
fn a_long_line_of_shared_connections_is_served_in_order() {
    let server = Server::start();
    let locks: Vec<_> = (0..34).map(|_| lock(&sharing_client(&server.url()), "long")).collect();
    come_in_order(&server.url(), &locks);
}

/// Three locks wait in one client. Many others wait between and behind them.
#[test]
fn waiters_of_one_client_keep_their_places_in_a_long_line() {
    let server = Server::start();
    let sharing = sharing_client(&server.url());
    let alone: Vec<_> = (0..30).map(|_| client(&server.url())).collect();
    let of = |number: usize| if [1, 4, 16].contains(&number) { &sharing } else { &alone[number] };
    let locks: Vec<_> = (0..30).map(|number| lock(of(number), "mixed")).collect();
    let waiting = || {
        // The server sees only the client's first waiter. The others have their tickets after a
        // round trip.
        let unseen = waiting_in(&sharing).saturating_sub(1);
        round_trip(&sharing);
        unseen + places(&server, "mixed")
    };
    // The client's next waiter needs round trips to take its place. Holders that released at once
    // could be quicker than that.
    come_in_order_by(&locks, waiting, || round_trip(&sharing));
}

/// A ticket is a place in the line. A try needs none, nor do writers that would all have seats.
#[test]
fn only_waiters_in_a_crowd_draw_tickets() {
    let server = Server::start();
    let elsewhere = lone_lock(&server.url(), "ticket");
    elsewhere.acquire(Wait::For(soon())).unwrap();
    let client = sharing_client(&server.url());
    let [first, second, third, fourth] = [(); 4].map(|()| lock(&client, "ticket"));
    let tickets = || server.run::<Option<u64>>(&["GET", "ticket-lock-line"]);
    let order = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        begin(scope, &server, &client, &first, Mode::Exclusive, &order, 0);
        server.await_waiters("ticket", 1);
        assert_eq!(failure(second.try_acquire()).status(), Status::Locked);
        assert_eq!(tickets(), None);
        begin(scope, &server, &client, &second, Mode::Exclusive, &order, 1);
        begin(scope, &server, &client, &third, Mode::Exclusive, &order, 2);
        assert_eq!(tickets(), None);
        begin(scope, &server, &client, &fourth, Mode::Exclusive, &order, 3);
        assert_eq!(tickets(), Some(3));
        elsewhere.release().unwrap();
    });
    assert_eq!(order.into_inner().unwrap(), [0, 1, 2, 3]);
}

#[test]
fn readers_of_one_client_hold_together() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let readers: Vec<_> = (0..3).map(|_| lock(&client, "read")).collect();
    for reader in &readers {
        reader.acquire_mode(Mode::Shared, Wait::For(soon())).unwrap();
    }
    assert_eq!(readers[1].holder_id(), readers[0].holder_id(), "the readers have two memberships");
    let writer = lone_lock(&server.url(), "read");
    // The reader that joined the channel leaves, and the others still hold.
    readers[0].release_wait(LONG).unwrap();
    assert_eq!(failure(writer.try_acquire()).status(), Status::Locked);
    readers[1].verify(soon()).unwrap();
    readers[1].release_wait(LONG).unwrap();
    assert_eq!(failure(writer.try_acquire()).status(), Status::Locked);
    readers[2].release_wait(LONG).unwrap();
    writer.try_acquire().unwrap();
}

#[test]
fn a_waiting_writer_keeps_later_readers_out() {
    let server = Server::start();
    for local in [true, false] {
        let client = sharing_client(&server.url());
        let locks: Vec<_> = (0..3).map(|_| lock(&client, "fair")).collect();
        let elsewhere = lone_lock(&server.url(), "fair");
        let writer = if local { &locks[2] } else { &elsewhere };
        locks[0].acquire_mode(Mode::Shared, Wait::For(soon())).unwrap();
        let order = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            begin(scope, &server, &client, writer, Mode::Exclusive, &order, 0);
            assert_eq!(failure(locks[1].try_acquire_shared()).status(), Status::Locked);
            begin(scope, &server, &client, &locks[1], Mode::Shared, &order, 1);
            locks[0].release().unwrap();
        });
        assert_eq!(order.into_inner().unwrap(), [0, 1], "local: {local}");
        assert!(wait_until(LONG, || server.members("fair") == 0));
    }
}

#[test]
fn readers_follow_when_a_remote_writer_gives_up() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let locks: Vec<_> = (0..2).map(|_| lock(&client, "given-up")).collect();
    let elsewhere = lone_lock(&server.url(), "given-up");
    locks[0].acquire_mode(Mode::Shared, Wait::For(soon())).unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| elsewhere.acquire(wait(400)));
        assert!(wait_until(soon(), || server.members("given-up") == 2 || writer.is_finished()));
        locks[1].acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
        assert_eq!(failure(writer.join().unwrap()).status(), Status::Timeout);
    });
    assert!(locks.iter().all(Lock::is_held));
}

#[test]
fn each_grant_has_its_own_fencing_token() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let locks: Vec<_> = (0..4).map(|_| fenced_lock(&client, "fenced")).collect();
    let tokens = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for lock in &locks {
            scope.spawn(|| {
                for _ in 0..25 {
                    lock.acquire(Wait::For(LONG)).unwrap();
                    tokens.lock().unwrap().push(lock.fencing_token().unwrap());
                    lock.release().unwrap();
                }
            });
        }
    });
    let tokens = tokens.into_inner().unwrap();
    assert_eq!(tokens.len(), 100);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn a_waiter_on_a_shared_connection_can_give_up() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let locks: Vec<_> = (0..3).map(|_| lock(&client, "line")).collect();
    locks[0].acquire(Wait::For(soon())).unwrap();
    let begun = Instant::now();
    assert_eq!(failure(locks[1].acquire(wait(150))).status(), Status::Timeout);
    assert!((ms(150)..at_most(ms(2_000))).contains(&begun.elapsed()));
    assert_eq!(failure(locks[1].try_acquire()).status(), Status::Locked);
    std::thread::scope(|scope| {
        let cancelled =
            spawn_waiter(scope, || waiting_in(&client) == 1, || locks[1].acquire(Wait::Forever));
        let next =
            spawn_waiter(scope, || waiting_in(&client) == 2, || locks[2].acquire(Wait::For(LONG)));
        locks[1].cancel();
        assert_eq!(failure(cancelled.join().unwrap()).status(), Status::Cancelled);
        locks[0].release().unwrap();
        next.join().unwrap().unwrap();
    });
    assert!(locks[2].is_held());
}

/// The second waiter joins when the first one has given up. The server has not answered that join
/// yet when the time of the second waiter is over. But the server was not the reason.
#[test]
fn a_waiter_whose_turn_to_join_comes_late_times_out() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "line");
    holder.acquire(wait(5_000)).unwrap();
    let path = Proxy::far(server.port(), ms(60));
    let client = sharing_client(&path.url());
    let locks: Vec<_> = (0..2).map(|_| lock(&client, "line")).collect();
    std::thread::scope(|scope| {
        let first = scope.spawn(|| locks[0].acquire(wait(600)));
        assert!(wait_until(LONG, || waiting_in(&client) == 1 || first.is_finished()));
        // This time ends half a round trip after that of the first waiter.
        let second = scope.spawn(|| locks[1].acquire(wait(630)));
        for waiter in [first, second] {
            assert_eq!(failure(waiter.join().unwrap()).status(), Status::Timeout);
        }
    });
}

/// An acquire can time out at the moment when another thread reads its grant. Both look after the
/// connection.
#[test]
fn a_shared_connection_is_served_after_short_timeouts() {
    let server = Server::start();
    for _ in 0..12 {
        let client = sharing_client(&server.url());
        let end = Instant::now() + ms(200);
        std::thread::scope(|scope| {
            for number in 0..8 {
                let lock = lock(&client, &format!("job-{number}"));
                scope.spawn(move || {
                    while Instant::now() < end {
                        match lock.acquire(wait([2, 5_000][number % 2])) {
                            Ok(()) => lock.release().unwrap(),
                            Err(error) => assert_eq!(error.status(), Status::Timeout, "{error}"),
                        }
                    }
                });
            }
        });
        lock(&client, "quiet").acquire(wait(5_000)).unwrap();
    }
}

#[test]
fn a_command_that_is_refused_to_the_connection_itself_names_its_own_rule() {
    needs!(ChannelRules);
    let server = Server::start();
    server.run_acl(&["ACL SETUSER limited on >secret +@all ~* resetchannels &jobs*"]);
    let url = format!("redis://limited:secret@127.0.0.1:{}", server.port());
    let acquire = || lock(&sharing_client(&url), "jobs").acquire(Wait::For(LONG));
    let error = failure(acquire());
    assert!(error.message().ends_with("(missing rule: &portalock-*)"), "{error}");
    server.run_acl(&["ACL SETUSER limited &portalock-*"]);
    acquire().unwrap();
}

#[test]
fn a_command_that_is_refused_to_one_lock_costs_no_other() {
    needs!(ChannelRules);
    let server = Server::start();
    let user = "ACL SETUSER limited on >secret +@all ~* resetchannels &jobs* &portalock-*";
    server.run_acl(&user.split(' ').collect::<Vec<_>>());
    server.run::<()>(&["SET", "jobs-bad-fence", "no number"]);
    let url = format!("redis://limited:secret@127.0.0.1:{}", server.port());
    let client = sharing_client(&url);
    let held = lock(&client, "jobs");
    held.acquire(wait(5_000)).unwrap();
    assert_eq!(failure(lock(&client, "forbidden").acquire(wait(5_000))).status(), Status::Denied);
    let fenced = fenced_lock(&client, "jobs-bad");
    let unfenced = lock(&client, "jobs-bad");
    unfenced.acquire(wait(5_000)).unwrap();
    std::thread::scope(|scope| {
        let refused =
            spawn_waiter(scope, || waiting_in(&client) == 1, || fenced.acquire(Wait::For(LONG)));
        let behind = lock(&client, "jobs-bad");
        let acquire = move || behind.acquire(Wait::For(LONG)).map(|()| behind);
        let next = spawn_waiter(scope, || waiting_in(&client) == 2, acquire);
        unfenced.release().unwrap();
        assert_eq!(failure(refused.join().unwrap()).status(), Status::Fence);
        next.join().unwrap().unwrap().release().unwrap();
    });
    held.verify(LONG).unwrap();
    held.release().unwrap();
    assert_eq!(server.shared_connections().len(), 1);
}

/// A user that may neither name a connection nor check a lock's keys counts as an observer of it.
#[test]
fn a_command_that_is_refused_to_an_observer_of_one_lock_costs_no_other() {
    needs!(ChannelRules);
    let server = Server::start();
    let user = "ACL SETUSER limited on >secret +@all -client ~jobs* ~*portalock-master &*";
    server.run_acl(&user.split(' ').collect::<Vec<_>>());
    let client = sharing_client(&format!("redis://limited:secret@127.0.0.1:{}", server.port()));
    let held = lock(&client, "jobs");
    held.acquire(wait(5_000)).unwrap();
    assert_eq!(failure(lock(&client, "other").acquire(wait(5_000))).status(), Status::Denied);
    held.verify(LONG).unwrap();
    held.release().unwrap();
}

/// The server refuses a token, and the membership has served another request before or since.
#[test]
fn a_refused_token_costs_no_other_request_of_the_membership() {
    let server = Server::start();
    server.run::<()>(&["SET", "jobs-fence", "no number"]);
    let client = sharing_client(&server.url());
    let patient = |fencing: bool| {
        let mut options = LockOptions::new();
        options.fencing(fencing).unavailable_timeout(ms(5_000)).unwrap();
        client.lock("jobs", options).unwrap()
    };
    let (first, fenced, last) = (patient(false), patient(true), patient(false));
    for stops in [false, true] {
        first.acquire(wait(5_000)).unwrap();
        std::thread::scope(|scope| {
            let acquire = || fenced.acquire(if stops { wait(600) } else { Wait::For(LONG) });
            // On a busy machine the short acquire can time out before this thread sees it.
            let begun = || client.stats().map(|stats| stats.waiting + stats.timeouts).unwrap();
            let refused = scope.spawn(acquire);
            assert!(wait_until(LONG, || begun() == 1));
            round_trip(&client);
            let next = spawn_waiter(scope, || begun() == 2, || last.acquire(Wait::For(LONG)));
            round_trip(&client);
            if stops {
                // The fenced acquire times out while its token is on the way.
                server.stop();
                first.release().unwrap();
                let status = failure(refused.join().unwrap()).status();
                assert_eq!(status, Status::Timeout);
                server.cont();
            } else {
                first.release_wait(LONG).unwrap();
                assert_eq!(failure(refused.join().unwrap()).status(), Status::Fence);
            }
            next.join().unwrap().unwrap();
        });
        last.verify(LONG).unwrap();
        last.release_wait(LONG).unwrap();
    }
}

/// During a long script the server refuses even to end a subscription. The lock must not have two
/// holders after that.
#[test]
fn a_leave_that_a_busy_server_refuses_costs_no_later_holder() {
    let server = Server::with(&[("lua-time-limit", "50")]);
    let client = sharing_client(&server.url());
    let elsewhere = lone_lock(&server.url(), "busy");
    for _ in 0..5 {
        let [first, second] = [(); 2].map(|()| lock(&client, "busy"));
        first.acquire(wait(5_000)).unwrap();
        let script = crate::servers::recovery::keep_busy(&server);
        let released = first.release();
        while !script.is_finished() {
            let _ = redis::cmd("SCRIPT").arg("KILL").exec(&mut server.connection());
            std::thread::sleep(ms(1));
        }
        script.join().unwrap();
        released.unwrap();
        second.acquire(wait(5_000)).unwrap();
        // No late repetition of the refused leave may end this membership.
        std::thread::sleep(ms(250));
        assert_eq!(server.members("busy"), 1);
        assert_eq!(failure(elsewhere.try_acquire()).status(), Status::Locked);
        second.release_wait(LONG).unwrap();
    }
}

/// A killed writer sends no farewell.
#[test]
fn a_dead_writer_keeps_no_readers_out() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let [first, second] = [(); 2].map(|()| lock(&client, "read"));
    first.acquire_mode(Mode::Shared, wait(5_000)).unwrap();
    let mut writer = Worker::spawn(&server.url(), "read");
    writer.tell("x 60000");
    server.await_waiters("read", 1);
    server.await_answers("read");
    let barging = second.acquire_mode(Mode::Shared, wait(2_500));
    assert_eq!(failure(barging).status(), Status::Timeout, "the writer is alive");
    writer.kill();
    second.acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
    assert!(first.is_held());
}

#[test]
fn a_killed_shared_connection_loses_all_locks_but_no_waiter() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let held: Vec<_> = (0..5).map(|n| lock(&client, &format!("lost-{n}"))).collect();
    for lock in &held {
        lock.acquire(Wait::For(soon())).unwrap();
    }
    let reader = [lock(&client, "lost-r"), lock(&client, "lost-r")];
    for reader in &reader {
        reader.acquire_mode(Mode::Shared, Wait::For(soon())).unwrap();
    }
    let next = lock(&client, "lost-0");
    std::thread::scope(|scope| {
        let next =
            spawn_waiter(scope, || waiting_in(&client) == 1, || next.acquire(Wait::For(LONG)));
        let [connection] = server.shared_connections().try_into().unwrap();
        assert!(server.kill_client(&connection));
        next.join().unwrap().unwrap();
    });
    assert!(wait_until(soon(), || !held.iter().chain(&reader).any(Lock::is_held)));
    for lock in held.iter().chain(&reader) {
        assert_eq!(failure(lock.release()).status(), Status::Lost);
    }
    assert!(next.is_held());
    held[1].acquire(Wait::For(soon())).unwrap();
    assert_eq!(server.shared_connections().len(), 1);
}

#[test]
fn one_health_check_serves_all_locks() {
    let server = Server::start();
    let client = sharing_client(&server.url());
    let mut options = LockOptions::new();
    options.health_check_interval(ms(200)).unwrap().unavailable_timeout(ms(500)).unwrap();
    let locks: Vec<_> =
        (0..50).map(|n| client.lock(&format!("h-{n}"), options.clone()).unwrap()).collect();
    for lock in &locks {
        lock.acquire(Wait::For(soon())).unwrap();
    }
    let published = || server.command_counts().get("publish").copied().unwrap_or(0);
    let (begun, before) = (Instant::now(), published());
    std::thread::sleep(ms(1_500));
    assert!(is_exact() || wait_until(LONG, || published() >= before + 2));
    let checks = published() - before;
    let intervals = begun.elapsed().as_millis() as u64 / 200;
    let most = if is_exact() { 9 } else { intervals + 3 };
    assert!((2..=most).contains(&checks), "{checks} checks");
    assert!(locks.iter().all(|lock| lock.is_held() && lock.verified_age().unwrap() < soon()));
    server.stop();
    assert!(wait_until(LONG, || !locks.iter().any(Lock::is_held)), "the locks were not lost");
    server.cont();
}

/// The name of a shared connection does not tell its locks. A reap scan finds it by its presence
/// channel and its answers.
#[test]
fn only_the_silent_shared_connection_is_reaped() {
    let server = Server::start();
    let url = server.url();
    let mut silent = Worker::spawn_with(&url, "silent", &["shared=1"]);
    let mut innocent = Worker::spawn_with(&url, "elsewhere", &["shared=1"]);
    let mut awake = Worker::spawn_with(&url, "silent", &["shared=1"]);
    silent.expect("s", "got s");
    awake.expect("s", "got s");
    innocent.expect("x", "got x");
    silent.stop();
    innocent.stop();
    let connections_before = server.shared_connections().len();
    for lock in [lone_lock(&url, "silent"), lock(&sharing_client(&url), "silent")] {
        assert_eq!(failure(lock.acquire(wait(3_500))).status(), Status::Timeout);
    }
    assert!(wait_until(soon(), || server.shared_connections().len() < connections_before + 1));
    awake.expect("r", "released");
    lone_lock(&url, "silent").acquire(Wait::For(at_most(ms(3_000)))).unwrap();
    innocent.cont();
    innocent.expect("r", "released");
    silent.cont();
    silent.await_line("lost", LONG);
    silent.expect("r", "Lost");
}

#[test]
fn a_stopped_holder_on_a_shared_connection_is_reaped() {
    let server = Server::start();
    let mut holder = Worker::spawn_with(&server.url(), "stopped", &["shared=1"]);
    holder.expect("x", "got x");
    holder.stop();
    let client = client(&server.url());
    assert_eq!(failure(client.holders("stopped", ms(400))).status(), Status::Unclear);
    let lock = lock(&client, "stopped");
    let begun = Instant::now();
    lock.acquire(Wait::For(LONG)).unwrap();
    // The waiter has time to spare, and has never heard from the holder. So it may look later.
    let took = begun.elapsed();
    assert!((crate::PASSED.start..at_most(crate::PASSED.end)).contains(&took), "{took:?}");
    holder.cont();
    holder.await_line("lost", LONG);
    holder.expect("x 100", "Timeout");
    lock.release().unwrap();
    holder.expect("x", "got x");
    holder.stop();
    assert_eq!(client.reap_silent("stopped", ms(600)).unwrap().killed, 1);
    holder.cont();
}

/// Threads use two locks, through two clients with shared connections and one without.
#[test]
fn writers_never_hold_a_lock_beside_others() {
    let server = Server::start();
    let url = server.url();
    let clients = [sharing_client(&url), sharing_client(&url), client(&url)];
    let inside = [AtomicI64::new(0), AtomicI64::new(0)];
    let served = AtomicU64::new(0);
    let until = Instant::now() + Duration::from_secs(4);
    std::thread::scope(|scope| {
        for n in 0..15 {
            let lock = lock(&clients[n % 3], ["busy-0", "busy-1"][n % 2]);
            let (inside, served) = (&inside[n % 2], &served);
            scope.spawn(move || {
                // A slow machine needs longer for enough hand-overs.
                while Instant::now() < until || served.load(SeqCst) <= 100 {
                    let reads = n % 5 == 0;
                    let mode = if reads { Mode::Shared } else { Mode::Exclusive };
                    lock.acquire_mode(mode, Wait::For(LONG)).unwrap();
                    let (mine, fits) = if reads { (1, 0..=90) } else { (100, 0..=0) };
                    let others = inside.fetch_add(mine, SeqCst);
                    assert!(fits.contains(&others), "{others} hold the lock");
                    std::thread::yield_now();
                    inside.fetch_sub(mine, SeqCst);
                    lock.release().unwrap();
                    served.fetch_add(1, SeqCst);
                }
            });
        }
    });
    assert_eq!(server.members("busy-0") + server.members("busy-1"), 0);
}

/// The counter of tickets lasts for a week, so each name that had one would leave a key behind.
#[test]
fn a_writer_behind_a_join_draws_a_ticket_only_if_that_join_finds_another_client() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let sharing = sharing_client(&proxy.url());
    round_trip(&sharing);
    let rival = lone_lock(&server.url(), "taken");
    rival.acquire(Wait::For(LONG)).unwrap();
    sharing.event_descriptor().unwrap();
    proxy.hold();
    let locks = [["free"; 5], ["taken"; 5]].concat();
    let locks = Vec::from_iter(locks.into_iter().map(|name| lock(&sharing, name)));
    for lock in &locks {
        assert!(!lock.begin_acquire(None, Wait::For(LONG)).unwrap());
    }
    proxy.resume();
    let counters = || server.run::<Vec<String>>(&["KEYS", "*-lock-line"]);
    assert!(wait_until(LONG, || locks[0].is_held() && !counters().is_empty()));
    round_trip(&sharing);
    assert_eq!(counters(), ["taken-lock-line"]);
}

#[test]
fn a_try_behind_an_unanswered_join_does_not_say_that_the_lock_is_taken() {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let mut options = portalock::ClientOptions::new();
    options.shared_connection(true).connect_timeout(ms(500)).unwrap();
    let sharing = Client::new(&proxy.url(), options).unwrap();
    sharing.event_descriptor().unwrap();
    proxy.hold();
    let [first, second] = [(); 2].map(|()| lock(&sharing, "free"));
    assert!(!first.begin_acquire(None, Wait::For(LONG)).unwrap());
    assert_eq!(failure(second.try_acquire()).status(), Status::Unresponsive);
}

/// A waiter for the lock `portalock` would take each subscriber of such a channel for a member.
#[test]
fn no_channel_is_named_like_a_shared_connection_and_no_lock_like_the_library() {
    let server = Server::start();
    let sharing = sharing_client(&server.url());
    let holder = lock(&sharing, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(server.members(&holder.client_name().unwrap()), 0);
    for (prefix, name) in [("", "portalock"), ("porta", "lock")] {
        let mut options = portalock::ClientOptions::new();
        options.prefix(prefix).unwrap();
        let client = Client::new(&server.url(), options).unwrap();
        let error = client.lock(name, LockOptions::new()).unwrap_err();
        assert_eq!(error.status(), Status::Invalid);
        assert!(error.message().contains("reserved"), "{error}");
    }
}
