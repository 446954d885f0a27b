//! A master has to prove by a majority of the sentinels that it is the master, and since when.

use std::collections::HashMap;
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use portalock::{LockOptions, Status, Wait};

use crate::support::fake::Fake;
use crate::support::locks::{client, watch};
use crate::support::network::Network;
use crate::support::proxy::BOTH_WAYS;
use crate::support::reconnect::holds::patient;
use crate::support::reconnect::{GRACE, options, settle};
use crate::support::sentinel::{Estate, MASTER, Sentinel};
use crate::support::wait_until;

const LONG: Duration = Duration::from_secs(60);

fn number(sentinel: &Sentinel, field: &str) -> u64 {
    let about: HashMap<String, String> = sentinel.ask(&["SENTINEL", "MASTER", MASTER]).unwrap();
    about[field].parse().unwrap()
}

#[test]
fn exclusion_holds_when_the_sentinels_go_back_to_a_master_that_was_never_demoted() {
    let mut estate = Estate::start().with_one_candidate();
    settle(&estate.servers[0]);
    let first_id: String = estate.servers[0].run(&["GET", "portalock-master"]);
    estate.servers[0].stop();
    estate.await_master(&estate.servers[1]);
    let has_switched = |sentinel| number(sentinel, "port") == u64::from(estate.servers[1].port());
    assert!(wait_until(LONG, || estate.sentinels.iter().all(has_switched)));
    let info: String = estate.servers[1].run(&["INFO", "replication"]);
    let id = info.lines().find_map(|line| line.strip_prefix("master_replid:")).unwrap();
    let long_ago = format!("{id}{:016x} 0", number(&estate.sentinels[2], "config-epoch"));
    estate.servers[1].run::<()>(&["SET", "sentinel:portalock-master", &long_ago]);

    let ports: Vec<_> =
        estate.sentinels.iter().map(Sentinel::port).chain([estate.servers[1].port()]).collect();
    let network = Network::to(&estate.url(), &ports);
    let holder = client(&network.url).lock("job", patient()).unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    let losses = watch(&holder);
    network.silence(BOTH_WAYS);
    estate.servers[1].kill();
    estate.servers[0].cont();
    estate.await_master(&estate.servers[0]);

    let (next, (sender, granted)) =
        (client(&estate.url()).lock("job", patient()).unwrap(), channel());
    let done = move |_: &portalock::Result<()>| sender.send(Instant::now()).unwrap_or(());
    next.start_acquire(None, Wait::Forever, Some(Box::new(done))).unwrap();
    assert!(wait_until(LONG, || estate.servers[0].members("job") == 1));
    let info: String = estate.servers[0].run(&["INFO", "replication"]);
    assert!(info.contains(&format!("master_replid:{}", &first_id[..40])), "it was demoted");
    losses.recv_timeout(LONG).unwrap();
    assert!(granted.recv_timeout(GRACE).is_err(), "a grant within the grace");
}

#[test]
fn exclusion_holds_beside_a_lone_sentinel_that_has_restarted_or_stood_still() {
    let is_left_alone = |disturb: fn(&mut Sentinel)| {
        let mut estate = Estate::start();
        settle(&estate.servers[0]);
        // For so long it takes the others for alive.
        let slow = ["SENTINEL", "SET", MASTER, "down-after-milliseconds", "60000"];
        estate.sentinels[0].ask::<()>(&slow).unwrap();
        let (mut brief, url) = (options(), estate.url());
        brief.session_timeout(Duration::from_secs(1)).unwrap();
        let holder = client(&url).lock("job", brief.clone()).unwrap();
        holder.acquire(Wait::For(LONG)).unwrap();
        let losses = watch(&holder);
        // The others may have replaced the master by now.
        for sentinel in &mut estate.sentinels[1..] {
            sentinel.kill();
        }
        disturb(&mut estate.sentinels[0]);
        let has_quorum =
            || estate.sentinels[0].ask::<String>(&["SENTINEL", "CKQUORUM", MASTER]).is_ok();
        assert!(wait_until(LONG, has_quorum));

        let error = client(&url).lock("other", brief).unwrap().try_acquire().unwrap_err();
        assert!(
            error.status() == Status::Unreachable && error.message().contains("no majority"),
            "{error}"
        );
        losses.recv_timeout(LONG).unwrap();
        assert!(has_quorum());
        // A URL that names too few has to believe it.
        client(&estate.url_of(&[0])).lock("other", options()).unwrap().try_acquire().unwrap();
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            is_left_alone(|sentinel| {
                sentinel.stop();
                // A sentinel that has stood still for over two seconds enters its TILT mode.
                thread::sleep(Duration::from_millis(2_200));
                sentinel.cont();
            });
        });
        is_left_alone(|sentinel| {
            sentinel.kill();
            sentinel.start();
        });
    });
}

#[test]
fn the_pause_of_a_new_master_runs_from_the_failover() {
    let estate = Estate::start();
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    let mut brief = options();
    brief.session_timeout(Duration::from_secs(1)).unwrap();
    // The reservation time is 6.9 s.
    let is_over = |sentinel| {
        number(sentinel, "port") == u64::from(estate.servers[1].port())
            && number(sentinel, "role-reported-time") > 7_000
    };
    assert!(wait_until(LONG, || estate.sentinels.iter().all(is_over)));
    let lock = client(&estate.url()).lock("job", brief).unwrap();
    lock.acquire(Wait::For(Duration::from_secs(5))).unwrap();
}

#[test]
fn a_single_attempt_waits_for_the_votes_after_a_pause() {
    let estate = Estate::start();
    let ignoring = format!("{}?sentinel_majority=ignored", estate.url());
    std::thread::scope(|scope| {
        for (name, url) in [("all", estate.url()), ("one", estate.url_of(&[0])), ("any", ignoring)]
        {
            scope.spawn(move || {
                client(&url).lock(name, options()).unwrap().acquire(Wait::Once).unwrap()
            });
        }
    });
}

/// This is what a client sees that is cut off with them.
#[test]
fn two_of_five_sentinels_that_have_forgotten_the_others_are_no_majority() {
    let mut estate = Estate::start();
    settle(&estate.servers[0]);
    estate.sentinels[2].kill();
    let few = &estate.sentinels[..2];
    for sentinel in few {
        sentinel.ask::<u64>(&["SENTINEL", "RESET", MASTER]).unwrap();
    }
    assert!(wait_until(LONG, || few.iter().all(|one| number(one, "num-other-sentinels") == 1)));
    let silent = [0; 3].map(|_| Fake::silent());
    let url_of = |count: usize| {
        let others = silent[..count - 2].iter().map(|one| format!(",{}", one.address));
        let end = format!("/{MASTER}");
        estate.url_of(&[0, 1]).replace(&end, &(others.collect::<String>() + &end))
    };
    client(&url_of(3)).lock("job", options()).unwrap().acquire(Wait::For(LONG)).unwrap();
    let minority = client(&url_of(5)).lock("free", options()).unwrap();
    let error = minority.acquire(Wait::For(Duration::from_secs(3))).unwrap_err();
    assert_eq!(error.status(), Status::Unreachable, "{error}");
    assert!(error.message().contains("3 of the URL's addresses do not answer"), "{error}");
}

#[test]
fn exclusion_holds_if_an_operator_lowers_down_after_while_a_job_holds() {
    let mut estate = Estate::start();
    settle(&estate.servers[0]);
    let set = |sentinel: &Sentinel, millis| {
        sentinel
            .ask::<()>(&["SENTINEL", "SET", MASTER, "down-after-milliseconds", millis])
            .unwrap();
    };
    for sentinel in &estate.sentinels {
        set(sentinel, "600000");
    }
    let ports: Vec<_> =
        estate.sentinels.iter().map(Sentinel::port).chain([estate.servers[0].port()]).collect();
    let network = Network::to(&estate.url(), &ports);
    let usual = LockOptions::new().reconnect(true).clone();
    let holder = client(&network.url).lock("job", usual.clone()).unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    let losses = watch(&holder);
    assert!(holder.certain_for() > Some(Duration::from_secs(600)));

    // The holder follows the first sentinel, and a new client may ask any.
    set(&estate.sentinels[2], "1500");
    assert!(wait_until(LONG, || holder.certain_for() <= Some(Duration::from_secs(6))));
    holder.verify(LONG).unwrap();
    network.silence(BOTH_WAYS);
    estate.servers[0].restart();
    let next = client(&estate.url_of(&[2, 1, 0])).lock("job", usual).unwrap();
    next.acquire(Wait::For(LONG)).unwrap();
    assert!(losses.try_recv().is_ok() && !holder.is_held());
}
