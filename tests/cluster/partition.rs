//! A network partition: a master and its holder on one side, the rest of the cluster on the other.

use std::thread;
use std::time::{Duration, Instant};

use crate::LONG;
use crate::support::cluster::{Cluster, NODE_TIMEOUT, is_up};
use crate::support::netns::Cable;
use crate::support::wait_until;
use crate::support::worker::Worker;

/// The interval of the health checks, and also their deadline.
const EVERY: Duration = Duration::from_millis(500);
/// Extra time for a slow machine.
const MARGIN: Duration = Duration::from_secs(2);

#[test]
fn a_cut_off_master_ends_its_lock_in_the_documented_time() {
    needs!(ShardedPubsub);
    let Some(cable) = Cable::try_new() else { return };
    let cluster = Cluster::apart(&cable);
    let name = cluster.name_at(0, "jobs");
    let url = cluster.url();
    let health = format!("health_ms={}", EVERY.as_millis());
    let worker =
        |end: [&str; 4]| Worker::spawn_under(&end, &url, &name, &[&health, "fencing=1"], &[]);
    let mut holder = worker(cable.at_near());
    holder.expect("x 40000", "got x");
    let first = holder.token();
    let mut waiter = worker(cable.at_far());
    waiter.tell("x 40000");
    assert!(wait_until(LONG, || cluster.members(0, &name) == 2));
    // Replication is asynchronous. A replica that missed the token would give it again.
    assert!(wait_until(LONG, || cluster.follows_at_once(0, 3)));

    cable.cut();
    let cut = Instant::now();
    let when = |name: &str, line: &str, worker: &mut Worker| {
        worker.await_line(line, LONG);
        println!("{name}: {line} {:?} after the cut", cut.elapsed());
        cut.elapsed()
    };
    let [told, granted] = thread::scope(|scope| {
        let holder = scope.spawn(|| when("the holder", "lost", &mut holder));
        let waiter = scope.spawn(|| when("the waiter", "got x", &mut waiter));
        [holder.join().unwrap(), waiter.join().unwrap()]
    });
    // The documented time (docs/failover.md): the master notices that it is alone, and the next
    // check reports it.
    let check = EVERY * 2;
    assert!(told < NODE_TIMEOUT * 3 / 2 + check + MARGIN, "the loss was reported after {told:?}");
    let overlap = told.saturating_sub(granted);
    assert!(overlap < NODE_TIMEOUT / 2 + check + MARGIN, "two held for {overlap:?}");
    // The waiter was in the queue before the cut, and its new master knows the first token.
    let second = waiter.token();
    assert!(second > first, "{second} after {first}");

    // The old master still answers on its side, and grants no lock.
    assert!(!is_up(&cluster.nodes[0]));
    let mut late = worker(cable.at_near());
    late.expect("x 1500", "Unreachable");
    late.tell("x 40000");
    holder.expect("why", "Demoted");
    holder.expect("r", "Lost");
    cable.mend();
    cluster.await_master(3, &[0, 1, 2, 3, 4, 5]);
    assert!(late.is_silent(Duration::from_millis(500)), "a second holder beside the waiter");
    waiter.expect("r", "released");
    late.await_line("got x", LONG);
    assert!(late.token() > second);
}
