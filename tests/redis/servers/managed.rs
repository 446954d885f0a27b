//! The properties of managed servers that `docs/servers.md` lists.

use std::collections::HashMap;
use std::net::Shutdown;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use portalock::{LossReason, Status};

use crate::support::features::{Feature, has, is_finding_of_version, known_rules};
use crate::support::locks::{problems, watch};
use crate::support::netns::Cable;
use crate::support::proxy::Proxy;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{
    LONG, client, fenced_lock, lock, lone_lock, ms, patient_checked_lock, seldom_checked_lock,
    status, wait,
};

/// The provider denies the commands for settings, users and connections.
#[test]
fn locks_work_without_the_commands_that_providers_deny() {
    needs!(Users);
    let rules = "default on nopass ~* &* +@all -config -acl -cluster -client +client|setname \
                 -debug -monitor -save -shutdown -replicaof";
    let server = Server::with(&[("user", &known_rules(rules))]);
    let url = server.url_without_fallback();
    let held = fenced_lock(&client(&url), "jobs");
    held.acquire(wait(5_000)).unwrap();
    assert!(held.fencing_token().is_some());
    let next = lone_lock(&url, "jobs");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| next.acquire(wait(20_000)));
        assert!(wait_until(LONG, || server.members("jobs") == 2));
        held.release().unwrap();
        waiting.join().unwrap().unwrap();
    });
    next.release_wait(LONG).unwrap();

    // Without these rights, waiters cannot reap a stopped holder. Their error names the missing
    // rule.
    let mut stopped = Worker::spawn(&url, "jobs");
    stopped.expect("x 5000", "got x");
    stopped.stop();
    let error = lone_lock(&url, "jobs").acquire(wait(4_000)).unwrap_err();
    assert_eq!(error.status(), Status::Timeout, "{error}");
    assert!(error.message().contains("+client|list"), "{error}");
    stopped.kill();
    lone_lock(&url, "jobs").acquire(wait(5_000)).unwrap();

    let findings = problems(&url, Some("jobs"));
    let found: Vec<_> = findings.iter().map(|finding| finding.subject.as_str()).collect();
    // The doctor cannot try `INCR`, because that would change a counter.
    let denied = ["CONFIG", "+client|list", "+client|kill", "+incr"];
    for subject in denied {
        assert!(found.contains(&subject), "{subject}: {found:?}");
    }
    let is_expected = |subject| {
        denied.contains(subject)
            || is_finding_of_version(subject)
            || *subject == "maxclients" && !has(Feature::ClientLimitInInfo)
    };
    assert!(found.iter().all(is_expected), "{found:?}");
}

/// Returns the URL of a proxy that ends connections after some time without data, as a load
/// balancer does.
fn with_idle_limit(server: &Server, limit: Duration) -> String {
    let latest = Arc::<Mutex<HashMap<usize, Instant>>>::default();
    let proxy = Proxy::editing(server.port(), move |piece| {
        let connection = piece.connection;
        let is_new = latest.lock().unwrap().insert(connection, Instant::now()).is_none();
        if is_new {
            let (latest, end) = (latest.clone(), piece.to.try_clone().unwrap());
            std::thread::spawn(move || {
                let left = || limit.checked_sub(latest.lock().unwrap()[&connection].elapsed());
                while let Some(left) = left() {
                    std::thread::sleep(left);
                }
                let _ = end.shutdown(Shutdown::Both);
            });
        }
    });
    proxy.url()
}

#[test]
fn health_checks_keep_a_lock_where_idle_connections_end() {
    let server = Server::start();
    let url = with_idle_limit(&server, ms(1_500));
    let often = patient_checked_lock(&url, "often", 500);
    let seldom = seldom_checked_lock(&client(&url), "seldom");
    let losses = watch(&seldom);
    let begun = Instant::now();
    often.acquire(wait(5_000)).unwrap();
    seldom.acquire(wait(5_000)).unwrap();
    let (at, loss) = losses.recv_timeout(LONG).expect("the holder was not told");
    assert_eq!(loss.reason, LossReason::Disconnected);
    assert!(at - begun >= ms(1_500), "{:?}", at - begun);
    assert_eq!(status(seldom.release()), Status::Lost);
    seldom.acquire(wait(5_000)).unwrap();
    // A holder with health checks and a waiter keep their connections for longer than the limit.
    let waiter = lone_lock(&url, "often");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(wait(20_000)));
        server.await_waiters("often", 1);
        std::thread::sleep(ms(5_000));
        assert!(often.is_held());
        often.verify(LONG).unwrap();
        assert_eq!(server.members("often"), 2, "the waiter lost its place");
        often.release().unwrap();
        waiting.join().unwrap().unwrap();
    });
    // The client replaces pooled connections that were ended, without an error.
    let client = client(&url);
    let pooled = lock(&client, "pooled");
    pooled.acquire(wait(5_000)).unwrap();
    pooled.release_wait(LONG).unwrap();
    std::thread::sleep(ms(3_000));
    pooled.try_acquire().unwrap();
}

const NAME: &str = "locks.example";

fn server_at(cable: &Cable, address: &str, port: Option<u16>) -> Server {
    let port = port.map(|port| port.to_string());
    let port = port.iter().map(|port| ("port", port.as_str()));
    let address = [("bind", address), ("protected-mode", "no")];
    Server::under(&cable.at_near(), &address.into_iter().chain(port).collect::<Vec<_>>())
}

/// Two servers at the same port, and a URL with a host name that leads to the first one.
fn before_and_after(cable: &Cable) -> (Server, Server, String) {
    let before = server_at(cable, "127.0.0.2", None);
    let after = server_at(cable, "127.0.0.3", Some(before.port()));
    cable.hosts(&format!("127.0.0.2 {NAME}\n"));
    let url = format!("redis://{NAME}:{}", before.port());
    (before, after, url)
}

/// As after a failover. The client looks up the name for each new connection.
#[test]
fn new_connections_use_the_new_address_of_a_host() {
    let Some(cable) = Cable::try_new() else { return };
    let (mut before, after, url) = before_and_after(&cable);
    let worker = || Worker::spawn_under(&cable.at_near(), &url, "jobs", &[], &[]);
    let (mut holder, mut waiter) = (worker(), worker());
    holder.expect("x 5000", "got x");
    // At a server without RESP3, a new client connects again after its first join.
    waiter.expect("try", "Locked");
    assert!(wait_until(LONG, || before.members("jobs") == 1));
    waiter.tell("x 40000");
    assert!(wait_until(LONG, || before.members("jobs") == 2));
    cable.hosts(&format!("127.0.0.3 {NAME}\n"));
    std::thread::sleep(ms(500));
    assert_eq!(before.members("jobs"), 2, "the connections have moved");
    before.kill();
    holder.await_line("lost", LONG);
    waiter.await_line("got x", LONG);
    assert_eq!(after.members("jobs"), 1);
    holder.expect("try", "Locked");
    waiter.expect("r", "released");
    holder.expect("x 5000", "got x");
}

/// The old server goes on as a replica of the new one, and ends no connection.
#[test]
fn holders_and_waiters_leave_a_server_that_has_become_a_replica() {
    let Some(cable) = Cable::try_new() else { return };
    for options in [&["health_ms=500"][..], &["health_ms=500", "shared=1"]] {
        let (before, after, url) = before_and_after(&cable);
        let worker = || Worker::spawn_under(&cable.at_near(), &url, "jobs", options, &[]);
        let (mut holder, mut waiter) = (worker(), worker());
        holder.expect("x 5000", "got x");
        waiter.tell("x 60000");
        assert!(wait_until(LONG, || before.members("jobs") == 2));
        before.run::<()>(&["REPLICAOF", "127.0.0.3", &after.port().to_string()]);
        holder.await_line("lost", LONG);
        holder.expect("why", "Demoted");
        holder.expect("r", "Lost");
        // The name still leads to the old server. Nobody gets a lock there.
        assert!(wait_until(LONG, || before.members("jobs") == 0));
        holder.expect("x 1500", "Server");
        assert!(waiter.is_silent(ms(100)));
        cable.hosts(&format!("127.0.0.3 {NAME}\n"));
        waiter.await_line("got x", LONG);
        assert_eq!((before.members("jobs"), after.members("jobs")), (0, 1));
    }
}

/// The old server stays up, and so does an unused connection to it.
#[test]
fn a_pooled_connection_to_an_old_address_is_not_used() {
    let Some(cable) = Cable::try_new() else { return };
    for options in [&[][..], &["shared=1"]] {
        let (before, after, url) = before_and_after(&cable);
        let mut worker = Worker::spawn_under(&cable.at_near(), &url, "jobs", options, &[]);
        let mut enter = || {
            worker.expect("x 5000", "got x");
            let members = [before.members("jobs"), after.members("jobs")];
            worker.expect("r", "released");
            members
        };
        // The test's own connections use the unix socket.
        let kept = || {
            let clients = before.clients().into_iter();
            let mut kept = clients.filter(|line| !line.contains("redis.sock"));
            kept.next().map(|line| line.split(' ').next().unwrap().to_owned())
        };
        assert_eq!(enter(), [1, 0]);
        let first = kept().expect("the client kept no connection");
        // The client trusts an address for 2 s, and then looks the name up again.
        std::thread::sleep(ms(2_500));
        assert_eq!((enter(), kept()), ([1, 0], Some(first)), "the connection was not reused");
        cable.hosts(&format!("127.0.0.3 {NAME}\n"));
        std::thread::sleep(ms(2_500));
        assert_eq!(enter(), [0, 1]);
        assert!(wait_until(LONG, || kept().is_none()), "{:?}", before.clients());
    }
}

#[test]
fn only_with_fixed_server_does_an_open_connection_need_no_look_up() {
    let Some(cable) = Cable::try_new() else { return };
    let (_before, _after, url) = before_and_after(&cable);
    let cases = [("?fixed_server=yes", "got x"), ("", "Unreachable")];
    let mut workers = Vec::new();
    for (query, answer) in cases {
        for options in [&[][..], &["shared=1"]] {
            let name = format!("jobs-{}", workers.len());
            let url = format!("{url}{query}");
            let mut worker = Worker::spawn_under(&cable.at_near(), &url, &name, options, &[]);
            worker.expect("x 5000", "got x");
            worker.expect("r", "released");
            workers.push((worker, answer));
        }
    }
    cable.hosts("");
    // The client trusts an address for 2 s.
    std::thread::sleep(ms(2_500));
    for (worker, answer) in &mut workers {
        worker.expect("try", answer);
    }
}

/// The host name has an address of each family, and the server listens at one of them.
#[test]
fn a_server_is_found_at_either_address_family() {
    let Some(cable) = Cable::try_new() else { return };
    cable.hosts(&format!("::1 {NAME}\n127.0.0.1 {NAME}\n"));
    for address in ["127.0.0.1", "::1"] {
        let server = server_at(&cable, address, None);
        let url = format!("redis://{NAME}:{}", server.port());
        let mut worker = Worker::spawn_under(&cable.at_near(), &url, "jobs", &[], &[]);
        worker.expect("try", "got x");
        assert_eq!(server.members("jobs"), 1, "{address}");
        worker.expect("r", "released");
    }
}

/// The network drops packets to the other family. This costs one second, and not the whole connect
/// timeout.
#[test]
fn a_silent_address_family_costs_one_second() {
    let Some(cable) = Cable::try_new() else { return };
    let mut waits = Vec::new();
    for (lost, address) in cable.swallowing().into_iter().zip(["::1", "127.0.0.1"]) {
        let server = server_at(&cable, address, None);
        cable.hosts(&format!("{lost} {NAME}\n{address} {NAME}\n"));
        let url = format!("redis://{NAME}:{}", server.port());
        let worker = || Worker::spawn_under(&cable.at_near(), &url, "jobs", &[], &[]);
        let (mut holder, mut observer) = (worker(), worker());
        let begun = Instant::now();
        holder.expect("x 4500", "got x");
        waits.push(begun.elapsed());
        observer.expect("holders 4500", "holders 1, waiters 0");
    }
    // The system chooses which family comes first.
    assert!(waits.iter().any(|wait| *wait >= ms(900)), "no packet was dropped: {waits:?}");
}

/// Waiters would take the name of an earlier member for a silent one, and end the connection of a
/// holder.
#[test]
fn no_holder_keeps_the_name_of_an_earlier_member_if_the_server_begins_to_refuse_names() {
    needs!(Users);
    let server = Server::start();
    let held = lone_lock(&server.url(), "jobs");
    held.acquire(wait(5_000)).unwrap();
    let earlier = held.client_name().unwrap();
    server.run::<()>(&["ACL", "SETUSER", "default", "-client", "+client|list"]);
    held.release_wait(LONG).unwrap();
    held.try_acquire().unwrap();
    assert!(wait_until(LONG, || server.clients().iter().all(|line| !line.contains(&earlier))));
    assert!(held.is_held());
    assert_eq!(status(lone_lock(&server.url(), "jobs").try_acquire()), Status::Locked);
}
