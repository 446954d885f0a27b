//! What periods cost the server: the connections of their holders, and the commands of their
//! waiters.

use std::time::{Duration, Instant};

use portalock::{Client, Lock, LockOptions, Mode, Status, Wait};

use crate::support::reconnect::{options, settled};
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, ms, status};

const HOUR: Duration = Duration::from_secs(3_600);

fn hourly() -> LockOptions {
    LockOptions::new().hold_at_least(HOUR).unwrap().clone()
}

fn run_job(lock: &Lock) {
    lock.acquire(Wait::For(LONG)).unwrap();
    lock.release().unwrap();
}

/// The connections of locks, in units of one member's.
fn connections(server: &Server) -> usize {
    let others = server.clients().iter().filter(|line| !line.contains("cmd=client|list")).count();
    others.div_ceil(server.connections_per_member())
}

fn periods(server: &Server) -> usize {
    server.run::<Vec<String>>(&["KEYS", "*-lock-hold*"]).len()
}

#[test]
fn many_periods_need_a_few_connections_and_a_dropped_client_none() {
    let server = Server::start();
    let (own, before) = (client(&server.url()), connections(&server));
    for number in 0..1_000 {
        run_job(&own.lock(&format!("mail:{number}"), hourly()).unwrap());
    }
    for number in 0..20 {
        let names = ["a", "b"].map(|part| (format!("set:{number}:{part}"), Mode::Exclusive));
        run_job(&own.lock_set(names, hourly()).unwrap());
    }
    assert!(wait_until(LONG, || periods(&server) == 1_040));
    assert!(connections(&server) <= before + 9, "{:#?}", server.clients());
    // Clients that know no periods still have to wait.
    assert_eq!([server.members("mail:0"), server.members("mail:999")], [1, 1]);
    drop(own);
    assert!(wait_until(LONG, || connections(&server) <= before), "{:#?}", server.clients());
    assert_eq!(status(lock(&client(&server.url()), "mail:999").try_acquire()), Status::Locked);
}

#[test]
fn a_reader_that_comes_again_in_its_period_stays_one_member() {
    let server = Server::start();
    let own = client(&server.url());
    let reader = own.lock("cache", hourly().mode(Mode::Shared).clone()).unwrap();
    for _ in 0..50 {
        reader.acquire(Wait::For(LONG)).unwrap();
        reader.verify(LONG).unwrap();
        reader.release().unwrap();
    }
    assert!(wait_until(LONG, || server.members("cache") == 1));
}

#[test]
fn without_lingering_a_lock_stays_only_if_the_server_refuses_its_period() {
    needs!(Users);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "old", "on", ">pw", "&*", "~*-lock-line", "+@all"]);
    let (own, old) =
        (client(&server.url()), client(&format!("redis://old:pw@127.0.0.1:{}", server.port())));
    let job = |client: &Client, name| {
        run_job(&client.lock(name, hourly().linger(false).clone()).unwrap());
    };
    job(&old, "refused");
    drop(old);
    job(&own, "stored");
    assert!(wait_until(LONG, || server.members("stored") == 0));
    assert_eq!((periods(&server), server.members("refused")), (1, 1));
    assert_eq!(status(lock(&own, "stored").try_acquire()), Status::Locked);
}

/// At the rate of a holder that is away, it would be 45 looks in a second, and with `reconnect` as
/// many claims.
#[test]
fn a_waiter_behind_a_period_asks_seldom_and_still_sees_an_eviction() {
    let server = settled();
    let own = client(&server.url());
    for (name, options) in [("plain", LockOptions::new()), ("reserved", options())] {
        run_job(&own.lock(name, hourly().linger(false).clone()).unwrap());
        assert!(wait_until(LONG, || server.members(name) == 0));
        let waiter = own.lock(name, options).unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| waiter.acquire(Wait::For(LONG * 3)));
            server.await_waiters(name, 0);
            // The limits are for a waiter that has waited for this long.
            std::thread::sleep(ms(2_200));
            let (before, begun) = (server.command_counts(), Instant::now());
            std::thread::sleep(ms(1_000));
            let (after, most) =
                (server.command_counts(), begun.elapsed().as_millis() as u64 / 200 + 1);
            let sent = |name: &str| after.get(name).unwrap_or(&0) - before.get(name).unwrap_or(&0);
            assert!(sent("exists") <= most && sent("evalsha") == 0, "{before:?} {after:?}");
            assert!(!waiting.is_finished());
            own.evict(name, LONG).unwrap();
            waiting.join().unwrap().unwrap();
        });
        waiter.release_wait(LONG).unwrap();
    }
}
