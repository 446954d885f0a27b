//! Holds with the option `reconnect` when their slot gets another master. All clients have exactly
//! the documented ACL rules.

use std::thread;
use std::time::{Duration, Instant};

use portalock::LockOptions;

use crate::support::cluster::Cluster;
use crate::support::netns::Cable;
use crate::support::reconnect::holds::{Hold, PATIENT, outlive_the_change, patient};
use crate::support::reconnect::split::Split;
use crate::support::reconnect::{lag, options, settle_cluster, tries};
use crate::support::wait_until;
use crate::{LONG, client, wait};

/// Creates the user of the documentation on each node. Returns its URL.
fn documented_user(cluster: &Cluster) -> String {
    let files = [include_str!("../rules/cluster.acl"), include_str!("../rules/reconnect.acl")];
    let rules = files.iter().flat_map(|file| file.lines());
    let rules = rules.filter(|line| line.starts_with("ACL SETUSER portalock "));
    for rule in rules.chain(["ACL SETUSER portalock +config|get"]) {
        let words: Vec<_> = rule.split(' ').collect();
        for node in &cluster.nodes {
            node.run::<()>(&words);
        }
    }
    cluster.url().replace("://", "://portalock:secret@")
}

fn settled() -> (Cluster, String) {
    let cluster = Cluster::start();
    settle_cluster(&cluster);
    let url = documented_user(&cluster);
    (cluster, url)
}

/// Returns the beginning of names that share one slot at this master.
fn stem_at(cluster: &Cluster, home: usize, word: &str) -> String {
    format!("jobs{{{}}}", cluster.name_at(home, word))
}

#[test]
fn exclusion_and_holds_outlive_a_manual_failover_and_a_killed_master_whose_replica_lags() {
    needs!(ShardedPubsub);
    let (mut cluster, url) = settled();
    let (replaced, killed) = (stem_at(&cluster, 1, "a"), stem_at(&cluster, 0, "b"));
    let first = Hold::all(&url, &replaced, &patient());
    cluster.nodes[4].run::<()>(&["CLUSTER", "FAILOVER"]);
    cluster.await_master(4, &[0, 1, 2, 3, 4, 5]);
    for hold in &first {
        hold.has_returned(1);
    }
    let second = lag::holds(&url, &killed, &cluster.nodes[0], &cluster.nodes[3]);
    cluster.nodes[0].kill();
    cluster.await_master(3, &[1, 2, 3, 4, 5]);
    outlive_the_change(&url, &replaced, &first);
    outlive_the_change(&url, &killed, &second);
}

#[test]
fn exclusion_holds_when_the_master_is_cut_off_with_holders_and_waiters() {
    needs!(ShardedPubsub);
    let Some(cable) = Cable::try_new() else { return };
    let cluster = Cluster::apart(&cable);
    let (url, stem) = (documented_user(&cluster), &stem_at(&cluster, 0, "a"));
    settle_cluster(&cluster);
    let (master, replica) = (&cluster.nodes[0], &cluster.nodes[3]);
    let members = &|name: &str| cluster.members(0, name);
    Split { cable: &cable, url, stem, master, replica, members }.check();
}

#[test]
fn exclusion_and_holds_outlive_the_move_of_a_slot() {
    needs!(ShardedPubsub);
    let (cluster, url) = settled();
    let stem = stem_at(&cluster, 0, "a");
    let [kept, reset, released] = ["kept", "reset", "released"]
        .map(|word| Hold::all(&url, &format!("{stem}-{word}"), &patient()));

    cluster.begin_move(&stem, 0, 1);
    // The old master has the members, and the new one the reservations.
    for hold in &reset {
        assert!(cluster.nodes[0].kill_client(&hold.lock.client_name().unwrap()));
    }
    // Their reservations would not expire before this time.
    let expiry = Instant::now() + PATIENT;
    for hold in &released {
        hold.release();
    }
    // The move lasts for the time between two renewals, so that each holder meets it with one.
    thread::sleep(PATIENT / 4);
    for hold in kept.iter().chain(&reset) {
        hold.is_kept();
    }
    cluster.end_move(&stem, 0, 1);

    let holds: Vec<_> = kept.into_iter().chain(reset).collect();
    for hold in &holds {
        hold.has_returned(1);
    }
    for hold in &released {
        assert!(hold.is_followed() < expiry, "a released reservation stays");
    }
    outlive_the_change(&url, &stem, &holds);
}

#[test]
fn exclusion_holds_when_a_move_outlasts_the_session_timeout() {
    needs!(ShardedPubsub);
    let (cluster, url) = settled();
    let stem = stem_at(&cluster, 0, "a");
    let holds = Hold::all(&url, &stem, &options());
    cluster.begin_move(&stem, 0, 1);
    let expired = || cluster.nodes[1].run::<Vec<String>>(&["KEYS", "*lock-hold*"]).is_empty();
    assert!(!expired() && wait_until(LONG, expired));
    cluster.end_move(&stem, 0, 1);
    for hold in &holds {
        hold.is_told_first();
    }
}

#[test]
fn a_fencing_counter_expires_and_the_next_token_is_higher() {
    needs!(ShardedPubsub);
    let (cluster, url) = settled();
    for reconnect in [false, true] {
        let name = cluster.name_at(2, "jobs");
        let mut options = LockOptions::new();
        options
            .reconnect(reconnect)
            .fencing_clock(true)
            .fencing_expiry(Duration::from_secs(1))
            .unwrap();
        options.session_timeout(Duration::from_secs(2)).unwrap();
        let lock = client(&url).lock(&name, options).unwrap();
        let counters = || cluster.nodes[2].run::<Vec<String>>(&["KEYS", "{jobs*fence"]).len();
        lock.acquire(wait(LONG)).unwrap();
        let first = lock.fencing_token().unwrap();
        assert_eq!(counters(), 1);
        // A check of the master must not make the counter permanent.
        lock.verify(LONG).unwrap();
        lock.release_wait(LONG).unwrap();
        assert!(wait_until(LONG, || counters() == 0), "the counter stays");
        lock.acquire(wait(LONG)).unwrap();
        assert!(lock.fencing_token().unwrap() > first);
        lock.release_wait(LONG).unwrap();
    }
}

#[test]
fn no_single_attempt_is_refused_in_a_pause() {
    needs!(ShardedPubsub);
    tries::are_not_refused(&Cluster::start().url());
}
