//! Recipes with users that lack rights, with other programs on the server, and on a bad network.

use std::thread::sleep;
use std::time::Instant;

use portalock::{Status, Wait};

use crate::support::cut_off::{Held, Topology, granted};
use crate::support::network::BOTH_WAYS;
use crate::support::recipes::{
    GRACE, allow_recipes, await_leader, candidate, check_all, options, semaphore,
};
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, lock, lone_lock, ms, status};

const PAGE: &str = include_str!("../../../docs/operations.md");

#[test]
fn recipes_keep_exclusion_for_the_documented_user() {
    let server = Server::start();
    let topology = Topology::of(&server).with_user_of(PAGE);
    let error = failure(client(topology.url()).list("*", LONG));
    assert!(error.message().contains("missing rule: +pubsub|channels"), "{error}");
    allow_recipes(&server);
    check_all(topology.url());
    let foreign = lone_lock(&server.url(), "payroll");
    foreign.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(client(topology.url()).list("p*", LONG).unwrap(), []);
}

#[test]
fn a_silent_holder_of_a_permit_has_its_grace_and_exclusion_holds() {
    let server = Server::start();
    let network = Topology::of(&server).network();
    let quick = options("far").session_timeout(ms(1_000)).unwrap().clone();
    let far = client(&network.url).semaphore("gpu", 2, quick).unwrap();
    let far = Held::new(far, portalock::Mode::Exclusive);
    let [near, next] = [(); 2].map(|()| semaphore(&client(&server.url()), "gpu", 2));
    near.acquire(Wait::For(LONG)).unwrap();
    network.silence(BOTH_WAYS);
    far.stops_before(GRACE, || granted(&next));
    assert_eq!((next.slot(), near.slot()), (Some(0), Some(1)));
}

#[test]
fn a_user_who_can_only_publish_cannot_evict() {
    let server = Server::start();
    let rule = PAGE.lines().find(|line| line.starts_with("ACL SETUSER watcher ")).unwrap();
    server.run::<()>(&rule.split(' ').collect::<Vec<_>>());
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
    watches.iter().for_each(|watch| await_leader(watch, "only"));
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
