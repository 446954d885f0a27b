//! The waiters of a semaphore get their permits by offers.

use std::collections::BTreeSet;
use std::time::Duration;

use portalock::{Lock, LockOptions, Wait};

use super::locks::client;
use super::{Server, wait_until};

const LONG: Duration = Duration::from_secs(30);
pub const NAME: &str = "jobs";
const PERMITS: u32 = 8;

/// Returns the holder of all permits, and a waiter for each, in the order of their tickets. `home`
/// is the master of the name.
pub fn full_queue(url: &str, home: &Server) -> (Lock, Vec<Lock>) {
    let mut options = LockOptions::new();
    // A move of the hash slot causes a pause of this length.
    options.session_timeout(LONG / 3).unwrap();
    let holder = client(url)
        .semaphore(NAME, PERMITS, options.clone().take(PERMITS).unwrap().clone())
        .unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    let waiter = |ahead| {
        let permit = client(url).semaphore(NAME, PERMITS, options.clone()).unwrap();
        permit.start_acquire(None, Wait::Forever, Some(Box::new(|_| {}))).unwrap();
        assert!(wait_until(LONG, || tickets(url, home) > ahead));
        permit
    };
    (holder, (0..PERMITS as usize).map(waiter).collect())
}

/// Counts the waiters that have a ticket.
pub fn tickets(url: &str, home: &Server) -> usize {
    let list = if url.contains("cluster") { "SHARDCHANNELS" } else { "CHANNELS" };
    home.run::<Vec<String>>(&["PUBSUB", list, "jobs-permits-0*-0000000100000000*"]).len()
}

/// Frees all permits, and waits until each waiter has another one.
pub fn serve_all((holder, waiters): (Lock, Vec<Lock>)) {
    drop(holder);
    assert!(wait_until(LONG, || waiters.iter().all(Lock::is_held)));
    assert_eq!(waiters.iter().filter_map(Lock::slot).collect::<BTreeSet<_>>().len(), waiters.len());
}

/// Checks that the server runs the script for this user, and that nothing of it stays.
pub fn check_offers(url: &str, home: &Server) {
    let queue = full_queue(url, home);
    let [key] = &home.run::<Vec<String>>(&["KEYS", "jobs-permits-0*"])[..] else {
        panic!("the queue is one key")
    };
    serve_all(queue);
    let stored: String = home.run(&["GET", key]);
    let numbers: Vec<u64> = stored.split(' ').take(3).map(|word| word.parse().unwrap()).collect();
    assert_eq!(
        numbers[1..],
        [numbers[0] + u64::from(PERMITS), numbers[1] - 1],
        "all tickets are served"
    );
    assert!(home.run::<i64>(&["TTL", key]) > 0 && wait_until(LONG, || tickets(url, home) == 0));
}
