//! A node proves its age whichever slots it has, and its scripts keep to the rules of managed
//! services.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use portalock::{LockOptions, Mode, Wait, WaitReason};

use crate::support::cluster::{Cluster, SLOTS, is_up, slot_of};
use crate::support::reconnect::{options, settle, uptime};
use crate::support::{Server, free_port, wait_until};
use crate::{LONG, client};

/// With the nodes of these tests, the reservation time is 4.4 s.
const BELOW_THE_PAUSE: Wait = Wait::For(Duration::from_secs(3));

fn is_free_at_once(url: &str, name: &str) {
    let lock = client(url).lock(name, options()).unwrap();
    lock.acquire(BELOW_THE_PAUSE).unwrap_or_else(|error| panic!("{name}: {error}"));
    lock.release_wait(LONG).unwrap();
}

#[test]
fn a_change_of_slots_does_not_start_the_pause_again() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let url = cluster.url();
    let [used, unused, visitor] =
        [(0, "used"), (0, "unused"), (1, "visitor")].map(|(at, stem)| cluster.name_at(at, stem));
    cluster.nodes[3].run::<()>(&["CLUSTER", "FAILOVER"]);
    cluster.await_master(3, &[0, 1, 2, 3, 4, 5]);
    assert!(cluster.nodes[3].run::<String>(&["CLUSTER", "INFO"]).contains("auth-req_sent"));
    let first = client(&url).lock(&used, options()).unwrap();
    let error = first.acquire(BELOW_THE_PAUSE).unwrap_err();
    assert!(error.message().contains("become master"), "{error}");
    first.acquire(Wait::For(LONG)).unwrap();
    first.release_wait(LONG).unwrap();

    // A node that was never promoted needs no first claim.
    assert!(wait_until(LONG, || uptime(&cluster.nodes[1]) > Duration::from_secs(5)));
    is_free_at_once(&url, &visitor);

    // A tool leaves the last slot open. Then the node gets a higher one, with a lock.
    let last = portalock::protocol::Names::master_key(Some(SLOTS[1] - 1));
    cluster.begin_move(&last, 3, 2);
    is_free_at_once(&url, &used);
    cluster.move_slot(&visitor, 1, 3);
    // After a redirect, a script removes the entry of that attempt in the background. It would
    // spoil the count below.
    cluster.await_owner(slot_of(&cluster.nodes[3], &visitor), 3);
    for name in [&used, &unused, &visitor] {
        is_free_at_once(&url, name);
    }

    // Also on a new connection, one claim is enough. The other script draws the token.
    cluster.nodes[3].run::<()>(&["CONFIG", "RESETSTAT"]);
    is_free_at_once(&url, &unused);
    let counts = cluster.nodes[3].command_counts();
    assert_eq!((counts["eval"], counts.get("evalsha")), (2, None), "{counts:?}");
}

#[test]
fn scripts_declare_their_keys_in_one_slot_and_do_not_call_info() {
    needs!(ShardedPubsub);
    let node = lone_node();
    let mut monitor = TcpStream::connect(("127.0.0.1", node.port())).unwrap();
    monitor.set_read_timeout(Some(LONG)).unwrap();
    monitor.write_all(b"MONITOR\r\n").unwrap();
    let mut lines = BufReader::new(monitor).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "+OK");

    let own = client(&format!("redis-cluster://127.0.0.1:{}", node.port()));
    let mut timed: LockOptions = options();
    timed.session_timeout(Duration::from_secs(1)).unwrap().fencing_clock(true);
    let locks = [(); 2].map(|()| own.lock("job", timed.clone()).unwrap());
    for lock in &locks {
        lock.acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();
    }
    for lock in &locks {
        lock.release_wait(LONG).unwrap();
    }
    locks[0].acquire(Wait::For(LONG)).unwrap();
    assert!(node.kill_client(&locks[0].client_name().unwrap()));
    assert!(wait_until(LONG, || own.stats().unwrap().returns == 1));
    locks[0].release_wait(LONG).unwrap();
    node.run::<String>(&["ECHO", "the end"]);

    let (mut declared, mut touched) = (Vec::new(), 0);
    for line in lines.take_while(|line| !line.contains("the end")) {
        let (source, words) = line.split_once("] \"").unwrap();
        let words: Vec<_> =
            words.strip_suffix('"').unwrap().split("\" \"").map(str::to_owned).collect();
        let command = words[0].to_lowercase();
        if command.starts_with("eval") {
            declared = words[3..][..words[2].parse().unwrap()].to_vec();
            assert!(
                declared.iter().all(|key| slot_of(&node, key) == slot_of(&node, &declared[0])),
                "{declared:?}"
            );
        } else if source.ends_with(" lua") && !["time", "pubsub", "spublish"].contains(&&*command) {
            assert!(
                command != "info" && declared.contains(&words[1]),
                "{words:?} is not in {declared:?}"
            );
            touched += 1;
        }
    }
    assert!(touched > 50, "{touched}");

    // With a URL for one node the keys are in different slots, which a script of this server may
    // use undeclared.
    settle(&node);
    is_free_at_once(&node.tcp_url(), "plain");
}

#[test]
fn a_reservation_time_that_is_too_small_does_not_shorten_the_pause() {
    needs!(ShardedPubsub);
    let node = lone_node();
    settle(&node);
    let since: String = node.run(&["GET", "portalock-master"]);
    node.run::<()>(&["SET", &portalock::protocol::Names::master_key(Some(16_383)), &since]);
    node.run::<()>(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    let url = format!("redis-cluster://127.0.0.1:{}", node.port());
    let pause_with = |parameter: &str| {
        let patient = options().session_timeout(Duration::from_secs(120)).unwrap().clone();
        let holder = client(&url).lock("job", patient).unwrap();
        holder.acquire(Wait::For(LONG)).unwrap();
        let next = client(&format!("{url}{parameter}")).lock("job", options()).unwrap();
        assert!(next.try_acquire().is_err());
        holder.release_wait(LONG).unwrap();
        node.run::<()>(&["SLOWLOG", "RESET"]);
        next.acquire(Wait::For(LONG)).unwrap();
        next.release_wait(LONG).unwrap();
        let log: Vec<Vec<redis::Value>> = node.run(&["SLOWLOG", "GET", "128"]);
        let mut commands = log
            .into_iter()
            .map(|it| redis::from_redis_value::<Vec<String>>(it[3].clone()).unwrap());
        // In a claim the mode comes before the life and the pause.
        let claim = commands.find(|words| words.get(11).is_some_and(|mode| mode == "exclusive"));
        claim.unwrap()[13].parse::<u64>().unwrap()
    };
    let without = pause_with("");
    assert!(without > 120_000, "{without}");
    assert_eq!(pause_with("?reservation_time=70"), without);
    assert_eq!(pause_with("?reservation_time=200"), 200_000);
}

#[test]
fn a_master_that_has_loaded_a_file_counts_from_its_start_unless_its_statistics_were_reset() {
    needs!(ShardedPubsub);
    let mut node = lone_node();
    let url = format!("redis-cluster://127.0.0.1:{}", node.port());
    // A master keeps its replication id in the file if it has had a replica.
    let mut replica = TcpStream::connect(("127.0.0.1", node.port())).unwrap();
    replica.write_all(b"PSYNC ? -1\r\n").unwrap();
    let info = |node: &Server| node.run::<String>(&["INFO", "replication"]);
    assert!(wait_until(LONG, || info(&node).contains("repl_backlog_active:1")));
    drop(replica);
    assert!(wait_until(LONG, || redis::cmd("SAVE").exec(&mut node.connection()).is_ok()));
    node.restart();
    assert!(!info(&node).contains("second_repl_offset:-1"));
    assert!(wait_until(LONG, || is_up(&node) && uptime(&node) > Duration::from_secs(3)));
    let mut brief = options();
    brief.session_timeout(Duration::from_secs(1)).unwrap();
    static PAUSED: AtomicBool = AtomicBool::new(false);
    let has_paused = || {
        let lock = client(&url).lock("job", brief.clone()).unwrap();
        lock.on_wait(|reason| _ = PAUSED.fetch_or(matches!(reason, WaitReason::Pause(_)), SeqCst));
        lock.acquire(Wait::For(LONG)).unwrap();
        PAUSED.load(SeqCst)
    };
    let doctor_expects_a_pause = || {
        let findings = client(&url).examine_reconnect_with(Some("job"), &brief, LONG).unwrap();
        let pause = findings.iter().find(|finding| finding.subject == "pause").unwrap();
        !pause.found.contains("with reconnect does not wait")
    };
    assert!(!doctor_expects_a_pause());
    assert!(!has_paused());
    node.run::<()>(&["FLUSHALL"]);
    node.run::<()>(&["CONFIG", "RESETSTAT"]);
    assert!(doctor_expects_a_pause());
    assert!(has_paused());
}

#[test]
fn a_default_session_follows_a_lower_node_timeout() {
    needs!(ShardedPubsub);
    let node = lone_node();
    settle(&node);
    let since: String = node.run(&["GET", "portalock-master"]);
    node.run::<()>(&["SET", &portalock::protocol::Names::master_key(Some(16_383)), &since]);
    node.run::<()>(&["CONFIG", "SET", "cluster-node-timeout", "600000"]);
    let own = client(&format!("redis-cluster://127.0.0.1:{}", node.port()));
    let holder = own.lock("job", LockOptions::new().reconnect(true).clone()).unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    assert!(holder.certain_for() > Some(Duration::from_secs(600)));
    node.run::<()>(&["CONFIG", "SET", "cluster-node-timeout", "2000"]);
    assert!(wait_until(LONG, || holder.certain_for() <= Some(Duration::from_secs(8))));
    holder.verify(LONG).unwrap();
}

/// A cluster of one node.
fn lone_node() -> Server {
    let bus = free_port().to_string();
    let node = Server::with(&[
        ("cluster-enabled", "yes"),
        ("cluster-port", &bus),
        ("cluster-node-timeout", "100"),
        ("cluster-announce-ip", "127.0.0.1"),
    ]);
    node.run::<()>(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    assert!(wait_until(LONG, || is_up(&node)));
    node
}
