//! Observers of a lock that is handed over without a pause.

use std::sync::atomic::{AtomicBool, Ordering};

use portalock::{Client, State, Wait};

use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, sharing_client};

/// More than there are seats, so that some waiter always moves from the line to the lock channel.
const WRITERS: usize = 10;

fn check_observer(connect: fn(&str) -> Client) {
    let (server, is_over) = (Server::start(), AtomicBool::new(false));
    let clients: Vec<_> = (0..WRITERS).map(|_| connect(&server.url())).collect();
    let observer = client(&server.url());
    let answers = std::thread::scope(|scope| {
        for own in &clients {
            let (lock, is_over) = (lock(own, "busy"), &is_over);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    lock.acquire(Wait::For(LONG)).unwrap();
                    lock.release().unwrap();
                }
            });
        }
        wait_until(LONG, || clients.iter().all(|own| own.stats().unwrap().hand_overs > 0));
        let answers: Result<Vec<_>, _> = (0..50).map(|_| observer.holders("busy", LONG)).collect();
        is_over.store(true, Ordering::Relaxed);
        answers
    });
    let answers = answers.unwrap();
    assert!(answers.iter().any(|members| members.len() > 5), "there was no line: {answers:?}");
    for members in answers {
        let holders = members.iter().filter(|member| member.state == State::Held);
        assert!(holders.count() <= 1, "{members:?}");
    }
}

#[test]
fn every_probe_of_a_busy_lock_has_a_result() {
    check_observer(client);
}

#[test]
fn every_probe_of_a_busy_lock_on_shared_connections_has_a_result() {
    check_observer(sharing_client);
}
