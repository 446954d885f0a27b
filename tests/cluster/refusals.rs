//! An acquire that ends without the lock costs no connection, unless its node is silent.

use std::thread;
use std::time::Duration;

use portalock::{Client, Lock, LockOptions, Result, Status};

use crate::support::cluster::Cluster;
use crate::support::locks::{sharing_client, waiting_in};
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, lone_lock, wait};

/// How often the nodes were asked for the slots. Each question has a connection of its own.
fn surveys(nodes: &[Server]) -> u64 {
    nodes.iter().filter_map(|node| node.command_counts().remove("cluster|slots")).sum()
}

/// With these options, a short acquire does not take a node on a busy machine for a silent one.
fn patient() -> LockOptions {
    let mut options = LockOptions::new();
    options.unavailable_timeout(LONG).unwrap();
    options
}

/// How long an acquire waits for a stopped node before it is cancelled. A much shorter silence does
/// not make the client doubt its slot map.
const SILENCE: Duration = Duration::from_millis(500);

/// Begins the only acquire of a client. Calls `meanwhile` when the acquire runs, and cancels it
/// afterwards.
fn cancelled(client: &Client, lock: &Lock, meanwhile: impl FnOnce()) -> Result<()> {
    thread::scope(|scope| {
        let acquire = scope.spawn(|| lock.acquire(wait(LONG)));
        assert!(wait_until(LONG, || waiting_in(client) == 1 || acquire.is_finished()));
        meanwhile();
        while !acquire.is_finished() {
            lock.cancel();
            thread::sleep(Duration::from_millis(5));
        }
        acquire.join().unwrap()
    })
}

/// Returns the ids of the connections that locks use at the master of "jobs".
fn named_connections(cluster: &Cluster) -> Vec<String> {
    let list: String = cluster.nodes[cluster.home_of("jobs")].run(&["CLIENT", "LIST"]);
    let named = list.lines().filter(|line| !line.contains(" name= "));
    named.filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

#[test]
fn refusals_cancels_and_timeouts_keep_the_slot_map_and_the_connection() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let holder = lone_lock(&cluster.url(), "jobs");
    holder.acquire(wait(LONG)).unwrap();
    let observer = client(&cluster.url());
    for client in [client(&cluster.url()), sharing_client(&cluster.url())] {
        let other = client.lock("jobs", patient()).unwrap();
        let is_queued = || observer.members("jobs", LONG).is_ok_and(|all| all.len() == 2);
        let refuse = || assert_eq!(other.try_acquire().unwrap_err().status(), Status::Locked);
        refuse();
        // On a busy machine a scout adds a connection, so a count would not do.
        let mut rounds = Vec::new();
        for _ in 0..10 {
            assert!(wait_until(LONG, || cluster.members(cluster.home_of("jobs"), "jobs") == 1));
            let cancel = cancelled(&client, &other, || {
                assert!(wait_until(LONG, is_queued));
                rounds.push(named_connections(&cluster));
            });
            assert_eq!(cancel.unwrap_err().status(), Status::Cancelled);
            // The observer asks too. A client that has discarded the map asks at its next acquire.
            let before = surveys(&cluster.nodes);
            refuse();
            let timeout = other.acquire(wait(Duration::from_millis(20)));
            assert_eq!(timeout.unwrap_err().status(), Status::Timeout);
            refuse();
            assert_eq!(surveys(&cluster.nodes), before);
        }
        let kept = rounds[0].iter().filter(|id| rounds.iter().all(|round| round.contains(id)));
        assert!(kept.count() >= 2, "the holder and the waiter must keep theirs: {rounds:?}");
    }
}

#[test]
fn the_pause_of_a_new_master_keeps_the_slot_map() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let mut options = patient();
    options.reconnect(true).session_timeout(Duration::from_secs(600)).unwrap();
    let lock = client(&cluster.url()).lock("jobs", options).unwrap();
    let meet_pause = || {
        let error = lock.acquire(wait(Duration::from_millis(200))).unwrap_err();
        error.message().contains("for holders to reconnect")
    };
    assert!(wait_until(LONG, meet_pause));
    let before = surveys(&cluster.nodes);
    for _ in 0..5 {
        assert!(wait_until(LONG, meet_pause));
    }
    assert_eq!(surveys(&cluster.nodes), before);
}

#[test]
fn a_cancel_at_a_silent_node_leads_the_next_acquire_to_the_new_master() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let (name, url) = (cluster.name_at(0, "jobs"), cluster.url_of(&[1, 2]));
    let client = client(&url);
    let lock = lock(&client, &name);
    lock.acquire(wait(LONG)).unwrap();
    lock.release_wait(LONG).unwrap();
    assert!(wait_until(LONG, || cluster.follows_at_once(0, 3)));
    cluster.nodes[0].stop();
    cluster.await_master(3, &[1, 2, 3]);
    let before = surveys(&cluster.nodes[1..]);
    for _ in 0..2 {
        let _ = cancelled(&client, &lock, || thread::sleep(SILENCE));
    }
    assert!(wait_until(LONG, || surveys(&cluster.nodes[1..]) > before));
}

#[test]
fn a_stalled_master_costs_the_locks_of_the_others_no_question_and_no_connection() {
    needs!(ShardedPubsub);
    let cluster = Cluster::with(&[("cluster-node-timeout", "60000")]);
    let (at_healthy, at_stalled) = (cluster.name_at(0, "jobs"), cluster.name_at(2, "jobs"));
    // The only node of the URL is the one that stalls.
    for client in [client(&cluster.url_of(&[2])), sharing_client(&cluster.url_of(&[2]))] {
        let (healthy, stalled) = (lock(&client, &at_healthy), lock(&client, &at_stalled));
        let pair =
            |lock: &Lock| lock.acquire(wait(LONG)).and_then(|()| lock.release_wait(LONG)).unwrap();
        pair(&healthy);
        pair(&stalled);
        cluster.nodes[2].stop();
        let error = cancelled(&client, &stalled, || thread::sleep(SILENCE)).unwrap_err();
        assert_eq!(error.status(), Status::Cancelled);
        let costs = || (surveys(&cluster.nodes[..2]), client.stats().unwrap().connections);
        let before = costs();
        pair(&healthy);
        assert_eq!(costs(), before);
        cluster.nodes[2].cont();
    }
}
