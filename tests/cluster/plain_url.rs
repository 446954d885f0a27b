//! A `redis://` URL that leads to a node of a cluster.

use portalock::{Error, LockOptions, Mode, Status, Wait};

use crate::support::cluster::{Cluster, is_up};
use crate::support::locks::{census, sharing_client};
use crate::support::periods::{job, try_job};
use crate::support::{Server, free_port, wait_until};
use crate::{LONG, client, lock, lone_lock};

fn plain(node: &Server) -> String {
    format!("redis://127.0.0.1:{}", node.port())
}

fn only_master() -> Server {
    let node =
        Server::with(&[("cluster-enabled", "yes"), ("cluster-port", &free_port().to_string())]);
    node.run::<()>(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    assert!(wait_until(LONG, || is_up(&node)));
    node
}

pub fn pinned(node: &Server) -> String {
    plain(node) + "?cluster_node=pinned"
}

/// Returns the URL of a user with the documented rule for one server, which allows no
/// `CLUSTER INFO`.
fn as_documented_user(node: &Server, user: &str) -> String {
    let mut file = include_str!("../rules/server.acl").lines();
    let rule = file.find(|line| line.starts_with(&format!("ACL SETUSER {user}"))).unwrap();
    node.run::<()>(&rule.split(' ').chain(["&portalock-*"]).collect::<Vec<_>>());
    format!("redis://{user}:secret@127.0.0.1:{}", node.port())
}

#[track_caller]
fn assert_names_cluster(error: &Error, node: &Server) {
    let (text, url) = (error.message(), format!("redis-cluster://127.0.0.1:{}", node.port()));
    assert_eq!(error.status(), Status::Unsupported, "{error}");
    assert!(text.contains(&url) && !text.contains("pinned") && !text.contains("secret"), "{error}");
}

fn parameter_of(node: &Server) -> String {
    format!("cluster_node={}", node.run::<String>(&["CLUSTER", "MYID"]))
}

#[track_caller]
fn assert_names_both_ways(error: &Error, node: &Server) {
    assert_names_cluster(error, node);
    assert!(error.message().contains(&parameter_of(node)), "{error}");
}

#[test]
fn clients_of_different_masters_never_hold_together() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let home = cluster.home_of("jobs-lock-line");
    for (at, node) in cluster.nodes[..3].iter().enumerate() {
        let url = plain(node);
        for client in [client(&url), sharing_client(&url), client(&format!("{url}?protocol=resp2"))]
        {
            assert_names_both_ways(&lock(&client, "jobs").acquire(Wait::Once).unwrap_err(), node);
        }
        assert_names_both_ways(&client(&url).holders("jobs", LONG).unwrap_err(), node);
        lone_lock(&pinned(node), "pinned").acquire(Wait::Once).unwrap();

        // An endpoint can lead the same URL to each node.
        let parameter = parameter_of(&cluster.nodes[0]);
        for version in ["2", "3"] {
            let url = format!("{url}?{parameter}&protocol={version}");
            let outcome = lone_lock(&url, version).try_acquire().map_err(|error| error.status());
            assert_eq!(outcome, if at == 0 { Ok(()) } else { Err(Status::Server) });
            assert_eq!(client(&url).holders("free", LONG).is_ok(), at == 0);
            assert_eq!(client(&url).list("*", LONG).is_ok(), at == 0);
        }

        let url = as_documented_user(node, "portalock");
        let unverified =
            lone_lock(&format!("{url}?{parameter}"), "jobs").try_acquire().unwrap_err();
        assert!(unverified.message().contains("+cluster|myid"), "{unverified}");
        let outcome = lone_lock(&url, "jobs").acquire(Wait::Once);
        assert_eq!(outcome.is_ok(), at == home, "{outcome:?}");
        outcome.unwrap_or_else(|error| assert_names_cluster(&error, node));
        node.run::<()>(&["ACL", "SETUSER", "portalock", "-expire"]);
        assert_names_cluster(&lone_lock(&url, "jobs").acquire(Wait::Once).unwrap_err(), node);
    }
}

#[test]
fn locks_never_hold_at_a_master_that_has_just_restarted() {
    needs!(ShardedPubsub);
    let mut cluster = Cluster::start();
    cluster.nodes[0].restart();
    let error = lone_lock(&plain(&cluster.nodes[0]), "jobs").acquire(Wait::Once).unwrap_err();
    assert!(error.message().contains("cluster"), "{error}");
}

#[test]
fn a_cluster_with_one_master_shows_periods_although_their_keys_are_in_different_slots() {
    needs!(ShardedPubsub);
    let node = only_master();
    for (name, url) in [("a", plain(&node)), ("b", plain(&node) + "?protocol=resp2")] {
        assert_eq!([job(&url, name), job(&url, name)], [Ok(()), Err(Status::Locked)]);
        let (read, mut options) = (format!("{name}-read"), LockOptions::new());
        options.mode(Mode::Shared).hold_at_least(LONG * 10).unwrap().linger(false);
        let reader = client(&url).lock(&read, options).unwrap();
        reader.acquire(Wait::Once).unwrap();
        reader.verify(LONG).unwrap();
        reader.release_wait(LONG).unwrap();
        assert_eq!(node.members(name) + node.members(&read), 0);
        for client in [client(&url), sharing_client(&url)] {
            for taken in [name, &read] {
                assert_eq!(
                    lock(&client, taken).try_acquire().unwrap_err().status(),
                    Status::Locked
                );
            }
            lock(&client, "free").acquire(Wait::For(LONG)).unwrap();
        }
    }
}

#[test]
fn while_a_cluster_is_down_only_a_writer_with_a_period_fails_at_its_node() {
    needs!(ShardedPubsub);
    let node = only_master();
    node.run::<()>(&["CLUSTER", "DELSLOTS", "0"]);
    assert!(wait_until(LONG, || !is_up(&node)));
    lone_lock(&pinned(&node), "jobs").try_acquire().unwrap();
    assert_eq!(try_job(&pinned(&node), "report", Wait::Once), Err(Status::Server));
}

#[test]
fn a_cluster_with_one_master_grants_locks() {
    needs!(ShardedPubsub);
    let node = only_master();
    for url in
        [plain(&node), plain(&node) + "?protocol=resp2", as_documented_user(&node, "portalock")]
    {
        for client in [client(&url), sharing_client(&url)] {
            let lock = lock(&client, "jobs");
            lock.acquire(Wait::Once).unwrap();
            assert_eq!(census(&url, "jobs"), (1, 0));
            assert_eq!(census(&as_documented_user(&node, "watcher"), "jobs"), (1, 0));
            lock.release_wait(LONG).unwrap();
        }
    }
}
