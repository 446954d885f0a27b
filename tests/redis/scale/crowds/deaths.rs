//! Processes of a long queue that are killed or cut off.

use std::sync::mpsc::channel;
use std::time::Duration;

use portalock::{LockOptions, Wait};

use super::{NAME, held, meter};
use crate::support::cut_off::Topology;
use crate::support::proxy::{BOTH_WAYS, Direction};
use crate::support::timing::at_most;
use crate::support::worker::{PATIENT, Worker};
use crate::support::{Server, wait_until};
use crate::{LONG, client, ms};

/// The longest time to the next grant, on a quiet machine.
const WORST: Duration = Duration::from_millis(2_500);

/// Starts processes one after the other. The first one holds the lock.
fn queue(server: &Server, count: u64) -> Vec<Worker> {
    let come = |ahead| {
        let mut worker = Worker::spawn_with(&server.url(), NAME, PATIENT);
        worker.tell("x 60000");
        match ahead {
            0 => _ = worker.await_line("got x", LONG),
            _ => server.await_waiters(NAME, ahead),
        }
        worker
    };
    (0..count).map(come).collect()
}

/// The next worker that gets the lock, and the time this takes.
fn next(workers: &[Worker]) -> (usize, Duration) {
    let (next, took) = Worker::await_one(workers, "got x", LONG);
    println!("{next} after {took:?}");
    assert!(took < at_most(WORST), "{took:?}");
    (next, took)
}

#[test]
fn the_first_waiter_of_a_long_line_follows_a_killed_holder() {
    let server = Server::start();
    let mut workers = queue(&server, 16);
    let mut took: Vec<_> = (0..7)
        .map(|holder| {
            workers[holder].kill();
            let (next, took) = next(&workers);
            assert_eq!(next, holder + 1);
            took
        })
        .collect();
    took.sort();
    assert!(took[3] < at_most(ms(200)), "{took:?}");
}

/// Kills neighbours in the line, and later the holder with the waiters behind it. If all members of
/// the lock channel die, no waiter is called. Then the first one that looks calls the next.
#[test]
fn killed_neighbours_in_the_line_are_passed_over() {
    let server = Server::start();
    let mut workers = queue(&server, 16);
    for worker in &mut workers[4..10] {
        worker.kill();
    }
    for (number, expected) in [(0, 1), (1, 2), (2, 3), (3, 10)] {
        workers[number].expect("r", "released");
        assert_eq!(next(&workers).0, expected);
    }
    let mut alive = vec![10, 11, 12, 13, 14, 15];
    for count in [2, 3] {
        for number in alive.drain(..count) {
            workers[number].kill();
        }
        let holder = next(&workers).0;
        alive.retain(|number| *number != holder);
        alive.insert(0, holder);
    }
}

#[test]
fn a_waiter_gets_past_a_long_line_of_a_dead_host() {
    let server = Server::start();
    let (holder, network) = (held(&server), Topology::of(&server).network());
    let waiter = |url: &str, ahead: usize| {
        let lock = client(url).lock(NAME, LockOptions::new()).unwrap();
        lock.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
        meter(&server).settle(NAME, ahead + 1);
        lock
    };
    let _dead: Vec<_> = (1..=60).map(|ahead| waiter(&network.url, ahead)).collect();
    let (of_living, (sender, pongs)) = (Topology::of(&server).network(), channel());
    of_living.on_data(move |direction, text| {
        if direction == Direction::ToClient && text.contains(r#""state":"#) {
            _ = sender.send(());
        }
    });
    let living = waiter(&of_living.url, 61);
    // The host dies after it has answered the newcomer's first liveness check.
    pongs.recv_timeout(LONG).expect("no member answers the newcomer");
    network.silence(BOTH_WAYS);
    holder.release().unwrap();
    assert!(wait_until(LONG * 2, || living.is_held()));
    network.mend();
}
