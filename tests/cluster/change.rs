//! Locks whose slot gets another master.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

use portalock::protocol::Names;
use portalock::{Lock, LockOptions, Loss, LossReason, Mode, Status, Wait};

use crate::support::cluster::{Cluster, is_up};
use crate::support::crowd::Crowd;
use crate::support::locks::seldom_checked_lock;
use crate::support::worker::Worker;
use crate::support::{SetAtEnd, wait_until};
use crate::{LONG, client, fenced_lock, lone_lock, wait, watch};

/// A held lock with a fencing token, the losses that its callback reports, the token, and a waiter.
fn held_and_waited_for(
    cluster: &Cluster,
    home: usize,
    name: &str,
) -> (Lock, Receiver<(Instant, Loss)>, u64, Worker) {
    let holder = fenced_lock(&client(&cluster.url()), name);
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    let token = holder.fencing_token().unwrap();
    let mut waiter = Worker::spawn_with(&cluster.url(), name, &["fencing=1"]);
    waiter.tell("x 40000");
    assert!(wait_until(LONG, || cluster.members(home, name) == 2));
    (holder, losses, token, waiter)
}

#[test]
fn moving_a_slot_ends_its_lock_and_serves_the_waiter() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(0, "jobs");
    let (holder, losses, first, mut waiter) = held_and_waited_for(&cluster, 0, &name);

    cluster.begin_move(&name, 0, 1);
    assert!(holder.is_held(), "lost before the slot has moved");
    holder.verify(LONG).unwrap();
    cluster.end_move(&name, 0, 1);
    let moved = Instant::now();
    let (at, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
    println!("lost {:?} after the move: {}", at.saturating_duration_since(moved), loss.message);
    assert!(matches!(loss.reason, LossReason::Unsubscribed | LossReason::Demoted), "{loss:?}");
    assert_eq!(holder.release().unwrap_err().status(), Status::Lost);
    waiter.await_line("got x", LONG);
    println!("the waiter holds {:?} after the move", moved.elapsed());
    let next = waiter.token();
    assert!(next > first, "the counter did not move with the slot: {next} after {first}");
    assert_eq!((cluster.members(0, &name), cluster.members(1, &name)), (0, 1));
    waiter.expect("r", "released");
    // The client that lost the lock finds the new master by itself.
    holder.acquire(wait(LONG)).unwrap();
    assert!(holder.fencing_token().unwrap() > next);
    assert_eq!(cluster.members(1, &name), 1);
}

/// Each check also asks for a write. The master refuses it while the key is already at the other
/// node. That does not mean that the master is cut off.
#[test]
fn a_half_moved_slot_keeps_its_lock() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(2, "jobs");
    let mut options = LockOptions::new();
    options.fencing(true).health_check_interval(Duration::from_millis(200)).unwrap();
    let lock = client(&cluster.url()).lock(&name, options).unwrap();
    let losses = watch(&lock);
    lock.acquire(wait(LONG)).unwrap();
    let first = lock.fencing_token().unwrap();
    cluster.begin_move(&name, 2, 0);
    let error = losses.recv_timeout(Duration::from_secs(1));
    assert!(error.is_err() && lock.is_held(), "{error:?}");
    if cluster.lets_leave(2, &name) {
        lock.release_wait(LONG).unwrap();
        // A lock without a token can be acquired. One with a token waits until the slot has moved.
        let plain = lone_lock(&cluster.url(), &name);
        plain.try_acquire().unwrap();
        plain.release_wait(LONG).unwrap();
        let error = lock.acquire(wait(Duration::from_millis(500))).unwrap_err();
        assert_eq!(error.status(), Status::Server, "{error}");
        assert!(error.message().contains("ASK"), "{error}");
    } else {
        // Only the end of the connection can free the lock there.
        assert_eq!(lock.release_wait(LONG).unwrap_err().status(), Status::Lost);
        assert!(wait_until(LONG, || cluster.members(2, &name) == 0));
    }
    cluster.end_move(&name, 2, 0);
    lock.acquire(wait(LONG)).unwrap();
    assert!(lock.fencing_token().unwrap() > first);
    assert_eq!(cluster.members(0, &name), 1);
}

#[test]
fn a_manual_failover_ends_the_lock_and_serves_the_waiter() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(1, "jobs");
    let (holder, losses, first, mut waiter) = held_and_waited_for(&cluster, 1, &name);
    let begun = Instant::now();
    cluster.nodes[4].run::<String>(&["CLUSTER", "FAILOVER"]);
    let (at, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
    println!("lost after {:?}: {:?}, {}", at - begun, loss.reason, loss.message);
    assert_eq!(holder.release().unwrap_err().status(), Status::Lost);
    waiter.await_line("got x", LONG);
    println!("the waiter holds after {:?}", begun.elapsed());
    // In a manual failover the replica gets all data, so also the counter.
    assert!(waiter.token() > first);
    assert_eq!((cluster.members(1, &name), cluster.members(4, &name)), (0, 1));

    // The old master is a replica now, and also serves subscriptions of its slots. No client takes
    // it for the master. A client that knows only this node needs it to name the new one.
    cluster.await_master(4, &[1]);
    let other = lone_lock(&cluster.url_of(&[1]), &name);
    let error = other.try_acquire().unwrap_err();
    assert_eq!(error.status(), Status::Locked, "{error}");
    assert_eq!(client(&cluster.url_of(&[1])).holders(&name, LONG).unwrap().len(), 1);
}

#[test]
fn after_a_master_dies_the_waiter_gets_the_lock() {
    needs!(ShardedPubsub);
    let mut cluster = Cluster::start();
    let name = cluster.name_at(0, "jobs");
    let holder = fenced_lock(&client(&cluster.url()), &name);
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    let mut waiter = Worker::spawn(&cluster.url(), &name);
    waiter.tell("x 40000");
    assert!(wait_until(LONG, || cluster.members(0, &name) == 2));
    let killed = Instant::now();
    cluster.nodes[0].kill();
    let (at, loss) = losses.recv_timeout(LONG).unwrap();
    println!("lost after {:?}: {}", at - killed, loss.message);
    assert_eq!(loss.reason, LossReason::Disconnected);
    waiter.await_line("got x", LONG);
    println!("the waiter holds after {:?}", killed.elapsed());
    cluster.await_master(3, &[1, 2, 3, 4, 5]);
    assert_eq!(cluster.members(3, &name), 1);

    // The old master comes back as a replica. At first its list of nodes is out of date.
    cluster.nodes[0].restart();
    let other = lone_lock(&cluster.url_of(&[0, 1]), &name);
    assert_eq!(other.try_acquire().unwrap_err().status(), Status::Locked);
    waiter.expect("r", "released");
    holder.acquire(wait(LONG)).unwrap();
    assert_eq!(cluster.members(3, &name), 1);
}

/// All other nodes are stopped. So this master sees too few others, as if it were cut off. Its
/// holder still reaches it, and its channels work.
#[test]
fn a_master_without_a_majority_ends_its_locks() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(0, "jobs");
    let every = Duration::from_millis(500);
    let mut options = LockOptions::new();
    options.health_check_interval(every).unwrap();
    let holder = client(&cluster.url()).lock(&name, options).unwrap();
    let losses = watch(&holder);
    holder.acquire(wait(LONG)).unwrap();
    let unchecked = seldom_checked_lock(&client(&cluster.url()), &cluster.name_at(0, "unchecked"));
    unchecked.acquire(wait(LONG)).unwrap();

    for node in &cluster.nodes[1..6] {
        node.stop();
    }
    let node = &cluster.nodes[0];
    assert!(
        wait_until(LONG, || !is_up(node)),
        "the master does not notice that the others are gone"
    );
    let down = Instant::now();
    let (at, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
    let after = at.saturating_duration_since(down);
    println!("lost {after:?} after it was down: {}", loss.message);
    assert_eq!(loss.reason, LossReason::Demoted);
    assert!(loss.message.contains("reports that the cluster is down"), "{}", loss.message);
    // One interval, and the time that the answer may take: the interval or the deadline, if that is
    // shorter.
    assert!(after < every * 2 + Duration::from_secs(1), "{after:?}");
    assert!(unchecked.is_held(), "a lock without health checks does not notice");
    unchecked.verify(LONG).unwrap_err();
    assert!(wait_until(LONG, || !unchecked.is_held()), "no loss after a check");

    // Meanwhile this master grants no lock.
    let error = holder.acquire(wait(Duration::from_secs(1))).unwrap_err();
    assert!(error.is_retryable(), "{error}");
    for node in &cluster.nodes[1..6] {
        node.cont();
    }
    holder.acquire(wait(LONG)).unwrap();
    assert!(holder.is_held());
}

/// The node reports that the slot leaves while it handles commands for this slot. No acquire may
/// fail from that.
#[test]
fn acquires_succeed_while_their_slot_moves() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(0, "jobs");
    let over = AtomicBool::new(false);
    let rounds = AtomicU32::new(0);
    // Each move causes a pause of this length.
    let mut options = LockOptions::new();
    options.session_timeout(Duration::from_millis(300)).unwrap().grace(Duration::ZERO).unwrap();
    let work = || {
        let lock = client(&cluster.url()).lock(&name, options.clone()).unwrap();
        while !over.load(Ordering::Relaxed) {
            lock.acquire(wait(LONG)).unwrap();
            // The next acquire uses the same connection, while the leave is not confirmed.
            let released = lock.release();
            assert!(released.is_ok() || !lock.is_held());
            rounds.fetch_add(1, Ordering::Relaxed);
        }
    };
    thread::scope(|scope| {
        let _over = SetAtEnd(&over);
        for _ in 0..2 {
            scope.spawn(work);
        }
        for turn in 0..30 {
            cluster.move_slot(&name, turn % 2, (turn + 1) % 2);
            let enough = rounds.load(Ordering::Relaxed) + 10;
            assert!(
                wait_until(LONG, || rounds.load(Ordering::Relaxed) >= enough),
                "too few rounds"
            );
        }
    });
}

/// The counter of tickets leaves the node before the locks do.
#[test]
fn the_line_stands_and_is_served_while_its_slot_is_being_moved() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let name = cluster.name_at(0, "moving");
    let holder = lone_lock(&cluster.url(), &name);
    holder.acquire(wait(LONG)).unwrap();
    let mut crowd = Crowd::at(&cluster.url(), &name, 12);
    let names = Names::in_one_slot(&name).unwrap();
    let (seats, line) = (names.seats().to_string(), names.line().to_string());
    // One after the other, because in a rush a few more than four get a seat.
    for waiters in 1..=12 {
        crowd.begin_next(Mode::Exclusive, Wait::Forever);
        assert!(
            wait_until(LONG, || cluster.members(0, &seats) + cluster.members(0, &line) == waiters)
        );
    }
    let observer = client(&cluster.url());
    let all_wait = || observer.holders(&name, LONG).is_ok_and(|members| members.len() == 13);
    assert!(wait_until(LONG, all_wait));
    assert!(wait_until(LONG, || cluster.members(0, &name) <= 5));
    cluster.begin_move(&name, 0, 1);
    // Each waiter in the line looks at least once in this time.
    assert!(!wait_until(Duration::from_secs(2), || cluster.members(0, &name) > 8));
    holder.release().unwrap();
    assert_eq!(crowd.drain(12).len(), 12);
}
