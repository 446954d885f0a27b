//! Shared connections: all locks of a client use one connection to each master.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use portalock::{Client, Lock, LockOptions, LossReason, Mode, Status};

use crate::support::cluster::{Cluster, is_up};
use crate::support::locks::{sharing_client, spawn_waiter, waiting_in};
use crate::support::timing::is_exact;
use crate::support::wait_until;
use crate::{LONG, lock, lone_lock, wait, watch};

/// Held locks whose slots are at this master. Each has a slot of its own.
fn held_at(cluster: &Cluster, client: &Client, home: usize, options: &LockOptions) -> Vec<Lock> {
    let hold = |number| {
        let name = cluster.name_at(home, &format!("home{home}-{number}-"));
        let lock = client.lock(&name, options.clone()).unwrap();
        lock.acquire(wait(LONG)).unwrap();
        lock
    };
    (0..8).map(hold).collect()
}

fn checked_every(every: Duration) -> LockOptions {
    let mut options = LockOptions::new();
    options.health_check_interval(every).unwrap();
    options
}

fn all_held(locks: &[Lock]) -> bool {
    locks.iter().all(|lock| lock.is_held() && lock.verify(LONG).is_ok())
}

fn none_held(locks: &[Lock]) -> bool {
    !locks.iter().any(Lock::is_held)
}

#[test]
fn many_locks_share_one_connection_to_each_master() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let client = sharing_client(&cluster.url());
    let locks: Vec<_> =
        (0..3).map(|home| held_at(&cluster, &client, home, &LockOptions::new())).collect();
    for (home, locks) in locks.iter().enumerate() {
        let [connection] = cluster.nodes[home].shared_connections().try_into().unwrap();
        assert!(locks.iter().all(|lock| lock.client_name().as_deref() == Some(&connection)));
        assert!(all_held(locks));
        let name = locks[0].name();
        assert_eq!(cluster.members(home, name), 1);
        let other = lone_lock(&cluster.url(), name);
        assert_eq!(other.try_acquire().unwrap_err().status(), Status::Locked);
        locks[0].release_wait(LONG).unwrap();
        other.acquire(wait(LONG)).unwrap();
    }
    assert!((3..6).all(|replica| cluster.nodes[replica].shared_connections().is_empty()));
    drop((locks, client));
    let closed = || (0..3).all(|home| cluster.nodes[home].shared_connections().is_empty());
    assert!(wait_until(LONG, closed), "the connections stay open");
}

#[test]
fn moving_a_slot_ends_only_its_own_locks() {
    needs!(ShardedPubsub);
    moves_a_slot(&Cluster::start());
}

/// With RESP2 a shared connection consists of two, and replies and pushes can overtake each other.
#[test]
fn moving_a_slot_ends_only_its_own_locks_with_resp2() {
    needs!(ShardedPubsub);
    moves_a_slot(&Cluster::with(&[("rename-command", "HELLO hidden")]));
}

fn moves_a_slot(cluster: &Cluster) {
    let client = sharing_client(&cluster.url());
    let mut locks = held_at(cluster, &client, 0, &checked_every(Duration::from_secs(1)));
    let elsewhere = held_at(cluster, &client, 1, &checked_every(Duration::from_secs(1)));
    let moved = locks.pop().unwrap();
    let losses = watch(&moved);
    let before = cluster.nodes[0].shared_connections();
    for turn in 0..6 {
        let (from, to) = (turn % 2, (turn + 1) % 2);
        cluster.move_slot(moved.name(), from, to);
        let (_, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
        assert!(matches!(loss.reason, LossReason::Unsubscribed | LossReason::Demoted), "{loss:?}");
        assert_eq!(moved.release().unwrap_err().status(), Status::Lost);
        moved.acquire(wait(LONG)).unwrap();
        assert_eq!(
            (cluster.members(from, moved.name()), cluster.members(to, moved.name())),
            (0, 1)
        );
        assert!(all_held(&locks) && all_held(&elsewhere), "turn {turn}");
    }
    assert_eq!(cluster.nodes[0].shared_connections(), before, "the connection has been replaced");
    assert_eq!(cluster.nodes[1].shared_connections().len(), 1);
}

/// The readers hold with one membership, and the writer waits inside the client.
#[test]
fn readers_and_a_waiter_on_one_membership_notice_the_move() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let client = sharing_client(&cluster.url());
    let others = held_at(&cluster, &client, 0, &LockOptions::new());
    let name = cluster.name_at(0, "read");
    let [first, second, writer] = [(); 3].map(|()| lock(&client, &name));
    for reader in [&first, &second] {
        reader.acquire_mode(Mode::Shared, wait(LONG)).unwrap();
    }
    thread::scope(|scope| {
        let written =
            spawn_waiter(scope, || waiting_in(&client) == 1, || writer.acquire(wait(LONG)));
        assert_eq!(cluster.members(0, &name), 1);
        cluster.move_slot(&name, 0, 1);
        written.join().unwrap().expect("the writer did not find the new master");
    });
    for reader in [&first, &second] {
        assert_eq!(reader.release().unwrap_err().status(), Status::Lost);
    }
    assert_eq!((cluster.members(0, &name), cluster.members(1, &name)), (0, 1));
    assert!(all_held(&others));
}

/// The wrong master redirects the client. Other locks on the connection to this master must not
/// suffer.
#[test]
fn a_redirected_acquire_costs_no_other_lock() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let client = sharing_client(&cluster.url());
    let locks = [0, 1].map(|home| held_at(&cluster, &client, home, &LockOptions::new()));
    let refusals = || -> u32 {
        let stats: String = cluster.nodes[0].run(&["INFO", "errorstats"]);
        let count = stats.lines().find_map(|line| line.strip_prefix("errorstat_MOVED:count="));
        count.map_or(0, |count| count.trim().parse().unwrap())
    };
    let name = cluster.name_at(0, "wanderer");
    cluster.move_slot(&name, 0, 1);
    let before = refusals();
    let late = lock(&client, &name);
    late.try_acquire().unwrap();
    assert!(refusals() > before, "the acquire was not redirected");
    assert_eq!((cluster.members(0, &name), cluster.members(1, &name)), (0, 1));
    assert!(locks.iter().all(|locks| all_held(locks)));
}

/// A replica accepts subscriptions for its master's slots. A client that has joined there by
/// mistake leaves again.
#[test]
fn a_client_leaves_a_replica_that_it_took_for_the_master() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let client = sharing_client(&cluster.url());
    let locks = [0, 1].map(|home| held_at(&cluster, &client, home, &LockOptions::new()));
    cluster.nodes[3].run::<String>(&["CLUSTER", "FAILOVER"]);
    cluster.await_master(3, &[0, 1, 2, 3, 4, 5]);
    assert!(wait_until(LONG, || none_held(&locks[0])), "no loss was reported");
    for lock in &locks[0] {
        assert_eq!(lock.release().unwrap_err().status(), Status::Lost);
        lock.acquire(wait(LONG)).unwrap();
        assert_eq!(cluster.members(3, lock.name()), 1);
        assert!(
            wait_until(LONG, || cluster.members(0, lock.name()) == 0),
            "still subscribed at the replica"
        );
    }
    assert!(all_held(&locks[0]) && all_held(&locks[1]));
}

#[test]
fn a_silent_or_dead_master_ends_only_its_own_locks() {
    needs!(ShardedPubsub);
    // With full coverage all masters would refuse writes until the slots have a new master.
    let mut cluster = Cluster::with(&[("cluster-require-full-coverage", "no")]);
    let client = sharing_client(&cluster.url());
    let options = checked_every(Duration::from_secs(2));
    let [first, second, third] = [0, 1, 2].map(|home| held_at(&cluster, &client, home, &options));
    cluster.nodes[0].stop();
    let stopped = Instant::now();
    while first[0].is_held() {
        let asked = Instant::now();
        assert!(all_held(&second) && all_held(&third));
        assert!(second.iter().all(|lock| lock.verified_age().unwrap() <= asked.elapsed()));
        let silent = stopped.elapsed();
        let age = first[0].verified_age();
        assert!(age.is_none_or(|age| age >= silent), "{age:?}, and silent for {silent:?}");
        assert!(silent < LONG, "the silent master was not noticed");
        thread::sleep(Duration::from_millis(50));
    }
    assert!(wait_until(LONG, || none_held(&first)));
    cluster.await_master(3, &[1, 2, 3, 4, 5]);
    cluster.nodes[1].kill();
    assert!(wait_until(LONG, || none_held(&second)));
    assert!(third.iter().all(Lock::is_held));
    for lock in [&first[0], &second[0]] {
        lock.acquire(wait(LONG)).unwrap();
    }
    assert!(all_held(&third));
    cluster.nodes[0].cont();
}

/// While the slots of one master are unserved, the other masters grant no lock either. Held locks
/// there stay, except for their health checks.
#[test]
fn a_refused_acquire_in_a_failed_cluster_costs_no_other_lock() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let client = sharing_client(&cluster.url());
    let mut options = checked_every(Duration::ZERO);
    options.session_timeout(LONG * 100).unwrap();
    let locks = held_at(&cluster, &client, 1, &options);
    let late = client.lock(&cluster.name_at(1, "late"), options).unwrap();
    for at in [0, 3] {
        cluster.nodes[at].stop();
    }
    assert!(
        wait_until(LONG, || !is_up(&cluster.nodes[1])),
        "the master does not notice that the others are gone"
    );
    let error = late.acquire(wait(Duration::from_millis(500))).unwrap_err();
    assert!(error.is_retryable(), "{error}");
    for at in [0, 3] {
        cluster.nodes[at].cont();
    }
    assert!(wait_until(LONG, || is_up(&cluster.nodes[1])), "the cluster stays down");
    assert!(all_held(&locks));
    late.acquire(wait(LONG)).unwrap();
}

/// The channels of this master still work, but it refuses the write that goes with each health
/// check.
#[test]
fn a_master_without_a_majority_ends_all_its_locks() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let client = sharing_client(&cluster.url());
    let locks = held_at(&cluster, &client, 0, &checked_every(Duration::from_millis(500)));
    let losses: Vec<_> = locks.iter().map(watch).collect();
    for node in &cluster.nodes[1..6] {
        node.stop();
    }
    assert!(
        wait_until(LONG, || !is_up(&cluster.nodes[0])),
        "the master does not notice that the others are gone"
    );
    for losses in losses {
        let (_, loss) = losses.recv_timeout(LONG).expect("no loss was reported");
        assert_eq!(loss.reason, LossReason::Demoted, "{loss:?}");
    }
    for node in &cluster.nodes[1..6] {
        node.cont();
    }
}

/// One check covers all locks. It uses the channel of each lock in turn, and needs no more rights
/// than a lock does.
#[test]
fn one_health_check_covers_all_locks_with_the_documented_rule() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let file = include_str!("../rules/cluster.acl");
    let line = file.lines().find(|line| line.starts_with("ACL SETUSER portalock")).unwrap();
    let words: Vec<_> = line.split(' ').collect();
    for node in &cluster.nodes {
        node.run::<()>(&words);
    }
    let client = sharing_client(&cluster.url().replace("//", "//portalock:secret@"));
    let options = checked_every(Duration::from_millis(500));
    let hold = |number| {
        let name = cluster.name_at(0, &format!("jobs{number}-"));
        let lock = client.lock(&name, options.clone()).unwrap();
        lock.acquire(wait(LONG)).unwrap();
        lock
    };
    let locks: Vec<_> = (0..30).map(hold).collect();
    let published = || cluster.nodes[0].command_counts().get("spublish").copied().unwrap_or(0);
    let (begun, before) = (Instant::now(), published());
    // The checks of six intervals are counted.
    thread::sleep(Duration::from_millis(3_200));
    assert!(is_exact() || wait_until(LONG, || published() >= before + 2));
    let checks = published() - before;
    let intervals = begun.elapsed().as_millis() as u64 / 500;
    let most = if is_exact() { 9 } else { intervals + 3 };
    assert!((2..=most).contains(&checks), "{checks} checks");
    assert!(all_held(&locks));
}

/// Threads of two clients acquire and release while slots move. No acquire may fail from that, and
/// locks in other slots must stay.
#[test]
fn a_storm_of_acquires_succeeds_while_slots_move() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let clients = [sharing_client(&cluster.url()), sharing_client(&cluster.url_of(&[1]))];
    let options = checked_every(Duration::from_secs(1));
    let settled: Vec<_> =
        (0..3).map(|home| held_at(&cluster, &clients[0], home, &options)).collect();
    let names = ["storm-a", "storm-b", "storm-c"].map(|stem| cluster.name_at(0, stem));
    let (over, rounds) = (AtomicBool::new(false), AtomicU32::new(0));
    thread::scope(|scope| {
        for number in 0..9 {
            let lock = lock(&clients[number % 2], &names[number % 3]);
            let (over, rounds) = (&over, &rounds);
            scope.spawn(move || {
                while !over.load(SeqCst) {
                    lock.acquire(wait(LONG)).unwrap();
                    let released = lock.release();
                    assert!(released.is_ok() || !lock.is_held());
                    rounds.fetch_add(1, SeqCst);
                }
            });
        }
        let moves = catch_unwind(AssertUnwindSafe(|| {
            for turn in 0..24 {
                let (from, to) = (turn / 2 % 2, (turn / 2 + 1) % 2);
                cluster.move_slot(&names[turn % 2], from, to);
                // Paces the moves, so that acquires also succeed between them.
                thread::sleep(Duration::from_millis(40));
            }
        }));
        over.store(true, SeqCst);
        moves.unwrap();
    });
    println!("{} rounds", rounds.load(SeqCst));
    assert!(rounds.load(SeqCst) > 100, "too few rounds");
    for bystander in settled.iter().flatten() {
        bystander.verify(LONG).unwrap();
    }
    let alone = || (0..2).all(|at| names.iter().all(|name| cluster.members(at, name) == 0));
    assert!(wait_until(LONG, alone), "a member has not left its channel");
}

/// A node refuses the leave during a long script. Redis 7.2 to 8.0 also do while they move the
/// slot.
#[test]
fn a_refused_leave_costs_no_lock_of_another_slot() {
    needs!(ShardedPubsub);
    let cluster = Cluster::with(&[("lua-time-limit", "50"), ("cluster-node-timeout", "60000")]);
    let (node, client) = (&cluster.nodes[0], sharing_client(&cluster.url()));
    let mut options = LockOptions::new();
    // The move causes a pause of this length.
    options.session_timeout(LONG / 4).unwrap();
    let locks = held_at(&cluster, &client, 0, &options);

    let mut connection = node.connection();
    let script = thread::spawn(move || {
        redis::cmd("EVAL").arg("while true do end").arg(0).exec(&mut connection)
    });
    assert!(wait_until(LONG, || redis::cmd("PING").exec(&mut node.connection()).is_err()));
    locks[0].release_wait(LONG).unwrap();
    node.run::<()>(&["SCRIPT", "KILL"]);
    script.join().unwrap().unwrap_err();
    assert!(wait_until(LONG, || cluster.members(0, locks[0].name()) == 0));

    let name = locks[1].name();
    cluster.begin_move(name, 0, 1);
    locks[1].release_wait(LONG).unwrap();
    lone_lock(&cluster.url(), name).acquire(wait(LONG)).unwrap();
    for _ in 0..5 {
        locks[1].acquire(wait(LONG)).unwrap();
        locks[1].release_wait(LONG).unwrap();
    }
    assert!(wait_until(LONG, || node.shared_connections().len() <= 2));
    cluster.end_move(name, 0, 1);
    locks[1].acquire(wait(LONG)).unwrap();
    assert!(all_held(&locks[1..]));
}
