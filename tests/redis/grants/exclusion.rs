//! Only one process at a time holds the lock, and waiters get it in the order in which they came.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use crate::support::timing::at_most;
use crate::support::worker::{PATIENT, Worker};
use crate::support::{Server, wait_until};
use crate::{LONG, lone_lock, ms, wait};

const PROCESSES: usize = 8;
const SECTIONS_EACH: usize = 250;

#[test]
fn eight_processes_never_hold_a_lock_together() {
    let server = Server::start();
    let mut workers: Vec<_> =
        (0..PROCESSES).map(|_| Worker::spawn(&server.url(), "jobs")).collect();
    let begun = Instant::now();
    for worker in &mut workers {
        worker.tell(&format!("sections {SECTIONS_EACH} {}", server.dir().display()));
    }
    for worker in &workers {
        worker.await_line("done", LONG * 3);
    }
    println!("{} sections took {:?}", PROCESSES * SECTIONS_EACH, begun.elapsed());
    let served = read_journal(&server.dir().join("journal"));
    assert_eq!(served.len(), PROCESSES);
    assert!(served.values().all(|count| *count == SECTIONS_EACH), "{served:?}");
}

/// The number of sections of each process. Panics if two sections overlap.
fn read_journal(path: &Path) -> BTreeMap<String, usize> {
    let journal = std::fs::read_to_string(path).unwrap();
    let mut served = BTreeMap::new();
    let mut inside = None;
    for (number, line) in journal.lines().enumerate() {
        let (what, pid) = line.split_once(' ').unwrap();
        match (what, inside.take()) {
            ("enter", None) => inside = Some(pid),
            ("leave", Some(holder)) if holder == pid => {
                *served.entry(pid.to_owned()).or_default() += 1;
            }
            (_, holder) => panic!("line {number}: {line:?} while {holder:?} held the lock"),
        }
    }
    assert_eq!(inside, None);
    served
}

#[test]
fn twenty_processes_are_served_in_order() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    let path = server.dir().join("turns");
    let mut workers: Vec<_> = (0..20).map(|_| Worker::spawn(&server.url(), "jobs")).collect();
    for worker in &mut workers {
        worker.expect("hello", "hello"); // it runs, and obeys the next order at once
    }
    holder.acquire(wait(5_000)).unwrap();
    for (number, worker) in workers.iter_mut().enumerate() {
        worker.tell(&format!("turn {number} {}", path.display()));
        server.await_waiters("jobs", number as u64 + 1);
    }
    holder.release().unwrap();
    for worker in &workers {
        worker.await_line("done", LONG);
    }
    let turns = std::fs::read_to_string(path).unwrap();
    let turns: Vec<usize> = turns.lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(turns, Vec::from_iter(0..20));
}

#[test]
fn twenty_threads_of_one_client_are_served_in_order() {
    let server = Server::start();
    let client = crate::support::locks::roomy_client(&server.url());
    let holder = crate::lock(&client, "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let turns = std::sync::Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for number in 0..20 {
            let (client, turns) = (&client, &turns);
            scope.spawn(move || {
                let lock = crate::lock(client, "jobs");
                lock.acquire(wait(20_000)).unwrap();
                turns.lock().unwrap().push(number);
                lock.release().unwrap();
            });
            server.await_waiters("jobs", number as u64 + 1);
        }
        holder.release().unwrap();
    });
    let turns = turns.into_inner().unwrap();
    assert_eq!(turns, Vec::from_iter(0..20));
}

#[test]
fn a_waiter_that_gives_up_does_not_delay_the_next() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(wait(5_000)).unwrap();
    let mut first = Worker::spawn_with(&server.url(), "jobs", PATIENT);
    let mut second = Worker::spawn_with(&server.url(), "jobs", PATIENT);
    // The second one has to be running, so that it joins before the first one gives up.
    second.expect("hello", "hello");
    first.tell("x 2000");
    assert!(wait_until(LONG, || server.members("jobs") == 2));
    second.tell("x 20000");
    assert!(wait_until(LONG, || server.members("jobs") == 3));
    first.await_line("Timeout", LONG);
    holder.release().unwrap();
    let waited = second.await_line("got x", LONG);
    assert!(waited < at_most(ms(250)), "{waited:?}");
}
