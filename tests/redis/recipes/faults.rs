//! Recipes with users that lack rights, with other programs on the server, and on a bad network.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::thread::sleep;
use std::time::Instant;

use portalock::{Mode, Status, Wait};

use super::held;
use crate::support::cut_off::{Held, Topology, granted};
use crate::support::features::{Feature, has};
use crate::support::proxy::{BOTH_WAYS, Proxy};
use crate::support::recipes::{
    GRACE, allow_recipes, await_leader, candidate, check_all, options, semaphore, set,
};
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, lock, lone_lock, ms, status};

const RULES: &str = include_str!("../../rules/server.acl");

#[test]
fn recipes_keep_exclusion_for_the_documented_user() {
    let server = Server::start();
    let topology = Topology::of(&server).with_user_of(RULES);
    if has(Feature::Users) {
        let error = failure(client(topology.url()).list("*", LONG));
        assert!(error.message().contains("missing rule: +pubsub|channels"), "{error}");
        allow_recipes(&server);
    }
    check_all(topology.url());
    if has(Feature::ChannelRules) {
        let foreign = lone_lock(&server.url(), "payroll");
        foreign.acquire(Wait::For(LONG)).unwrap();
        assert_eq!(client(topology.url()).list("p*", LONG).unwrap(), []);
    }
}

#[test]
fn a_silent_holder_of_a_permit_has_its_grace_and_exclusion_holds() {
    let server = Server::start();
    let network = Topology::of(&server).network();
    let quick = options("far").session_timeout(ms(1_000)).unwrap().clone();
    let far = client(&network.url).semaphore("gpu", 2, quick).unwrap();
    let far = Held::new(far, Mode::Exclusive);
    let [near, next] = [(); 2].map(|()| semaphore(&client(&server.url()), "gpu", 2));
    near.acquire(Wait::For(LONG)).unwrap();
    network.silence(BOTH_WAYS);
    far.stops_before(GRACE, || granted(&next));
    assert_eq!((next.slot(), near.slot()), (Some(0), Some(1)));
}

#[test]
fn a_busy_semaphore_gets_back_the_permit_of_a_silent_holder() {
    let server = Server::start();
    let network = Topology::of(&server).network();
    let quick = options("far").session_timeout(ms(2_000)).unwrap().clone();
    let far = held(client(&network.url).semaphore("gpu", 4, quick));
    let (slot, is_back) = (far.slot(), AtomicBool::new(false));
    network.silence(BOTH_WAYS);
    let work = || {
        let (permit, begun) = (semaphore(&client(&server.url()), "gpu", 4), Instant::now());
        while !is_back.load(Ordering::Relaxed) {
            assert!(begun.elapsed() < LONG * 2, "the silent holder keeps its permit");
            permit.acquire(Wait::For(LONG)).unwrap();
            if permit.slot() == slot {
                assert!(!far.is_held());
                is_back.store(true, Ordering::Relaxed);
            }
            sleep(ms(20));
            permit.release().unwrap();
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(work);
        }
    });
}

#[test]
fn a_user_who_can_only_publish_cannot_evict() {
    needs!(Users);
    let server = Server::start();
    let rule = RULES.lines().find(|line| line.starts_with("ACL SETUSER watcher ")).unwrap();
    server.run_acl(&rule.split(' ').collect::<Vec<_>>());
    let url = server.tcp_url().replace("://", "://watcher:secret@");
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    let error = failure(client(&url).evict("jobs", LONG));
    assert!(
        error.status() == Status::Denied && error.message().contains("+client|kill"),
        "{error}"
    );

    // The request alone opens one witness, which closes again.
    let presence = format!("jobs-{}", holder.holder_id().unwrap());
    let ask = || server.run::<u64>(&["PUBLISH", &presence, r#"{"message":"evict"}"#]);
    let witnesses =
        || server.client_names().iter().filter(|name| name.ends_with("~witness")).count();
    assert_eq!((0..20).map(|_| ask()).sum::<u64>(), 20);
    assert!(wait_until(LONG, || witnesses() == 1) && wait_until(LONG, || witnesses() == 0));
    holder.verify(LONG).unwrap();
    // Nor does it keep an operator away.
    ask();
    assert_eq!(client(&server.url()).evict("jobs", LONG).unwrap().holders.len(), 1);
    assert_eq!(status(holder.check()), Status::Lost);
}

#[test]
fn the_list_publishes_nothing_on_other_channels() {
    let server = Server::start();
    let (mut connection, own) = (server.connection(), client(&server.url()));
    let mut other = connection.as_pubsub();
    let channels = ["news", "news-lock-events", "news-0123456789abcdef0123456789abcdef"];
    other.subscribe(&channels).unwrap();
    let held = lock(&own, "jobs");
    held.acquire(Wait::For(LONG)).unwrap();
    assert!(own.list("*", LONG).unwrap().iter().map(|lock| &lock.name).eq(["jobs"]));
    server.run::<()>(&["PUBLISH", "news", "first"]);
    assert_eq!(other.get_message().unwrap().get_payload::<String>().unwrap(), "first");
}

#[test]
fn a_hundred_watchers_ask_the_leader_as_often_as_one() {
    let mut server = Server::start();
    let own = client(&server.url());
    let (_election, terms) = candidate(&own, "leader", "only");
    terms.recv_timeout(LONG).unwrap();
    let watches: Vec<_> = (0..100).map(|_| own.watch_leader("leader").unwrap()).collect();
    for watch in &watches {
        await_leader(watch, "only");
    }
    // The rate is that of watches at rest, so leave out their first two rounds.
    sleep(ms(500));
    let (before, begun) = (server.command_counts()["publish"], Instant::now());
    sleep(ms(1_000));
    // A ping, a pong and a report four times a second, and the health checks.
    let rate = (server.command_counts()["publish"] - before) as f64 / begun.elapsed().as_secs_f64();
    assert!(rate < 40.0, "{rate} messages a second");

    server.kill();
    let watch = &watches[0];
    assert_ne!(status(watch.next(Some(LONG))), Status::Timeout);
    server.restart();
    let leads = || watch.next(Some(LONG)).is_ok_and(|leader| leader.is_some());
    assert!(wait_until(LONG, leads), "the candidate or the watch has not come back");
}

#[test]
fn sets_and_semaphores_need_no_rule_for_shared_connections() {
    needs!(ChannelRules);
    let server = Server::start();
    let topology = Topology::of(&server).with_user_of(RULES);
    let own = client(topology.url());
    let quick = || options("quick").session_timeout(ms(1_000)).unwrap().clone();
    let names = (0..8).map(|number| (format!("jobs{number}"), Mode::Exclusive));
    let both = [held(own.lock_set(names, quick())), held(own.semaphore("jobs", 2, quick()))];
    assert!(wait_until(LONG, || own.stats().unwrap().health_checks > 4));
    for whole in &both {
        whole.release_wait(LONG).unwrap();
    }
}

#[test]
fn a_set_keeps_no_later_lock_while_it_waits_for_a_paused_holder() {
    let server = Server::with(&[]);
    let (proxy, own) = (Proxy::before(server.port()), client(&server.url()));
    let patient = options("paused").session_timeout(LONG).unwrap().clone();
    let holder = held(client(&proxy.url()).lock("b", patient));
    proxy.hold();
    let waiter = set(&own, &["a", "b", "c", "d", "e"]);
    waiter.start_acquire(None, Wait::Forever, Some(Box::new(|_| {}))).unwrap();
    assert!(wait_until(LONG, || server.members("b") == 2));
    let later = held(own.lock("e", options("other")));
    assert_eq!(status(lock(&own, "a").try_acquire()), Status::Locked);
    proxy.resume();
    for lock in &[holder, later] {
        lock.release().unwrap();
    }
    assert!(wait_until(LONG, || waiter.is_held()));
}

fn allow_connections(admin: &mut redis::Connection, count: usize) {
    redis::cmd("CONFIG").arg(("SET", "maxclients", count)).exec(admin).unwrap();
}

fn rejected_connections(admin: &mut redis::Connection) -> u64 {
    let stats: redis::InfoDict = redis::cmd("INFO").arg("stats").query(admin).unwrap();
    stats.get("rejected_connections").unwrap()
}

#[test]
fn a_set_that_gets_no_further_connection_lets_go_of_its_locks() {
    let server = Server::with(&[]);
    let (own, mut admin) = (client(&server.url()), server.connection());
    let rival = held(own.lock("a", options("rival")));
    let waiter = set(&client(&server.url()), &["a", "b"]);
    // The test has one connection. The rival and the set can each have one member.
    allow_connections(&mut admin, 1 + 2 * server.connections_per_member());
    let (sender, outcomes) = channel();
    let done = move |outcome: &portalock::Result<()>| drop(sender.send(outcome.clone()));
    waiter.start_acquire(None, Wait::Forever, Some(Box::new(done))).unwrap();
    for _ in 0..5 {
        rival.release().unwrap();
        let before = rejected_connections(&mut admin);
        let has_tried = || rejected_connections(&mut admin) > before;
        assert!(wait_until(LONG, has_tried), "the set asks for no further connection");
        rival.acquire(Wait::For(LONG)).unwrap();
    }
    allow_connections(&mut admin, 100);
    rival.release().unwrap();
    outcomes.recv_timeout(LONG).unwrap().unwrap();
}

#[test]
fn a_paused_holder_of_a_permit_delays_no_other_permit() {
    let server = Server::with(&[]);
    let proxy = Proxy::before(server.port());
    let patient = options("paused").session_timeout(LONG).unwrap().clone();
    let _paused = held(client(&proxy.url()).semaphore("gpu", 2, patient));
    proxy.hold();
    let permit = semaphore(&client(&server.url()), "gpu", 2);
    permit.try_acquire().unwrap();
    assert_eq!(permit.slot(), Some(1));
}

#[test]
fn a_composite_can_be_acquired_as_soon_as_it_says_that_it_is_not_held() {
    let server = Server::start();
    let client = client(&server.url());
    let options = portalock::LockOptions::new;
    // The keep-alive thread tells the composite only after all parts, so many leave time to act.
    let names = (0..64).map(|number| (format!("name-{number}"), Mode::Exclusive));
    let mut all = options();
    all.take(64).unwrap();
    for lock in [client.semaphore("gpu", 64, all), client.lock_set(names, options())] {
        let lock = held(lock);
        let mut operator = server.connection();
        for _ in 0..20 {
            // Do not wait for the reply, or the keep-alive thread would have told the composite.
            operator.send_packed_command(b"CLIENT KILL TYPE pubsub\r\n").unwrap();
            let until = Instant::now() + LONG;
            while lock.is_held() && Instant::now() < until {
                std::thread::sleep(std::time::Duration::from_micros(20));
            }
            lock.acquire(Wait::For(LONG)).unwrap();
        }
        lock.release().unwrap();
    }
}

#[test]
fn a_plain_lock_that_outlasts_its_client_keeps_no_connection_of_a_semaphore() {
    let server = Server::start();
    let client = client(&server.tcp_url());
    let plain = held(Ok(lock(&client, "plain")));
    drop(held(Ok(semaphore(&client, "gpu", 1))));
    drop(client);
    let open = || server.clients().iter().filter(|line| line.contains(" addr=127.")).count();
    assert!(wait_until(LONG, || open() == server.connections_per_member()) && plain.is_held());
}
