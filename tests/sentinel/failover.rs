//! Locks when another server becomes the master.

use std::thread;
use std::time::{Duration, Instant};

use portalock::{LossReason, Status};

use crate::support::features::known_rules;
use crate::support::locks::{seldom_checked_lock, sharing_client};
use crate::support::sentinel::{DOWN_AFTER, Estate};
use crate::support::wait_until;
use crate::support::worker::Worker;
use crate::{LONG, client, lock, lone_lock, wait, watch};

/// How long a lock at the old master may outlive the failover while the sentinels answer. The
/// client asks every second, and waits half a second for the answer. The sum is doubled for a slow
/// machine.
pub const OVERLAP: Duration = Duration::from_secs(3);

#[test]
fn after_a_master_dies_locks_move_to_the_new_one() {
    let mut estate = Estate::start();
    let holder = lone_lock(&estate.url(), "jobs");
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    let mut waiter = Worker::spawn(&estate.url(), "jobs");
    waiter.tell("x 40000");
    assert!(wait_until(LONG, || estate.servers[0].members("jobs") == 2));

    let killed = Instant::now();
    estate.servers[0].kill();
    let (at, loss) = losses.recv_timeout(LONG).unwrap();
    println!("lost after {:?}: {:?}, {}", at - killed, loss.reason, loss.message);
    assert_eq!(loss.reason, LossReason::Disconnected);
    assert_eq!(holder.release().unwrap_err().status(), Status::Lost);
    // This acquire begins while there is no master.
    let late = lone_lock(&estate.url(), "late");
    late.acquire(wait(LONG)).unwrap();
    println!("a lock at the new master after {:?}", killed.elapsed());
    assert!(waiter.line(LONG).is_some(), "the waiter did not find the new master");
    estate.await_master(&estate.servers[1]);
    assert_eq!(estate.servers[1].members("jobs"), 1);
    assert_eq!(client(&estate.url()).holders("jobs", LONG).unwrap().len(), 1);

    // The old master comes back as a replica. No client takes it for the master.
    estate.servers[0].restart();
    let other = lone_lock(&estate.url(), "jobs");
    assert_eq!(other.try_acquire().unwrap_err().status(), Status::Locked);
}

#[test]
fn a_stopped_master_that_comes_back_holds_no_locks() {
    let estate = Estate::start();
    let holder = seldom_checked_lock(&client(&estate.url()), "jobs");
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    estate.servers[0].stop();
    let stopped = Instant::now();
    let next = lone_lock(&estate.url(), "jobs");
    next.acquire(wait(LONG)).unwrap();
    let granted = Instant::now();
    println!("the next holder after {:?}", granted - stopped);
    assert_eq!(estate.servers[1].members("jobs"), 1);
    // With such a long session, only the sentinels can report the loss.
    let (at, loss) = losses.recv_timeout(OVERLAP).expect("no loss was reported");
    println!("lost {:?} after the change: {}", at.saturating_duration_since(granted), loss.message);
    assert_eq!(loss.reason, LossReason::Demoted);
    assert!(loss.message.contains(&estate.servers[1].port().to_string()), "{}", loss.message);
    estate.servers[0].cont();
    // The return of the old master must change nothing.
    thread::sleep(Duration::from_millis(500));
    assert!(!holder.is_held() && next.is_held());
    let late = lone_lock(&estate.url(), "jobs");
    assert_eq!(late.try_acquire().unwrap_err().status(), Status::Locked);
}

#[test]
fn a_manual_failover_ends_all_locks_at_the_old_master() {
    let estate = Estate::start();
    let many = sharing_client(&estate.url());
    let holders = [lone_lock(&estate.url(), "one"), lock(&many, "two"), lock(&many, "three")];
    for holder in &holders {
        holder.acquire(wait(LONG)).unwrap();
    }
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    let changed = Instant::now();
    for holder in &holders {
        assert!(
            wait_until(OVERLAP, || !holder.is_held()),
            "the lock is still held after the failover"
        );
        assert_eq!(holder.release().unwrap_err().status(), Status::Lost);
        holder.acquire(wait(LONG)).unwrap();
        assert_eq!(estate.servers[1].members(holder.name()), 1);
    }
    println!("all locks are held again {:?} after the change", changed.elapsed());
}

#[test]
fn without_a_majority_of_sentinels_locks_are_lost() {
    let mut estate = Estate::start();
    let holder = lone_lock(&estate.url(), "jobs");
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    let careless = lone_lock(&format!("{}?sentinel_majority=ignored", estate.url()), "careless");
    careless.acquire(wait(LONG)).unwrap();
    // One of three sentinels stays with the master, as in the smaller part of a partition.
    estate.sentinels[0].kill();
    // For twice the sentinels' down-after time, no loss may come.
    thread::sleep(Duration::from_secs(1));
    assert!(holder.is_held(), "lost although two of three sentinels are left");
    estate.sentinels[1].kill();
    let cut_off = Instant::now();
    let (at, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
    println!("lost after {:?}: {}", at - cut_off, loss.message);
    assert_eq!(loss.reason, LossReason::Demoted);
    assert!(loss.message.contains("majority"), "{}", loss.message);
    assert!(at - cut_off < DOWN_AFTER + OVERLAP * 2, "{:?}", at - cut_off);
    let error = holder.acquire(wait(Duration::from_millis(300))).unwrap_err();
    assert_eq!(error.status(), Status::Unreachable);
    assert!(error.message().contains("majority"), "{error}");

    // Without any sentinel the loss comes after their down-after time.
    estate.sentinels[0].start();
    estate.sentinels[1].start();
    // Otherwise the last sentinel could notice that it is alone before it is killed too.
    for sentinel in &estate.sentinels {
        let set = [
            "SENTINEL",
            "SET",
            crate::support::sentinel::MASTER,
            "down-after-milliseconds",
            "5000",
        ];
        assert!(wait_until(LONG, || sentinel.ask::<String>(&set).is_ok()));
    }
    holder.acquire(wait(LONG)).unwrap();
    for sentinel in &mut estate.sentinels {
        sentinel.kill();
    }
    let (_, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
    assert_eq!(loss.reason, LossReason::Demoted);
    assert!(loss.message.contains("confirmed"), "{}", loss.message);
    assert!(careless.is_held(), "sentinel_majority=ignored has no effect");
    careless.release_wait(LONG).unwrap();
}

/// A changed password locks the sentinels and the replica out of the master. For them this is a
/// network failure. The holder has another login and notices nothing.
#[test]
fn a_master_that_only_the_holder_reaches_ends_the_lock() {
    needs!(Users);
    let settings = [
        ("requirepass", "master-pw"),
        ("masterauth", "master-pw"),
        ("user", &known_rules("holder on >held ~* &* +@all")),
    ];
    let estate = Estate::with(&settings, "");
    let url = estate.url().replace("//", "//holder:held@");
    let holder = lone_lock(&url, "jobs");
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    let old = &estate.servers[0];
    let mut admin = old.connection();
    redis::cmd("CONFIG").arg(&["SET", "requirepass", "other-pw"]).exec(&mut admin).unwrap();
    redis::cmd("CLIENT")
        .arg(&["KILL", "USER", "default", "SKIPME", "yes"])
        .exec(&mut admin)
        .unwrap();

    let next = lone_lock(&url, "jobs");
    assert!(holder.is_held(), "the holder has lost its lock too early");
    // At the old master this acquire would fail, because the holder is there and answers.
    next.acquire(wait(LONG)).unwrap();
    let granted = Instant::now();
    let (at, loss) = losses.recv_timeout(OVERLAP).expect("no loss was reported");
    println!(
        "lost {:?} after the next grant: {}",
        at.saturating_duration_since(granted),
        loss.message
    );
    assert_eq!(loss.reason, LossReason::Demoted);
    let role: Vec<redis::Value> = redis::cmd("ROLE").query(&mut admin).unwrap();
    assert_eq!(
        role[0],
        redis::Value::BulkString(b"master".to_vec()),
        "the old master has become a replica"
    );
    assert!(next.is_held() && !holder.is_held());
}
