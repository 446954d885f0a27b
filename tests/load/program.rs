//! A process with one client and many locks. Like a daemon, it wants all of them, and asks again
//! for each that it loses.

use std::fmt;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use portalock::{Client, ClientOptions, Lock, LockOptions, Wait};
use serde_json::{Value, json};

use crate::support::process::LONG;
use crate::support::worker::{ENTRY, MARK, Worker};
use crate::system_calls::{
    self, CONNECTS, LOOKUP_MS, MOST_DESCRIPTORS, MOST_LOOKUPS, MOST_THREADS, THREAD_STARTS,
    USUAL_LOOKUP_MS,
};

const JOB: &str = "PORTALOCK_LOAD_JOB";

#[derive(Clone, Copy)]
pub struct Kind {
    pub shared: bool,
    pub reconnect: bool,
}

impl Kind {
    pub const ALL: [Self; 4] = [
        Self { shared: false, reconnect: false },
        Self { shared: false, reconnect: true },
        Self { shared: true, reconnect: false },
        Self { shared: true, reconnect: true },
    ];
    pub const WITH_RECONNECT: [Self; 2] =
        [Self { shared: false, reconnect: true }, Self { shared: true, reconnect: true }];
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let connections = if self.shared { "shared" } else { "default" };
        write!(f, "{connections}, {}", if self.reconnect { "reconnect" } else { "plain" })
    }
}

pub fn lock_names(locks: u64) -> impl Iterator<Item = String> {
    (0..locks).map(|number| format!("job{number}"))
}

/// The test's side of the process.
pub struct Program(pub Worker);

impl Program {
    pub fn start(url: &str, kind: Kind, locks: u64, session: Duration) -> Self {
        let job = json!({
            "url": url,
            "shared": kind.shared,
            "reconnect": kind.reconnect,
            "locks": locks,
            "session_ms": session.as_millis(),
        });
        let mut command = Command::new(std::env::current_exe().unwrap());
        Self(Worker::spawn_program(command.args(ENTRY).env(JOB, job.to_string())))
    }

    /// Returns one of the client's statistics, or of the counts in [`serve`].
    pub fn count(&mut self, name: &str) -> u64 {
        self.0.tell(name);
        self.0.line(LONG).expect("the program does not answer").parse().unwrap()
    }

    /// Closes all locks. The client stays.
    pub fn close_locks(&mut self) {
        self.count("close");
    }
}

/// Runs the process. In the test run itself it returns at once.
pub fn serve() {
    let Ok(job) = std::env::var(JOB) else { return };
    let job: Value = serde_json::from_str(&job).unwrap();
    let (mut client_options, mut options) = (ClientOptions::new(), LockOptions::new());
    client_options.shared_connection(job["shared"] == true);
    options.reconnect(job["reconnect"] == true);
    options.session_timeout(Duration::from_millis(job["session_ms"].as_u64().unwrap())).unwrap();
    let client = Client::new(job["url"].as_str().unwrap(), client_options).unwrap();
    let names = lock_names(job["locks"].as_u64().unwrap());
    let locks: Vec<_> =
        names.map(|name| Arc::new(client.lock(&name, options.clone()).unwrap())).collect();
    for lock in &locks {
        let weak = Arc::downgrade(lock);
        lock.on_lost(Some(Box::new(move |_| acquire(&weak))));
        acquire(&Arc::downgrade(lock));
    }
    for order in std::io::stdin().lines().map_while(Result::ok) {
        let count = match order.as_str() {
            "close" => {
                for lock in &locks {
                    lock.close();
                }
                locks.len() as u64
            }
            "silence DNS" => LOOKUP_MS.swap(3_000, Relaxed),
            "mend DNS" => LOOKUP_MS.swap(USUAL_LOOKUP_MS, Relaxed),
            "most look-ups" => MOST_LOOKUPS.load(Relaxed),
            "connects" => CONNECTS.load(Relaxed),
            "thread starts" => THREAD_STARTS.load(Relaxed),
            "threads" => system_calls::threads(),
            "most threads" => MOST_THREADS.load(Relaxed),
            "descriptors" => system_calls::descriptors(),
            "most descriptors" => MOST_DESCRIPTORS.load(Relaxed),
            _ => client.stats().unwrap().numbers().find(|(name, _)| *name == order).unwrap().1,
        };
        println!("{MARK}{count}");
    }
}

fn acquire(lock: &Weak<Lock>) {
    let Some(lock) = lock.upgrade() else { return };
    // This takes note of a loss, if there is one.
    let _ = lock.release();
    let report = |outcome: &portalock::Result<()>| {
        if let Err(error) = outcome {
            eprintln!("an acquire has failed: {error}");
        }
    };
    report(&lock.start_acquire(None, Wait::Forever, Some(Box::new(report))));
}
