//! Whatever counter a ticket comes from, nobody starves.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use portalock::{LockOptions, Wait};

use super::NAME;
use crate::support::{Server, wait_until};
use crate::{LONG, client, ms};

const COUNTER: &str = "crowd-lock-line";
const WRITERS: u64 = 16;
const GRANTS: u64 = 500;
/// A waiter is passed once by each other writer, by the draws until the line is told, and by a line
/// again.
const MOST_PASSED: u64 = 10 * WRITERS;

/// Writers at these URLs take turns, and `fault` happens early. Returns the most grants during one
/// wait.
fn most_passed(urls: &[String], fault: impl FnOnce()) -> u64 {
    let grants = AtomicU64::new(0);
    let write = |url: &str| {
        let (lock, mut most) = (client(url).lock(NAME, LockOptions::new()).unwrap(), 0);
        while let before @ ..GRANTS = grants.load(SeqCst) {
            lock.acquire(Wait::For(LONG * 3)).unwrap();
            most = most.max(grants.fetch_add(1, SeqCst) - before);
            std::thread::sleep(ms(2));
            lock.release().unwrap();
        }
        most
    };
    std::thread::scope(|scope| {
        let urls = urls.iter().cycle().take(WRITERS as usize);
        let writers: Vec<_> = urls.map(|url| scope.spawn(|| write(url))).collect();
        assert!(wait_until(LONG, || grants.load(SeqCst) > 3 * WRITERS));
        fault();
        writers.into_iter().map(|writer| writer.join().unwrap()).max().unwrap()
    })
}

#[test]
fn nobody_starves_when_the_counter_is_lost_or_set() {
    for (before, after) in [("50000", None), ("9000000", None), ("0", Some("9000000"))] {
        let server = Server::start();
        server.run::<()>(&["SET", COUNTER, before]);
        let most = most_passed(&[server.url()], || match after {
            None => server.run(&["DEL", COUNTER]),
            Some(number) => server.run(&["SET", COUNTER, number]),
        });
        assert!(most <= MOST_PASSED, "from {before} to {after:?}: {most}");
    }
}

#[test]
fn nobody_starves_when_each_database_has_its_counter() {
    for ahead in ["50000", "9000000"] {
        let server = Server::start();
        server.run::<()>(&["SET", COUNTER, ahead]);
        let urls = [0, 1].map(|db| format!("redis://127.0.0.1:{}/{db}", server.port()));
        let most = most_passed(&urls, || {});
        assert!(most <= MOST_PASSED, "{ahead} ahead: {most}");
    }
}
