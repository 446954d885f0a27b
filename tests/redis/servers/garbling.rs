//! Locks on a server that garbles the messages that a RESP3 connection publishes to itself, as
//! Valkey 9 does with many I/O threads.

use log::Level;
use portalock::{Client, LockOptions, Status};

use crate::support::Server;
use crate::support::cluster::Cluster;
use crate::support::locks::{client, lock, sharing_client, watch};
use crate::support::process::{LONG, alone};
use crate::support::wait_until;
use crate::{logged, status, wait};

const SETTING: &str = "min-io-threads-avoid-copy-reply";
/// By default the fault needs seven threads, which would keep as many cores busy.
const THREADS: [(&str, &str); 2] = [("io-threads", "2"), (SETTING, "2")];

fn reconnecting() -> LockOptions {
    let mut options = LockOptions::new();
    options.reconnect(true);
    options
}

/// The clients are new, so a single attempt is what meets the fault.
fn assert_hand_over(make: fn(&str) -> Client, url: &str, options: &LockOptions) {
    let [holder, waiter] = [(); 2].map(|()| make(url).lock("jobs", options.clone()).unwrap());
    let losses = watch(&holder);
    holder.try_acquire().unwrap();
    assert_eq!(status(waiter.try_acquire()), Status::Locked);
    std::thread::scope(|scope| {
        scope.spawn(|| waiter.acquire(wait(30_000)).unwrap());
        holder.verify(LONG).unwrap();
        assert!(!waiter.is_held());
        holder.release().unwrap();
    });
    waiter.release_wait(LONG).unwrap();
    assert!(losses.try_recv().is_err());
}

#[test]
fn a_lock_is_handed_over_on_a_single_server() {
    needs!(GarbledEchoes);
    let server = Server::with(&THREADS);
    let url = format!("{}?fixed_server=yes", server.tcp_url());
    for make in [client, sharing_client] {
        assert_hand_over(make, &url, &LockOptions::new());
        assert_hand_over(make, &url, &reconnecting());
    }
}

#[test]
fn a_lock_is_handed_over_in_a_cluster() {
    needs!(GarbledEchoes);
    let cluster = Cluster::with(&THREADS);
    for make in [client, sharing_client] {
        assert_hand_over(make, &cluster.url(), &LockOptions::new());
    }
}

#[test]
fn a_server_that_calls_itself_redis_is_found_too() {
    needs!(GarbledEchoes);
    let server = Server::with(&[THREADS[0], THREADS[1], ("extended-redis-compatibility", "yes")]);
    assert_hand_over(client, &server.url(), &LockOptions::new());
}

#[test]
fn many_first_acquires_succeed_after_one_warning() {
    needs!(GarbledEchoes);
    alone(|| {
        logged::begin();
        let server = Server::with(&THREADS);
        for make in [client, sharing_client] {
            let (client, before) = (make(&server.url()), logged::levels_of(SETTING).len());
            let locks = Vec::from_iter((0..50).map(|n| lock(&client, &format!("job {n}"))));
            std::thread::scope(|scope| {
                for lock in &locks {
                    scope.spawn(|| {
                        lock.acquire(wait(30_000)).and_then(|()| lock.verify(LONG)).unwrap()
                    });
                }
            });
            assert_eq!(logged::levels_of(SETTING)[before..], [Level::Warn]);
        }
    });
}

#[test]
fn a_holder_with_reconnect_keeps_its_lock_when_the_fault_is_turned_on() {
    needs!(GarbledEchoes);
    let server = Server::with(&[THREADS[0], (SETTING, "0")]);
    let url = format!("{}?fixed_server=yes", server.tcp_url());
    // Health checks are short, so Valkey 9.1 garbles them only on a long channel.
    let name = "jobs".repeat(30);
    let holder = client(&url).lock(&name, reconnecting()).unwrap();
    holder.acquire(wait(30_000)).unwrap();
    let speaks = |version: &str| {
        server.clients().iter().any(|line| line.contains(&name) && line.contains(version))
    };
    assert!(speaks(" resp=3"), "a healthy server keeps RESP3");
    server.run::<()>(&["CONFIG", "SET", SETTING, "2"]);
    assert!(wait_until(LONG, || speaks(" resp=2")));
    assert_eq!(status(lock(&client(&url), &name).try_acquire()), Status::Locked);
    holder.verify(LONG).unwrap();
}

#[test]
fn a_delayed_test_does_not_make_a_free_lock_look_taken() {
    needs!(GarbledEchoes);
    let server = Server::with(&[(SETTING, "0")]);
    server.run::<()>(&["CLIENT", "PAUSE", "60000", "WRITE"]);
    for (make, name) in [(client as fn(&str) -> Client, "one"), (sharing_client, "other")] {
        assert_eq!(
            status(lock(&make(&server.url()), name).acquire(wait(300))),
            Status::Unresponsive
        );
    }
}
