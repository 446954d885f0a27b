//! A period when its slot gets another master.

use portalock::{Status, Wait};

use crate::support::cluster::Cluster;
use crate::support::periods::{job, leave_job, try_job};
use crate::support::wait_until;
use crate::{LONG, lone_lock};

#[test]
fn a_job_runs_once_in_a_period_that_moves_and_fails_over() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let (url, name) = (cluster.url(), cluster.name_at(0, "report"));
    leave_job(&url, &name);
    assert_eq!([job(&url, &name), job(&url, &name)], [Ok(()), Err(Status::Locked)]);

    // The old master has the members, and answers a look with `ASK`.
    cluster.begin_move(&name, 0, 1);
    assert_eq!(try_job(&url, &name, Wait::Once), Err(Status::Server));
    lone_lock(&url, &format!("{{{name}}}-plain")).try_acquire().unwrap();
    cluster.end_move(&name, 0, 1);
    assert_eq!(job(&url, &name), Err(Status::Locked));

    let has_period = || !cluster.nodes[4].run::<Vec<String>>(&["KEYS", "*lock-hold"]).is_empty();
    assert!(wait_until(LONG, has_period));
    cluster.nodes[4].run::<()>(&["CLUSTER", "FAILOVER"]);
    cluster.await_master(4, &[0, 1, 2, 3, 4, 5]);
    assert_eq!(job(&url, &name), Err(Status::Locked));
}
