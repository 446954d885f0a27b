//! The effects of server settings on locks, and the commands to watch them, as `docs/operations.md`
//! describes them.

use std::process::Command;

use portalock::{LossReason, Status};

use crate::support::locks::watch;
use crate::support::{Server, wait_until};
use crate::{LONG, checked_lock, client, lock, lone_lock, ms, seldom_checked_lock, status, wait};

const PAGE: &str = include_str!("../../../docs/operations.md");

/// The server ends idle connections, but not those that subscribe.
#[test]
fn the_servers_timeout_ends_no_holder_and_no_waiter() {
    needs!(Resp3);
    let server = Server::with(&[("timeout", "1")]);
    let client = client(&server.url());
    let (holder, idle) = (lock(&client, "held"), lock(&client, "idle"));
    let waiter = lone_lock(&server.url(), "held");
    holder.acquire(wait(5_000)).unwrap();
    idle.acquire(wait(5_000)).unwrap();
    idle.release_wait(LONG).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(wait(20_000)));
        let members = || server.clients().iter().filter(|line| line.contains("name=held")).count();
        let others = || server.clients().len() - members();
        assert!(
            wait_until(LONG, || members() == 2 && others() == 1),
            "the idle connection is still there"
        );
        assert!(holder.is_held());
        idle.acquire(wait(5_000)).unwrap();
        holder.release().unwrap();
        waiting.join().unwrap().unwrap();
    });
}

/// With RESP2 a member has a second connection, which does not subscribe, and is idle between
/// health checks.
#[test]
fn the_servers_timeout_ends_resp2_locks_with_rare_checks() {
    let server = Server::with(&[("timeout", "2")]);
    let url = format!("{}?protocol=resp2", server.tcp_url());
    let (often, seldom) =
        (checked_lock(&url, "often", 500), seldom_checked_lock(&client(&url), "seldom"));
    let losses = watch(&seldom);
    often.acquire(wait(5_000)).unwrap();
    seldom.acquire(wait(5_000)).unwrap();
    let waiter = lone_lock(&url, "often");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(wait(40_000)));
        let (_, loss) = losses.recv_timeout(LONG).expect("the holder was not told");
        assert_eq!(loss.reason, LossReason::Disconnected, "{loss:?}");
        assert_eq!(status(seldom.release()), Status::Lost);
        // The holder and its waiter outlast twice the server's timeout.
        std::thread::sleep(ms(4_000));
        often.verify(LONG).unwrap();
        assert_eq!(server.members("often"), 2, "the waiter lost its place");
        often.release().unwrap();
        waiting.join().unwrap().unwrap();
    });
    // The server has ended the pooled connection. The client replaces it without an error.
    std::thread::sleep(ms(4_000));
    seldom.try_acquire().unwrap();
}

/// The server ends its largest clients, even if they hold locks.
#[test]
fn maxmemory_clients_can_end_holders() {
    needs!(ClientEviction);
    let server = Server::with(&[("maxmemory-clients", "1mb")]);
    let locks: Vec<_> =
        (0..100).map(|number| lone_lock(&server.url(), &format!("jobs{number}"))).collect();
    let held: Vec<_> = locks.iter().filter(|lock| lock.acquire(wait(5_000)).is_ok()).collect();
    assert!(wait_until(LONG, || held.iter().any(|lock| !lock.is_held())), "{} hold", held.len());
    let lost = held.iter().find(|lock| !lock.is_held()).unwrap();
    assert_eq!(status(lost.release()), Status::Lost);
}

#[test]
fn a_long_command_costs_only_locks_with_a_shorter_session() {
    let server = Server::with_debug();
    let (client, mut short) = (client(&server.url()), portalock::LockOptions::new());
    short.session_timeout(ms(1_500)).unwrap();
    let (often, seldom) =
        (client.lock("often", short).unwrap(), seldom_checked_lock(&client, "seldom"));
    for lock in [&often, &seldom] {
        lock.acquire(wait(5_000)).unwrap();
    }
    server.run::<()>(&["DEBUG", "SLEEP", "2"]);
    assert!(wait_until(LONG, || !often.is_held()));
    assert_eq!(status(often.release()), Status::Lost);
    seldom.verify(LONG).unwrap();
}

#[test]
fn only_renamed_commands_that_locks_need_fail_an_acquire() {
    for (command, works) in [("CLIENT", true), ("PUBSUB", false), ("EVAL", true), ("CONFIG", true)]
    {
        let server = Server::with(&[("rename-command", &format!("{command} hidden"))]);
        let lock = lone_lock(&server.url(), "jobs");
        match lock.acquire(wait(300)) {
            Ok(()) => assert!(works, "{command}"),
            Err(error) => assert!(!works && error.message().contains("unknown command"), "{error}"),
        }
    }
}

/// Each command of the page's console runs, and the output shows a held lock.
#[test]
fn the_documented_commands_show_a_held_lock() {
    needs!(ClientEviction);
    let server = Server::start();
    let holder = lone_lock(&server.url(), "nightly-report");
    holder.acquire(wait(5_000)).unwrap();
    let watch = PAGE.split_once("## Monitoring Redis\n").unwrap().1;
    let console = watch.split_once("```console\n").unwrap().1.split_once("```").unwrap().0;
    let mut said = String::new();
    for line in console.lines() {
        let line = line.strip_prefix("$ redis-cli ").expect("the line is no redis-cli command");
        let command = format!("redis-cli -e -s '{}' {line}", server.socket().display());
        let outcome = Command::new("sh").args(["-c", &command]).output().unwrap();
        assert!(outcome.status.success(), "{line}: {outcome:?}");
        said += &String::from_utf8(outcome.stdout).unwrap();
    }
    assert!(
        said.contains("nightly-report\n1\n")
            && said.contains(&format!("nightly-report-{:032x}\n", 3))
    );
    assert!(said.contains(&format!("name={} ", holder.client_name().unwrap())), "{said}");
    for figure in ["rejected_connections:0", "evicted_clients:0", "latest_fork_usec:"] {
        assert!(PAGE.contains(figure.split(':').next().unwrap()) && said.contains(figure));
    }
}

#[test]
fn idle_connections_close_and_those_with_a_lock_stay() {
    let server = Server::start();
    let each = server.connections_per_member();
    let open = || server.clients().iter().filter(|line| line.contains(" addr=127.")).count();
    for is_shared in [false, true] {
        let mut options = portalock::ClientOptions::new();
        options.shared_connection(is_shared).idle_timeout(ms(100)).unwrap();
        let url = server.tcp_url();
        let [held, idle] = ["held", "idle"]
            .map(|name| lock(&portalock::Client::new(&url, options.clone()).unwrap(), name));
        held.acquire(wait(20_000)).unwrap();
        for _ in 0..2 {
            idle.acquire(wait(0)).unwrap();
            assert_eq!(open(), 2 * each);
            idle.release().unwrap();
            assert!(wait_until(LONG, || open() == each));
        }
        held.release_wait(LONG).unwrap();
        assert!(wait_until(LONG, || open() == 0));
    }
}
