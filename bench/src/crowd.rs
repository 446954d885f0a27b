//! The processes in which many acquires contend for one lock.
use std::io::BufRead;
use std::time::Duration;

use portalock::{Client, ClientOptions, Mode, Wait};

use crate::acquires::Crowd;
use crate::own::raise_file_limit;
use crate::work::now;

fn client(url: &str) -> Client {
    raise_file_limit();
    let mut options = ClientOptions::new();
    // The waiters stand for separate processes, so each needs its own connection.
    options.pool_size(1024).unwrap();
    Client::new(url, options).unwrap()
}

fn await_line() {
    let _ = std::io::stdin().lock().read_line(&mut String::new());
}

/// Starts `count` acquires at a line on the standard input, with a pause of `gap` between them.
/// Each writer releases the lock at once. The readers hold it. After the last grant it prints
/// `[[begun, granted], ...]` in the order of the grants. A second line ends the process.
pub fn wait(url: &str, name: &str, count: usize, shared: bool, gap: Duration) {
    let mut crowd = Crowd::of(client(url), name, count);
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
