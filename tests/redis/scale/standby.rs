//! A waiter saves commands where it can, and its grant makes up for what it has left out.

use std::thread::sleep;
use std::time::Duration;

use portalock::{EventKind, Lock, LockOptions, Status, Wait};

use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, lock, ms, sharing_client, status, wait};

/// After this time a waiter counts less often than at first.
const SHORT_WAIT: Duration = Duration::from_millis(2_300);

/// Options with which a member neither checks nor pings during a test.
fn quiet() -> LockOptions {
    let mut options = LockOptions::new();
    options.session_timeout(10 * LONG).unwrap().unavailable_timeout(10 * LONG).unwrap();
    options.health_check_interval(Duration::ZERO).unwrap();
    options
}

fn calls(server: &Server, command: &str) -> u64 {
    server.command_counts().get(command).copied().unwrap_or(0)
}

/// Lets every writer of the lock `jobs` find a line.
fn feign_a_line(server: &Server) -> redis::Connection {
    let mut connection = server.connection();
    redis::cmd("SUBSCRIBE").arg(format!("jobs-{:032x}", 1)).exec(&mut connection).unwrap();
    connection
}

#[test]
fn standbys_share_their_counts_ask_for_no_role_and_still_see_a_crash() {
    let server = Server::start();
    let (holders, waiters) = (sharing_client(&server.url()), sharing_client(&server.url()));
    waiters.event_descriptor().unwrap();
    let locks = |client: &portalock::Client| -> Vec<Lock> {
        (0..40).map(|number| client.lock(&format!("shard-{number}"), quiet()).unwrap()).collect()
    };
    let (held, waiting) = (locks(&holders), locks(&waiters));
    for lock in &held {
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    let of_holders = server.shared_connections().remove(0);
    for lock in &waiting {
        lock.start_acquire(None, Wait::Forever, None).unwrap();
    }
    assert!(wait_until(LONG, || server.members("shard-39") == 2));
    sleep(2 * SHORT_WAIT);

    let mut meter = server.connection();
    let mut stats =
        || -> String { redis::cmd("INFO").arg("commandstats").query(&mut meter).unwrap() };
    let (before, begun) = (stats(), std::time::Instant::now());
    sleep(ms(1_000));
    let (after, span) = (stats(), begun.elapsed());
    let caused = |command: &str| {
        let number = |text: &str| -> Option<u128> {
            text.split(&format!("cmdstat_{command}:calls=")).nth(1)?.split(',').next()?.parse().ok()
        };
        number(&after).unwrap_or(0) - number(&before).unwrap_or(0)
    };
    // Before Redis 7 the statistics have no subcommands.
    let counts = caused("pubsub|numsub") + caused("pubsub");
    assert!((1..=span.as_millis() / 10 + 1).contains(&counts), "{counts} counts in {span:?}");
    assert_eq!(caused("hello"), 0);

    assert!(server.kill_client(&of_holders));
    for _ in &waiting {
        let event = waiters.next_event(Some(LONG)).unwrap().unwrap();
        assert!(matches!(event.kind, EventKind::Acquired(Ok(()))), "{event:?}");
    }
}

#[test]
fn a_standby_never_holds_at_a_server_that_has_become_a_replica() {
    let master = Server::start();
    std::thread::scope(|scope| {
        for query in ["", "?protocol=resp2"] {
            let master = &master;
            scope.spawn(move || {
                let server = Server::start();
                let url = format!("{}{query}", server.tcp_url());
                let [holder, standby] =
                    [(); 2].map(|()| client(&url).lock("jobs", quiet()).unwrap());
                holder.acquire(Wait::For(LONG)).unwrap();
                let (sender, results) = std::sync::mpsc::channel();
                let done =
                    move |outcome: &portalock::Result<()>| drop(sender.send(outcome.clone()));
                standby.start_acquire(None, Wait::Forever, Some(Box::new(done))).unwrap();
                server.await_waiters("jobs", 1);
                sleep(SHORT_WAIT + ms(300));
                server.run::<()>(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]);
                holder.release().unwrap();
                assert!(wait_until(LONG, || standby.is_held() || server.members("jobs") == 0));
                standby.cancel();
                assert_eq!(
                    failure(results.recv_timeout(LONG).unwrap()).status(),
                    Status::Cancelled
                );
            });
        }
    });
}

#[test]
fn a_waiter_that_comes_from_the_line_to_an_empty_channel_never_holds_beside_a_reservation() {
    let server = Server::start();
    let _line = feign_a_line(&server);
    server.run::<()>(&["HSET", "jobs-lock-hold", "holder", "away"]);
    let waiter = lock(&client(&server.url()), "jobs");
    assert_eq!(status(waiter.acquire(wait(1_000))), Status::Timeout);
    assert!(calls(&server, "incr") > 0, "it has not been in the line");
    server.run::<()>(&["DEL", "jobs-lock-hold"]);
    waiter.acquire(Wait::For(LONG)).unwrap();
}

#[test]
fn a_new_lock_object_goes_straight_into_the_line_that_its_client_has_found() {
    needs!(Resp3);
    let server = Server::start();
    let (_line, client) = (feign_a_line(&server), client(&server.url()));
    let subscriptions = || {
        let (before, lock) = (calls(&server, "subscribe"), lock(&client, "jobs"));
        lock.acquire(Wait::For(LONG)).unwrap();
        let after = calls(&server, "subscribe");
        lock.release_wait(LONG).unwrap();
        after - before
    };
    // To the lock channel, to the line, and to the lock channel again.
    assert_eq!(subscriptions(), 3);
    assert_eq!((0..3).map(|_| subscriptions()).min(), Some(2));
}
