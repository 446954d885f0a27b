//! The round trips of recipes, which matter if the server is far away.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, Status, Wait};

use super::far_from;
use crate::support::network::Network;
use crate::support::proxy::Direction;
use crate::support::recipes::set;
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, client, ms};

const FAR: Duration = Duration::from_millis(200);

#[test]
fn single_attempts_get_all_permits_that_are_free() {
    let server = Server::with(&[]);
    let proxy = far_from(&server, ms(40));
    let permits: Vec<_> = (0..18)
        .map(|_| client(&proxy.url()).semaphore("gpu", 16, LockOptions::new()).unwrap())
        .collect();
    let outcomes: Vec<_> = thread::scope(|scope| {
        let tries: Vec<_> =
            permits.iter().map(|permit| scope.spawn(|| permit.try_acquire())).collect();
        tries.into_iter().map(|one| one.join().unwrap()).collect()
    });
    let refused: Vec<_> =
        outcomes.into_iter().filter_map(Result::err).map(|error| error.status()).collect();
    assert_eq!(refused, [Status::Locked; 2]);
}

/// One after the other, they would take three round trips each. Side by side they take about 30 in
/// all, as chance has it.
#[test]
fn a_crowd_takes_free_permits_side_by_side() {
    needs!(Resp3);
    let server = Server::with(&[]);
    let proxy = far_from(&server, FAR);
    let permit = |_| client(&proxy.url()).semaphore("gpu", 40, LockOptions::new()).unwrap();
    let permits: Vec<_> = (0..40).map(permit).collect();
    thread::scope(|scope| {
        for permit in &permits {
            scope.spawn(|| permit.acquire(Wait::For(FAR * 80)).unwrap());
        }
    });
    let slots: BTreeSet<_> = permits.iter().filter_map(Lock::slot).collect();
    assert_eq!(slots.len(), permits.len());
}

/// Each step would take 13 s with a round trip for each name.
#[test]
fn a_large_set_takes_few_round_trips_and_one_connection() {
    needs!(Resp3);
    let server = Server::with(&[]);
    let proxy = far_from(&server, FAR);
    let (own, names) = (client(&proxy.url()), (0..64).map(|n| (format!("{n}"), Mode::Exclusive)));
    let set = own.lock_set(names, LockOptions::new()).unwrap();
    for wait in [Wait::Once, Wait::For(LONG)] {
        let begun = Instant::now();
        set.acquire(wait).unwrap();
        set.verify(LONG).unwrap();
        set.release_wait(LONG).unwrap();
        // No delay excuses a round trip for each lock.
        assert!(begun.elapsed() < at_most(FAR * 25).min(FAR * 64), "{:?}", begun.elapsed());
    }
    assert_eq!(own.stats().unwrap().connections, 1);
}

#[test]
fn of_equal_sets_that_do_not_wait_one_is_granted() {
    let server = Server::with(&[]);
    let proxy = far_from(&server, FAR);
    let sets = [(); 3].map(|()| set(&client(&proxy.url()), &["a", "b", "c", "d"]));
    thread::scope(|scope| {
        for set in &sets {
            scope.spawn(|| set.try_acquire());
        }
    });
    assert_eq!(sets.iter().filter(|set| set.is_held()).count(), 1);
}

/// One set has `x`, and the other has `y` out of turn. Each hears that the other holds before any
/// of them lets go.
#[test]
fn of_two_sets_that_refuse_each_other_one_is_granted() {
    let server = Server::with(&[]);
    let [of_a, of_b] = [(); 2].map(|()| Network::to(&server.url(), &[server.port()]));
    let stage = Arc::new(AtomicU8::new(0));
    let reach =
        |stage: &AtomicU8, wanted| assert!(wait_until(LONG, || stage.load(SeqCst) >= wanted));
    let own = stage.clone();
    of_a.on_data(move |_, text| {
        if text.contains("SUBSCRIBE\r\n$1\r\ny") {
            reach(&own, 2);
        }
    });
    let own = stage.clone();
    of_b.on_data(move |direction, text| {
        if text.contains("SUBSCRIBE\r\n$1\r\nx") {
            reach(&own, 1);
        } else if direction == Direction::ToClient
            && text.contains("\r\nx-")
            && text.contains("\"held\"")
        {
            own.fetch_max(2, SeqCst);
            reach(&own, 3);
        }
    });
    let (a, b) =
        (set(&client(&of_a.url), &["a", "x", "y"]), set(&client(&of_b.url), &["b", "x", "y"]));
    let outcomes = thread::scope(|scope| {
        let second = scope.spawn(|| b.try_acquire());
        assert!(wait_until(LONG, || server.members("y") == 1));
        let first = scope.spawn(|| a.try_acquire());
        assert!(wait_until(LONG, || server.members("x") == 1));
        stage.store(1, SeqCst);
        let first = first.join().unwrap();
        stage.store(3, SeqCst);
        [first, second.join().unwrap()]
    });
    assert_eq!(outcomes.iter().filter(|outcome| outcome.is_ok()).count(), 1, "{outcomes:?}");
}

#[test]
fn single_attempts_behind_many_counts_do_not_blame_the_server() {
    // With RESP2, each of the joins takes round trips of its own.
    needs!(Resp3);
    let server = Server::with(&[]);
    let proxy = far_from(&server, FAR);
    // A count has `unavailable_timeout`, which is the subject here. The whole attempt has little
    // more than `connect_timeout`, and a busy machine needs longer than the default for all 800.
    let patient = ClientOptions::new().connect_timeout(3 * LONG).unwrap().clone();
    let client = Client::new(&proxy.url(), patient).unwrap();
    let (ends, ended) = std::sync::mpsc::channel();
    let options = crate::support::crowd::options().session_timeout(LONG).unwrap().clone();
    let permits = Vec::from_iter(
        (0..800)
            .map(|number| client.semaphore(&format!("gpu-{number}"), 2, options.clone()).unwrap()),
    );
    for permit in &permits {
        let ends = ends.clone();
        permit
            .start_acquire(None, Wait::Once, Some(Box::new(move |end| _ = ends.send(end.clone()))))
            .unwrap();
    }
    for _ in &permits {
        ended.recv_timeout(3 * LONG).unwrap().unwrap();
    }
}

#[test]
fn a_kept_connection_leaves_a_question_its_whole_time() {
    // The time is enough for one round trip, and a RESP2 login takes more.
    needs!(Hello);
    let server = Server::with(&[]);
    let proxy = far_from(&server, FAR * 10);
    let client = client(&proxy.url());
    for _ in 0..2 {
        assert!(client.holders("job", FAR * 19).unwrap().is_empty());
    }
}

#[test]
fn the_list_shows_a_semaphore_whose_holder_changes_its_slot_meanwhile() {
    let server = Server::with(&[]);
    let network = Network::to(&server.tcp_url(), &[server.port()]);
    let [first, second] =
        [(); 2].map(|()| client(&server.url()).semaphore("gpu", 2, LockOptions::new()).unwrap());
    first.acquire(Wait::For(LONG)).unwrap();
    network.on_data(move |_, data| {
        if data.contains("PUBLISH") && first.is_held() {
            second.acquire(Wait::For(LONG)).unwrap();
            first.release_wait(LONG).unwrap();
        }
    });
    let locks = client(&network.url).list("gpu", LONG).unwrap();
    assert_eq!(Vec::from_iter(locks.iter().map(|lock| lock.holders.len())), [1]);
}
