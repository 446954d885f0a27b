//! The basic promises of a lock, in a cluster without changes.

use std::thread;
use std::time::Duration;

use portalock::{LossReason, Mode, Status};

use crate::support::cluster::{Cluster, slot_of};
use crate::support::locks::{census, come_in_order, lone_locks};
use crate::support::nowhere::closed_port;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, fenced_lock, lock, lone_lock, wait, watch};

/// Names with every combination of braces. They decide the slot.
const NAMES: [&str; 12] =
    ["jobs", "a{b}c", "a}b", "{}x", "{", "}", "{}", "a{b", "}{", "{a}{b}", "a b{ü", "x{}{y}"];

#[test]
fn names_with_any_braces_work() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let (one, other) = (client(&cluster.url()), client(&cluster.url_of(&[0])));
    for name in NAMES {
        let (holder, next) = (lock(&one, name), lock(&other, name));
        holder.acquire(wait(LONG)).unwrap_or_else(|error| panic!("{name}: {error}"));
        let home = cluster.home_of(name);
        assert_eq!(cluster.members(home, name), 1, "{name}");
        let channels: Vec<String> = cluster.nodes[home].run(&["PUBSUB", "SHARDCHANNELS"]);
        let slot = slot_of(&cluster.nodes[0], name);
        // The lock channel, the event channel and the response channel.
        let own = |channel: &&String| {
            channel.contains(name) && slot_of(&cluster.nodes[0], channel) == slot
        };
        assert!(channels.iter().filter(own).count() >= 3, "{name}: {channels:?}");
        assert_eq!(next.try_acquire().unwrap_err().status(), Status::Locked, "{name}");
        assert_eq!(other.holders(name, LONG).unwrap().len(), 1, "{name}");
        holder.release_wait(LONG).unwrap();
        next.try_acquire().unwrap_or_else(|error| panic!("{name}: {error}"));
        next.verify(LONG).unwrap();
        next.release_wait(LONG).unwrap();
        assert!(other.holders(name, LONG).unwrap().is_empty());
    }
    let error = one.lock("a~lock-events", Default::default()).unwrap_err();
    assert_eq!(error.status(), Status::Invalid);
}

#[test]
fn any_seed_node_leads_to_any_slot() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let [first, second] = [1, 4].map(|at| cluster.nodes[at].port());
    let go_redis_form = format!("redis://127.0.0.1:{first}?addr=127.0.0.1:{second}");
    let urls = (0..6).map(|seed| cluster.url_of(&[seed])).chain([go_redis_form]);
    for (seed, url) in urls.enumerate() {
        let client = client(&url);
        client.ping(LONG).unwrap();
        for home in 0..3 {
            let name = cluster.name_at(home, &format!("seed{seed}-"));
            let lock = lock(&client, &name);
            lock.try_acquire().unwrap();
            assert_eq!(cluster.members(home, &name), 1);
            lock.release_wait(LONG).unwrap();
        }
    }
}

#[test]
fn waiters_get_the_lock_in_order() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = "order{x";
    let home = cluster.home_of(name);
    let holder = fenced_lock(&client(&cluster.url()), name);
    holder.acquire(wait(LONG)).unwrap();
    let mut highest = holder.fencing_token().unwrap();
    let mut waiters = Vec::new();
    for at in 0..3 {
        let mut waiter = Worker::spawn_with(&cluster.url(), name, &["fencing=1"]);
        waiter.tell("x 40000");
        assert!(wait_until(LONG, || cluster.members(home, name) == at + 2));
        waiters.push(waiter);
    }
    holder.release().unwrap();
    for waiter in &mut waiters {
        waiter.await_line("got x", LONG);
        let token = waiter.token();
        assert!(token > highest, "{token} after {highest}");
        highest = token;
        waiter.expect("r", "released");
    }
    let key = format!("{{{name}}}~fence");
    assert_eq!(cluster.nodes[home].run::<u64>(&["GET", &key]), highest);
}

#[test]
fn waiters_in_a_long_line_get_the_lock_in_order() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    come_in_order(&cluster.url(), &lone_locks(&cluster.url(), "long{line", 34));
}

#[test]
fn readers_share_and_a_writer_does_not() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let url = cluster.url();
    let readers = [lone_lock(&url, "}read"), lone_lock(&url, "}read")];
    for reader in &readers {
        reader.acquire_mode(Mode::Shared, wait(LONG)).unwrap();
    }
    let writer = lone_lock(&url, "}read");
    assert_eq!(writer.try_acquire().unwrap_err().status(), Status::Locked);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| writer.acquire(wait(LONG)));
        assert!(wait_until(LONG, || census(&url, "}read") == (2, 1)), "the writer does not wait");
        for reader in &readers {
            reader.release().unwrap();
        }
        waiting.join().unwrap().unwrap();
    });
    assert_eq!(readers[0].try_acquire_shared().unwrap_err().status(), Status::Locked);
}

#[test]
fn a_stopped_holder_is_reaped() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let mut holder = Worker::spawn(&cluster.url(), "still}");
    holder.expect("x", "got x");
    holder.stop();
    let next = lone_lock(&cluster.url(), "still}");
    next.acquire(wait(LONG)).unwrap();
    holder.cont();
    holder.await_line("lost", LONG);
    assert!(next.is_held());
}

#[test]
fn plain_and_sharded_channels_are_separate_locks() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let home = cluster.home_of("both");
    let plain = lone_lock(&crate::plain_url::pinned(&cluster.nodes[home]), "both");
    plain.acquire(wait(LONG)).unwrap();
    let sharded = lone_lock(&cluster.url(), "both");
    sharded.acquire(wait(LONG)).unwrap();
    assert!(plain.is_held() && sharded.is_held(), "the two locks exclude each other");
}

/// A ping may name a response channel in a slot of another node. That must not cost the holder its
/// lock.
#[test]
fn a_ping_with_a_response_channel_at_another_node_is_ignored() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let home = cluster.home_of("asked");
    let elsewhere = cluster.name_at((home + 1) % 3, "elsewhere");
    let holder = lone_lock(&cluster.url(), "asked");
    holder.acquire(wait(LONG)).unwrap();
    let ping = format!("{{\"message\":\"ping\",\"response_channel\":\"{elsewhere}\"}}");
    assert_eq!(cluster.nodes[home].run::<u64>(&["SPUBLISH", "asked", &ping]), 1);
    holder.verify(LONG).unwrap();
    holder.release().unwrap();
}

#[test]
fn a_server_without_a_cluster_is_refused() {
    needs!(ShardedPubsub);
    let server = Server::start();
    let url = format!("redis-cluster://127.0.0.1:{}", server.port());
    let error = lone_lock(&url, "jobs").acquire(wait(LONG)).unwrap_err();
    assert_eq!(error.status(), Status::Unsupported, "{error}");
    assert!(error.message().contains("not a cluster node"), "{error}");
    let error = client(&url).examine(None, LONG).unwrap_err();
    assert_eq!(error.status(), Status::Unsupported, "{error}");
    let away = lone_lock(&format!("redis-cluster://127.0.0.1:{}", closed_port()), "jobs");
    let error = away.acquire(wait(Duration::from_millis(300))).unwrap_err();
    assert_eq!(error.status(), Status::Unreachable, "{error}");
}

/// The rule for plain locks is enough. If a part is missing, the error names it.
#[test]
fn the_documented_rule_is_enough_and_missing_parts_are_named() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let file = include_str!("../rules/cluster.acl");
    let line = file.lines().find(|line| line.starts_with("ACL SETUSER portalock")).unwrap();
    let set = |user: &str, without: &str| {
        let rule = line.replace("portalock", user);
        let words: Vec<_> = rule.split(' ').filter(|word| *word != without).collect();
        for node in &cluster.nodes {
            node.run::<()>(&words);
        }
        cluster.url().replace("//", &format!("//{user}:secret@"))
    };
    let url = set("whole", "");
    for name in ["jobs", "jobs{1}", "jobs{"] {
        let holder = fenced_lock(&client(&url), name);
        holder.acquire(wait(LONG)).unwrap_or_else(|error| panic!("{name}: {error}"));
        holder.verify(LONG).unwrap();
        let next = fenced_lock(&client(&url), name);
        assert_eq!(next.try_acquire().unwrap_err().status(), Status::Locked);
        client(&url).reap_silent(name, LONG).unwrap();
        holder.release_wait(LONG).unwrap();
        next.acquire(wait(LONG)).unwrap();
    }
    let rules = ["+ssubscribe", "+spublish", "+pubsub|shardnumsub", "+persist", "+incr"];
    for (at, rule) in rules.into_iter().enumerate() {
        let url = set(&format!("part{at}"), rule);
        let lock = fenced_lock(&client(&url), "jobs-part");
        // An acquire does not publish if there is no other member.
        let refused = lock.acquire(wait(Duration::from_millis(500))).err();
        let error = refused.or_else(|| client(&url).holders("jobs-part", LONG).err()).unwrap();
        assert_eq!(error.status(), Status::Denied, "{rule}: {error}");
        assert!(error.message().contains(&format!("missing rule: {rule}")), "{rule}: {error}");
    }
    let error = client(&set("blind", "+cluster|slots")).ping(LONG).unwrap_err();
    assert_eq!(error.status(), Status::Denied, "{error}");
    assert!(error.message().contains("+cluster|slots"), "{error}");
}

#[test]
fn the_rule_of_the_first_release_and_that_of_the_page_work() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let url = cluster.url().replace("//", "//portalock:secret@");
    for text in
        [include_str!("../rules/cluster-0.1.0.acl"), include_str!("../../docs/operations.md")]
    {
        let rule = text.lines().find(|line| line.contains("+ssubscribe")).unwrap();
        for node in &cluster.nodes {
            node.run::<()>(&rule.split(' ').collect::<Vec<_>>());
        }
        let [holder, next] = [(); 2].map(|()| lone_lock(&url, "jobs"));
        holder.acquire(wait(LONG)).unwrap();
        holder.verify(LONG).unwrap();
        assert_eq!(next.try_acquire().unwrap_err().status(), Status::Locked);
        holder.release_wait(LONG).unwrap();
        next.acquire(wait(LONG)).unwrap();
        next.release_wait(LONG).unwrap();
    }
    crate::support::recipes::check_all(&url);
}

/// If the nodes speak only RESP2, each lock has two connections to its node.
#[test]
fn locks_work_on_nodes_without_resp3() {
    needs!(ShardedPubsub);
    let cluster = Cluster::with(&[("rename-command", "HELLO hidden")]);
    let name = cluster.name_at(1, "old}");
    let holder = fenced_lock(&client(&cluster.url_of(&[0, 2])), &name);
    let losses = watch(&holder);
    holder.try_acquire().unwrap();
    holder.verify(LONG).unwrap();
    let mut waiter = Worker::spawn(&cluster.url(), &name);
    waiter.tell("x 40000");
    assert!(wait_until(LONG, || cluster.members(1, &name) == 2));
    assert_eq!(client(&cluster.url()).holders(&name, LONG).unwrap().len(), 2);
    cluster.move_slot(&name, 1, 0);
    let (_, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
    assert!(matches!(loss.reason, LossReason::Unsubscribed | LossReason::Demoted), "{loss:?}");
    waiter.await_line("got x", LONG);
    waiter.expect("r", "released");
    holder.release().unwrap_err();
    holder.acquire(wait(LONG)).unwrap();
    assert_eq!(cluster.members(0, &name), 1);
}

#[test]
fn crowds_go_on_after_a_flush_and_without_evalsha() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(0, "crowd");
    crate::support::scripts::crowds_outlast_refused_hashes(
        &cluster.url(),
        &cluster.nodes[0],
        &name,
    );
}
