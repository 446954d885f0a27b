//! A lock keeps its hold, whatever the other locks of its connection or its process do.

use std::sync::mpsc::channel;

use portalock::{Client, Lock, LockOptions, Mode, Status, Wait};

use super::load::{expect_all, start_all};
use crate::servers::recovery::keep_busy;
use crate::support::locks::watch;
use crate::support::proxy::Proxy;
use crate::support::reconnect::settle;
use crate::support::{Server, wait_until};
use crate::{
    LONG, client, failure, fenced_lock, lock, logged, ms, seldom_checked_lock, sharing_client,
    status,
};

fn many(client: &Client, count: usize, options: &LockOptions) -> Vec<Lock> {
    (0..count).map(|n| client.lock(&format!("shard-{n}"), options.clone()).unwrap()).collect()
}

fn hold_all(locks: &[Lock]) {
    expect_all(&start_all(locks, Mode::Exclusive, Wait::Forever), locks.len(), Status::Ok);
}

fn held(lock: Lock) -> Lock {
    lock.acquire(Wait::For(LONG)).unwrap();
    lock
}

/// Waits until the client has sent so many more health checks. Four of them span a session.
fn await_checks(client: &Client, count: u64) {
    let checks = || client.stats().unwrap().health_checks;
    let before = checks();
    assert!(wait_until(LONG, || checks() >= before + count), "the health checks have stopped");
}

#[test]
fn with_resp2_a_hundred_standbys_cost_their_client_no_hold() {
    let server = Server::start();
    let holders = many(&sharing_client(&server.url()), 100, &LockOptions::new());
    hold_all(&holders);
    let path = Proxy::far(server.port(), ms(20));
    let client = sharing_client(&format!("{}?protocol=resp2", path.url()));
    let (leader, standbys) =
        (held(lock(&client, "leader")), many(&client, 100, &LockOptions::new()));
    let results = start_all(&standbys, Mode::Exclusive, Wait::Forever);
    await_checks(&client, 8);
    drop(holders);
    expect_all(&results, standbys.len(), Status::Ok);
    leader.release_wait(LONG).unwrap();
}

#[test]
fn with_resp2_many_verifications_at_once_cost_no_hold() {
    let server = Server::start();
    let path = Proxy::far(server.port(), ms(50));
    let url = format!("{}?protocol=resp2", path.url());
    for (client, count) in [(sharing_client(&url), 250), (client(&url), 1)] {
        let locks = many(&client, count, &LockOptions::new());
        hold_all(&locks);
        std::thread::scope(|scope| {
            for lock in locks.iter().cycle().take(250) {
                scope.spawn(|| lock.verify(LONG).unwrap());
            }
        });
    }
}

#[test]
fn with_resp2_two_hundred_holders_return_after_a_reset() {
    let server = Server::start();
    settle(&server);
    let path = Proxy::far(server.port(), ms(40));
    let mut options = LockOptions::new();
    options.reconnect(true).session_timeout(LONG / 2).unwrap();
    let locks = many(&sharing_client(&format!("{}?protocol=resp2", path.url())), 200, &options);
    hold_all(&locks);
    let connection = locks[0].client_name().unwrap();
    assert!(server.kill_client(&connection));
    assert!(wait_until(LONG, || locks.iter().all(|lock| server.members(lock.name()) == 1)));
    std::thread::scope(|scope| {
        for lock in &locks {
            scope.spawn(|| lock.verify(LONG).unwrap());
        }
    });
}

#[test]
fn a_leave_that_a_busy_server_refuses_is_repeated() {
    for query in ["", "?protocol=resp2"] {
        let server = Server::with(&[("lua-time-limit", "50")]);
        let sharing = sharing_client(&format!("redis://127.0.0.1:{}{query}", server.port()));
        let leader = held(seldom_checked_lock(&sharing, "leader"));
        let other = seldom_checked_lock(&sharing, "other");
        other.acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
        let script = keep_busy(&server);
        other.release_wait(LONG).unwrap();
        let refusal = failure(other.try_acquire());
        assert!(refusal.is_retryable() && refusal.message().contains("BUSY"), "{refusal}");
        server.run::<()>(&["SCRIPT", "KILL"]);
        script.join().unwrap();

        other.acquire(Wait::For(LONG)).unwrap();
        let reader = lock(&client(&server.url()), "other");
        assert_eq!(status(reader.try_acquire_shared()), Status::Locked);
        other.release_wait(LONG).unwrap();
        let channels = || server.run::<Vec<String>>(&["PUBSUB", "CHANNELS", "other*"]);
        assert!(wait_until(LONG, || channels().is_empty()), "{:?}", channels());
        leader.release_wait(LONG).unwrap();
    }
}

#[test]
fn an_invalid_fencing_counter_fails_only_its_own_lock() {
    let server = Server::start();
    server.run::<()>(&["SET", "other-fence", "no number"]);
    let client = sharing_client(&server.url());
    let leader = held(lock(&client, "leader"));
    assert_eq!(status(fenced_lock(&client, "other").acquire(Wait::For(LONG))), Status::Fence);
    leader.release_wait(LONG).unwrap();
}

#[test]
fn a_suspended_caller_stops_no_other_connection() {
    logged::begin();
    let server = Server::start();
    let (sharing, other) = (sharing_client(&server.url()), client(&server.url()));
    let leader = held(lock(&other, "leader"));
    // The keep-alive thread has to serve their connection, and to end the second one at its
    // timeout.
    let waiters = [(); 2].map(|()| [seldom_checked_lock(&sharing, "leader")]);
    let first = start_all(&waiters[0], Mode::Exclusive, Wait::Forever);
    let second = start_all(&waiters[1], Mode::Exclusive, crate::wait(1_500));
    server.await_waiters("leader", 1);

    // A grant is logged under the connection's mutex, by the thread that reads it.
    let (sender, resumed) = channel();
    let with_other_times = [lock(&sharing, "leader")];
    logged::run_in_this_thread_at("acquired", move || {
        std::thread::spawn(move || {
            let results = start_all(&with_other_times, Mode::Exclusive, crate::wait(500));
            expect_all(&results, 1, Status::Timeout);
        })
        .join()
        .unwrap();
        await_checks(&other, 5);
        sender.send(()).unwrap();
    });
    assert!(wait_until(LONG, || {
        drop(held(seldom_checked_lock(&sharing, "request")));
        resumed.try_recv().is_ok()
    }));

    expect_all(&second, 1, Status::Timeout);
    leader.release_wait(LONG).unwrap();
    expect_all(&first, 1, Status::Ok);
}

#[test]
fn a_holder_is_told_of_its_loss_while_a_suspended_caller_blocks_its_connection() {
    logged::begin();
    let server = Server::start();
    let sharing = sharing_client(&server.url());
    let ledger = held(lock(&sharing, "ledger"));
    let (losses, (sender, resumed)) = (watch(&ledger), channel());
    logged::run_in_this_thread_at("acquired", move || {
        sender.send(losses.recv_timeout(LONG).is_ok()).unwrap();
    });
    let mut was_told = None;
    assert!(wait_until(LONG * 2, || {
        let _ = lock(&sharing, "order").acquire(Wait::For(LONG));
        was_told = resumed.try_recv().ok();
        was_told.is_some()
    }));
    assert_eq!(was_told, Some(true));
}

#[test]
fn a_lost_reservation_does_not_keep_the_other_locks_taken_after_their_release() {
    let server = Server::start();
    settle(&server);
    let mut options = LockOptions::new();
    options.reconnect(true).session_timeout(LONG * 2).unwrap().grace(ms(200)).unwrap();
    options.health_check_interval(ms(200)).unwrap();
    let locks = many(&sharing_client(&server.url()), 2, &options);
    hold_all(&locks);
    let connection = locks[1].client_name();
    server.run::<()>(&["DEL", "shard-0-lock-hold"]);
    assert!(wait_until(LONG, || !locks[0].is_held() && locks[1].client_name() != connection));
    locks[1].release_wait(LONG).unwrap();
    assert!(wait_until(LONG, || server.members("shard-1") == 0));
}

#[test]
fn a_reader_with_a_reservation_verifies_only_its_own_hold() {
    const READERS: u64 = 20;
    let server = Server::start();
    settle(&server);
    let sharing = sharing_client(&server.url());
    let mut options = LockOptions::new();
    options.reconnect(true).session_timeout(LONG * 20).unwrap();
    let readers =
        Vec::from_iter((0..READERS).map(|_| sharing.lock("cache", options.clone()).unwrap()));
    expect_all(&start_all(&readers, Mode::Shared, Wait::Forever), readers.len(), Status::Ok);
    let scripts = || -> u64 {
        let counts = server.command_counts();
        ["eval", "evalsha"].iter().filter_map(|name| counts.get(*name)).sum()
    };
    let before = scripts();
    for reader in &readers {
        reader.verify(LONG).unwrap();
    }
    let verifications = scripts() - before;
    assert!((READERS..3 * READERS).contains(&verifications), "{verifications}");
}
