//! Servers that refuse reservations, and what the doctor says of them.

use std::time::Instant;

use portalock::{Finding, Mode, Severity, Status, Wait};

use super::{has_returned, held, keys, reset, settled};
use crate::support::locks::{client, lock, sharing_client, watch};
use crate::support::proxy::Proxy;
use crate::support::reconnect::holds::patient;
use crate::support::reconnect::options;
use crate::support::{Server, wait_until};
use crate::{LONG, failure, ms};

/// The rule for all locks, and what `reconnect` adds to it.
fn documented() -> [Vec<&'static str>; 2] {
    [include_str!("../../rules/server.acl"), include_str!("../../rules/reconnect.acl")].map(
        |file| {
            let line = file.lines().find_map(|line| line.strip_prefix("ACL SETUSER portalock "));
            line.unwrap().split(' ').collect()
        },
    )
}

/// Makes a user with the documented rules but one, and returns its URL.
fn user_without(server: &Server, left_out: &[&str]) -> String {
    let rules = documented()
        .concat()
        .into_iter()
        .chain(["&portalock-*"])
        .filter(|rule| !left_out.contains(rule));
    server.run_acl(&["ACL", "SETUSER", "portalock"].into_iter().chain(rules).collect::<Vec<_>>());
    server.tcp_url().replace("//", "//portalock:secret@")
}

fn dangers(url: &str) -> Vec<Finding> {
    let mut found = client(url).examine_reconnect(Some("jobs"), LONG).unwrap();
    found.retain(|finding| finding.severity == Severity::Danger);
    found
}

#[test]
fn the_documented_rules_are_enough_and_each_missing_one_is_named() {
    needs!(Users);
    let server = settled();
    let mut all = options();
    all.fencing_clock(true).fencing_expiry(LONG).unwrap();
    let url = user_without(&server, &[]);
    let own = client(&url);
    let holder = own.lock("jobs", all.clone()).unwrap();
    holder.try_acquire().unwrap();
    reset(&server, &holder);
    assert!(has_returned(&own, 1));
    holder.release_wait(LONG).unwrap();
    assert_eq!(dangers(&url), []);
    // The rules leave out `CLIENT SETINFO` and the questions of a RESP2 login, which are optional.
    // Redis 6 logs no subcommand.
    let mut refused: Vec<Vec<redis::Value>> = server.run(&["ACL", "LOG"]);
    let optional = ["client", "client|setinfo", "ping", "role", "cluster|info"]
        .map(|name| redis::Value::BulkString(name.into()));
    let optional = if server.connections_per_member() == 1 { &optional[..2] } else { &optional };
    refused.retain(|entry| !optional.iter().any(|name| entry.contains(name)));
    assert_eq!(refused.len(), 1, "only the doctor's CONFIG GET: {refused:?}");

    let slow = client(&user_without(&server, &["+evalsha"])).lock("jobs", all.clone()).unwrap();
    slow.try_acquire().unwrap();
    slow.verify(LONG).unwrap();
    slow.release_wait(LONG).unwrap();

    let [_, mut added] = documented();
    added.retain(|rule| !["+evalsha", "+hscan"].contains(rule));
    for (number, rule) in
        added.into_iter().chain(["+eval", "+hgetall", "~jobs*-lock-hold*"]).enumerate()
    {
        let url = user_without(&server, &[rule]);
        let own = if number % 2 == 0 { client(&url) } else { sharing_client(&url) };
        let error = failure(own.lock("jobs", all.clone()).unwrap().acquire(Wait::For(LONG)));
        assert_eq!(error.status(), Status::Denied, "{rule}: {error}");
        let missing = error.message().split_once("missing rule: ").unwrap().1;
        assert!(missing.trim_end_matches(')').split(' ').any(|its| its == rule), "{rule}: {error}");
        assert!(dangers(&url).iter().any(|finding| finding.fix.contains(rule)), "{rule}");
        for key in keys(&server) {
            assert_ne!(
                server.run::<i64>(&["PTTL", &key]),
                -1,
                "{rule} leaves a key without an expiry"
            );
            server.run::<()>(&["DEL", &key]);
        }
    }
}

#[test]
fn a_user_that_may_not_look_locks_as_before_and_stops_asking() {
    needs!(Users, ErrorStats, Resp3);
    let server = settled();
    let own = client(&user_without(&server, &["+exists", "+hgetall", "~jobs*-lock-hold*"]));
    let plain = lock(&own, "jobs");
    for _ in 0..10 {
        plain.try_acquire().unwrap();
        plain.release_wait(LONG).unwrap();
    }
    let stats: String = server.run(&["INFO", "commandstats"]);
    assert!(
        stats
            .lines()
            .any(|line| line.starts_with("cmdstat_exists") && line.contains("rejected_calls=1,"))
    );
    assert_eq!(own.holders("jobs", LONG).unwrap(), []);
    let found = own.examine(Some("jobs"), LONG).unwrap();
    assert!(
        found
            .iter()
            .any(|finding| finding.subject == "reservations" && finding.found.contains("+exists"))
    );
}

#[test]
fn a_full_server_keeps_its_holders_and_refuses_new_ones() {
    let server = settled();
    let own = client(&server.url());
    let holder = held(&own, "job", Mode::Shared);
    server.run::<()>(&["CONFIG", "SET", "maxmemory", "1"]);
    holder.verify(LONG).unwrap();
    let error =
        failure(own.lock("job", options()).unwrap().acquire_mode(Mode::Shared, Wait::For(ms(100))));
    let cause = error.message().split_once("refuses the reservation: ");
    assert!(cause.is_some_and(|(_, words)| words.contains("OOM")), "{error}");
    assert!(dangers(&server.url())[0].found.contains("OOM"));
    server.run::<()>(&["CONFIG", "SET", "maxmemory", "1gb"]);
    assert_eq!(dangers(&server.url()), []);
    server.run::<()>(&["CONFIG", "SET", "maxmemory-policy", "volatile-lru"]);
    assert!(dangers(&server.url())[0].found.contains("volatile-lru"));
}

#[test]
fn a_removal_that_is_refused_is_repeated() {
    needs!(ScriptsAwaitReplicas);
    let server = settled();
    let mut patient = options();
    patient.grace(LONG * 3).unwrap();
    let holder = client(&server.url()).lock("job", patient).unwrap();
    holder.try_acquire().unwrap();
    server.run::<()>(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    holder.release_wait(LONG).unwrap();
    assert_eq!(keys(&server), ["job-lock-hold"]);
    server.run::<()>(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
    assert!(wait_until(LONG, || keys(&server).is_empty()));
}

#[test]
fn a_removal_that_keeps_failing_keeps_its_pace() {
    needs!(ScriptsAwaitReplicas);
    let server = settled();
    let proxy = Proxy::before(server.port());
    let mut patient = options();
    patient.grace(LONG * 3).unwrap();
    let holder = client(&proxy.url()).lock("job", patient).unwrap();
    holder.try_acquire().unwrap();
    server.run::<()>(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    holder.release_wait(LONG).unwrap();
    // Each try opens a connection.
    let time_of = |tries| {
        let (begun, before) = (Instant::now(), proxy.connections());
        assert!(wait_until(LONG, || proxy.connections() >= before + tries));
        begun.elapsed()
    };
    assert!(time_of(50) > ms(2_000));
    // A busy machine may delay some of the later tries, but a back-off would delay all.
    assert!(wait_until(LONG, || time_of(2) < ms(200)));
}

#[test]
fn a_hold_whose_renewals_are_refused_ends_with_the_cause() {
    needs!(ScriptsAwaitReplicas);
    let server = settled();
    let holder = held(&client(&server.url()), "job", Mode::Exclusive);
    let losses = watch(&holder);
    server.run::<()>(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    let (_, loss) = losses.recv_timeout(LONG).unwrap();
    assert!(loss.message.contains("NOREPLICAS"), "{loss:?}");
}

/// Only the subscription keeps portalocker out, and a new connection may be impossible.
#[test]
fn holders_stay_subscribed_at_a_master_without_replicas_and_share_their_checks() {
    needs!(ScriptsAwaitReplicas);
    for accepts_logins in [true, false] {
        let server = settled();
        let proxy = Proxy::before(server.port());
        user_without(&server, &[]);
        let own = client(&proxy.url().replace("//", "//portalock:secret@"));
        let holders = Vec::from_iter((0..40).map(|at| {
            let holder = own.lock(&format!("jobs:{at}"), patient()).unwrap();
            holder.acquire(Wait::For(LONG)).unwrap();
            holder
        }));
        if !accepts_logins {
            server.run::<()>(&["ACL", "SETUSER", "portalock", "off"]);
        }
        let subscriptions = server.command_counts()["subscribe"];
        let (before, each) = (proxy.connections(), server.connections_per_member());
        let checks = || (proxy.connections() - before) / each;
        server.run::<()>(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
        assert!(wait_until(LONG, || checks() >= 2));
        server.run::<()>(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
        for holder in &holders {
            holder.verify(LONG).unwrap();
        }
        assert_eq!(server.command_counts()["subscribe"], subscriptions);
        assert!(checks() <= 16, "{}", checks());
    }
}

#[test]
fn a_user_that_may_not_ask_for_keys_is_kept_out_by_a_reservation() {
    needs!(Users);
    let server = settled();
    let own = client(&user_without(&server, &["+exists"]));
    let holder = own.lock("jobs", options()).unwrap();
    server.run::<()>(&["HSET", "jobs-lock-hold", &"a".repeat(32), "0 9999999999999"]);
    assert_eq!(failure(holder.try_acquire()).status(), Status::Locked);
    server.run::<()>(&["DEL", "jobs-lock-hold"]);
    holder.try_acquire().unwrap();
    assert!(server.run::<i64>(&["PTTL", "jobs-lock-hold"]) > 0);
}

#[test]
fn a_free_lock_costs_sixteen_commands_if_the_server_tells_what_is_allowed() {
    needs!(Resp3);
    let server = settled();
    let tells = "return redis.acl_check_cmd and 1 or 0";
    if server.run::<i64>(&["EVAL", tells, "0"]) == 0 {
        return crate::support::skip("the server is older than Redis 7");
    }
    let (own, mut options) = (client(&server.url()), portalock::LockOptions::new());
    options.reconnect(true);
    let pair = |name: &str| {
        let lock = own.lock(name, options.clone()).unwrap();
        lock.acquire(Wait::For(LONG)).unwrap();
        lock.release_wait(LONG).unwrap();
    };
    // The first claim of a connection asks more.
    pair("first");
    let total = || {
        server
            .command_counts()
            .into_iter()
            .filter(|(name, _)| !["hello", "info", "client|setinfo"].contains(&name.as_str()))
            .map(|(_, calls)| calls)
            .sum::<u64>()
    };
    let before = total();
    pair("second");
    // The other two are one HELLO and one INFO. The test sends those too.
    assert_eq!(total() - before, 14, "{:?}", server.command_counts());
}
