//! Mutual exclusion while the master of a slot changes again and again.

use std::time::Duration;

use portalock::LockOptions;

use crate::support::cluster::Cluster;
use crate::support::overlap::{Change, Hold, Trial};

/// The interval of the health checks, and also their deadline.
const EVERY: Duration = Duration::from_millis(500);
/// How long a lock may outlive its master: one interval and one deadline, doubled for a slow
/// machine.
const OVERLAP: Duration = Duration::from_secs(2);

#[test]
fn two_holders_overlap_no_longer_than_documented() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(0, "jobs}");
    let mut options = LockOptions::new();
    options.fencing(true).health_check_interval(EVERY).unwrap();
    let trial = Trial {
        url: &cluster.url(),
        name: &name,
        options,
        held: Duration::from_millis(60),
        overlap: OVERLAP,
        rest: Duration::from_millis(300),
    };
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
    let (holds, changes) = trial.run(&[&manual_failover, &move_slot_away, &master_stops], || ());
    trial.judge(&holds, &changes);
    // Only the last kind of change can lose writes of the old master.
    check_tokens(&holds, &changes[2..]);
}

/// Tokens rise from hold to hold. The exception is a failover: the replica may not have heard of
/// the last grants, and then gives their tokens again.
fn check_tokens(holds: &[Hold], forgetful: &[Change]) {
    let mut highest = 0;
    let mut forgetful = forgetful.iter().peekable();
    for hold in holds {
        while forgetful.next_if(|change| change.from <= hold.from).is_some() {
            println!("{highest} was the highest before a change that may forget grants");
            highest = 0;
        }
        if let Some(token) = hold.token {
            assert!(token > highest, "{hold:?} after {highest}");
            highest = token;
        }
    }
    println!("{highest} was the highest in the end");
}
