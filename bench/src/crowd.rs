//! The processes in which many acquires contend for one lock.
use std::io::BufRead;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use portalock::{Client, ClientOptions, LockOptions, Mode, Status, Wait};

use crate::acquires::Crowd;
use crate::own::raise_file_limit;
use crate::work::now;

fn client(url: &str, connections: usize) -> Client {
    raise_file_limit();
    let mut options = ClientOptions::new();
    options.pool_size(connections).unwrap();
    Client::new(url, options).unwrap()
}

fn await_line() {
    let _ = std::io::stdin().lock().read_line(&mut String::new());
}

/// Starts `count` acquires at a line on the standard input, with a pause of `gap` between them.
/// Each writer releases the lock at once. The readers hold it. After the last grant it prints
/// `[[begun, granted], ...]` in the order of the grants. A second line ends the process.
pub fn wait(url: &str, name: &str, count: usize, shared: bool, gap: Duration) {
    let mut crowd = Crowd::of(client(url, 1), name, count);
    println!("ready");
    await_line();
    let mode = if shared { Mode::Shared } else { Mode::Exclusive };
    let mut begun = Vec::new();
    for _ in 0..count {
        begun.push(now());
        crowd.begin_next(mode, Wait::Forever);
        if !gap.is_zero() {
            std::thread::sleep(gap);
        }
    }
    let serve = |_| {
        let (number, outcome) = crowd.next();
        outcome.unwrap();
        let granted = now();
        if !shared {
            crowd.locks[number].release().unwrap();
        }
        [begun[number], granted]
    };
    let served: Vec<_> = (0..count).map(serve).collect();
    println!("{}", serde_json::to_string(&served).unwrap());
    await_line();
}

/// Starts `count` threads. Each one makes a lock object, acquires with a deadline, holds and
/// releases, again and again. It prints `[grants, timeouts, other failures]` for a time span that
/// begins half a second after the line on the standard input.
pub fn deadlines(
    url: &str,
    name: &str,
    count: usize,
    deadline: Duration,
    hold: Duration,
    span: Duration,
) {
    let client = client(url, count);
    let [grants, timeouts, failures] = [const { AtomicU64::new(0) }; 3];
    let over = AtomicBool::new(false);
    let work = || {
        while !over.load(Ordering::Relaxed) {
            let lock = client.lock(name, LockOptions::new()).unwrap();
            match lock.acquire(Wait::For(deadline)) {
                Ok(()) => {
                    std::thread::sleep(hold);
                    lock.release().unwrap();
                    grants.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) if error.status() == Status::Timeout => {
                    timeouts.fetch_add(1, Ordering::Relaxed);
                }
                // The client may give up a connection if a busy server does not answer in time.
                Err(_) => drop(failures.fetch_add(1, Ordering::Relaxed)),
            }
        }
    };
    println!("ready");
    await_line();
    let so_far = || [&grants, &timeouts, &failures].map(|count| count.load(Ordering::Relaxed));
    std::thread::scope(|scope| {
        (0..count).for_each(|_| drop(scope.spawn(work)));
        std::thread::sleep(Duration::from_millis(500));
        let before = so_far();
        std::thread::sleep(span);
        let after = so_far();
        over.store(true, Ordering::Relaxed);
        let rise = |i: usize| after[i] - before[i];
        println!("[{}, {}, {}]", rise(0), rise(1), rise(2));
    });
}
