//! The threads, connections and file descriptors that the library uses.

use std::collections::BTreeSet;

use portalock::{Client, ClientOptions, Lock};

use crate::support::process::alone;
use crate::support::worker::Worker;
use crate::support::{Server, field, wait_until};
use crate::{LONG, client, lock, soon, wait};

/// The library's connections: their ids, and their present names. With RESP2 each member has a
/// second one without a name.
fn connections(server: &Server) -> Vec<(u64, String)> {
    let mut clients = server.clients();
    // The test's own connection is the newest.
    clients.pop();
    let read = |line: &String| (field(line, "id").parse().unwrap(), field(line, "name").to_owned());
    clients.iter().map(read).collect()
}

fn threads(named: &str) -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap().flatten();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
    names.filter(|name| name.starts_with(named)).count()
}

#[test]
fn one_thread_keeps_a_hundred_locks() {
    alone(|| {
        let server = Server::start();
        let client = client(&server.url());
        let locks: Vec<Lock> = (0..100).map(|n| lock(&client, &format!("job-{n}"))).collect();
        for lock in &locks {
            lock.acquire(wait(5_000)).unwrap();
        }
        assert!(locks.iter().all(Lock::is_held));
        assert_eq!(threads("portalock-keep"), 1);
        assert!(threads("portalock-") <= 2, "too many threads");
        let each = server.connections_per_member();
        assert_eq!(connections(&server).len(), 9 * each);
        for lock in &locks {
            lock.release().unwrap();
        }
        // The eight own connections and the shared one stay for the next locks.
        assert!(wait_until(soon(), || connections(&server).len() == 9 * each));
        drop(locks);
        drop(client);
        assert!(wait_until(soon(), || connections(&server).is_empty()));
    });
}

#[test]
fn a_released_connection_is_reused_without_its_name() {
    let server = Server::start();
    let client = client(&server.url());
    let mut seen = BTreeSet::new();
    for name in ["jobs", "jobs", "other", "jobs"] {
        let lock = lock(&client, name);
        lock.acquire(wait(5_000)).unwrap();
        let (ids, mut names): (Vec<_>, Vec<_>) = connections(&server).into_iter().unzip();
        names.retain(|name| !name.is_empty());
        assert_eq!(names, [lock.client_name().unwrap()]);
        seen.extend(ids);
        lock.release_wait(LONG).unwrap();
        let cleared = || connections(&server).iter().all(|(_, name)| name.is_empty());
        assert!(wait_until(soon(), cleared), "{:?}", connections(&server));
    }
    assert_eq!(seen.len(), server.connections_per_member(), "{seen:?}");
}

#[test]
fn a_waiter_that_gives_up_returns_its_connection() {
    let server = Server::start();
    let client = client(&server.url());
    // On a busy machine, repeated timeouts for one name would open a connection for a scout.
    let holders = ["a", "b", "c", "d", "e"].map(|name| {
        let holder = crate::lone_lock(&server.url(), name);
        holder.acquire(wait(5_000)).unwrap();
        let waiter = lock(&client, name);
        assert!(waiter.acquire(wait(50)).is_err());
        assert!(waiter.try_acquire().is_err());
        assert!(wait_until(soon(), || server.members(name) == 1));
        holder
    });
    assert_eq!(connections(&server).len(), (holders.len() + 1) * server.connections_per_member());
}

#[test]
fn pooled_connections_that_the_server_ends_are_replaced() {
    let server = Server::start();
    let client = client(&server.url());
    let jobs = lock(&client, "jobs");
    jobs.on_lost(Some(Box::new(|loss| panic!("lost: {loss:?}"))));
    for _ in 0..5 {
        jobs.try_acquire().unwrap();
        jobs.release_wait(LONG).unwrap();
        assert!(wait_until(soon(), || connections(&server)
            .iter()
            .all(|(_, name)| name.is_empty())));
        let (id, _) = connections(&server)[0];
        assert_eq!(server.run::<u64>(&["CLIENT", "KILL", "ID", &id.to_string()]), 1);
    }
    // The same with several dead connections in the pool.
    let locks: Vec<Lock> = (0..8).map(|n| lock(&client, &format!("job-{n}"))).collect();
    for lock in &locks {
        lock.try_acquire().unwrap();
    }
    for lock in &locks {
        lock.release_wait(LONG).unwrap();
    }
    server.run::<u64>(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    jobs.try_acquire().unwrap();
    assert!(jobs.is_held());
}

#[test]
fn the_pool_keeps_at_most_pool_size_connections() {
    let server = Server::start();
    for size in [0, 2] {
        let mut options = ClientOptions::new();
        options.pool_size(size).unwrap();
        let client = Client::new(&server.url(), options).unwrap();
        let locks: Vec<Lock> = (0..4).map(|n| lock(&client, &format!("job-{n}"))).collect();
        for lock in &locks {
            lock.acquire(wait(5_000)).unwrap();
        }
        let each = server.connections_per_member();
        assert_eq!(connections(&server).len(), 4 * each);
        for lock in &locks {
            lock.release_wait(LONG).unwrap();
        }
        let settled = wait_until(soon(), || connections(&server).len() == size * each);
        assert!(settled, "{size}: {:?}", connections(&server));
    }
}

#[test]
fn a_thousand_acquires_leave_no_descriptor_open() {
    alone(|| {
        let server = Server::start();
        let descriptors = || std::fs::read_dir("/proc/self/fd").unwrap().count();
        let round = || {
            let client = client(&server.url());
            let (a, b) = (lock(&client, "jobs"), lock(&client, "jobs"));
            for _ in 0..5 {
                a.acquire(wait(5_000)).unwrap();
                assert!(b.try_acquire().is_err());
                a.release().unwrap();
            }
        };
        round();
        wait_until(soon(), || connections(&server).is_empty());
        let before = descriptors();
        for _ in 0..200 {
            round();
        }
        // A leak would be hundreds.
        assert!(wait_until(soon(), || descriptors() < before + 50), "{} {before}", descriptors());
        assert!(wait_until(soon(), || connections(&server).is_empty()));
    });
}

fn sockets_of(worker: &Worker) -> usize {
    let descriptors = std::fs::read_dir(format!("/proc/{}/fd", worker.pid())).unwrap();
    let targets = descriptors.flatten().filter_map(|entry| entry.path().read_link().ok());
    targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count()
}

/// A first acquire, a later one, and one that has to look up the host get the same status and
/// message.
#[test]
fn a_process_recovers_from_its_limit_of_open_files() {
    let server = Server::start();
    let named = server.tcp_url().replace("127.0.0.1", "localhost");
    for (url, is_first) in [(server.url(), true), (server.url(), false), (named, true)] {
        let mut worker = Worker::spawn(&url, "jobs");
        if !is_first {
            worker.expect("x 5000", "got x");
            let others = sockets_of(&worker) - server.connections_per_member();
            // Otherwise the acquire could use a pooled connection, or the descriptor of one.
            server.run::<()>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
            worker.await_line("lost", LONG);
            assert!(wait_until(LONG, || sockets_of(&worker) <= others));
        }
        worker.expect("starve", "starved");
        worker.expect("x 300", "TooManyFiles");
        worker.expect("why", "this process may open no more files (limit 64)");
        worker.expect("holders 300", "TooManyFiles");
        worker.expect("reap 300", "TooManyFiles");
        worker.expect("feed", "fed");
        worker.expect("x 5000", "got x");
        worker.expect("r", "released");
    }
}
