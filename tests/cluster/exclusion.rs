//! Mutual exclusion while the master of a slot changes again and again.

use std::time::Duration;

use portalock::Status;

use crate::support::cluster::Cluster;
use crate::support::locks::await_cover;
use crate::support::overlap::Trial;
use crate::support::recipes::{GRACE, set};
use crate::{LONG, client, lone_lock, wait};

#[test]
fn two_holders_never_overlap() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(0, "jobs}");
    // Each way in which the master of a slot can change.
    let manual_failover = || {
        cluster.nodes[3].run::<String>(&["CLUSTER", "FAILOVER"]);
        cluster.await_master(3, &[0, 1, 2, 3, 4, 5]);
    };
    let move_slot_away = || cluster.move_slot(&name, 3, 1);
    let master_stops = || {
        cluster.nodes[1].stop();
        cluster.await_master(4, &[0, 2, 3, 4, 5]);
        cluster.nodes[1].cont();
    };
    let trial = Trial { url: &cluster.url(), name: &name };
    trial.run(&[&manual_failover, &move_slot_away, &master_stops], || ());
}

#[test]
fn a_covered_set_keeps_its_locks_on_all_shards_until_its_release() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let (url, moved, stays) = (cluster.url(), cluster.name_at(0, "a"), cluster.name_at(1, "b"));
    let both = set(&client(&url), &[&moved, &stays]);
    let hold = both.hold(wait(LONG)).unwrap();
    cluster.move_slot(&moved, 0, 2);
    await_cover(&url, &moved);
    let rivals = [&stays, &moved].map(|name| lone_lock(&url, name));
    for rival in &rivals {
        let error = rival.acquire(wait(GRACE + Duration::from_secs(1))).unwrap_err();
        assert_eq!(error.status(), Status::Timeout);
    }
    assert_eq!(hold.release().unwrap_err().status(), Status::Lost);
    for rival in &rivals {
        rival.acquire(wait(LONG)).unwrap();
    }
}
