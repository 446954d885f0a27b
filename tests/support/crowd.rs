//! Many acquires of one lock at a time, in one process. The bench uses this, too.
#![allow(dead_code)]

use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, EventKind, Lock, LockOptions, Mode, Result, Wait};

/// A time limit that is longer than any acquire waits with the default times.
const STUCK: Duration = Duration::from_secs(120);

/// Returns by which factor a sanitizer slows this process down, as `./dev sanitize` says. Otherwise
/// that is 1.
pub fn slowdown() -> u32 {
    std::env::var("PORTALOCK_SLOWDOWN").map_or(1, |factor| factor.parse().unwrap())
}

/// Returns the default options, with times that are longer by the [`slowdown`]. One thread checks
/// all connections of a process. Under a sanitizer it cannot serve a thousand of them in the
/// default session timeout.
pub fn options() -> LockOptions {
    let mut options = LockOptions::new();
    if slowdown() > 1 {
        options.session_timeout(Duration::from_secs(4) * slowdown()).unwrap();
        options.unavailable_timeout(Duration::from_secs(1) * slowdown()).unwrap();
    }
    options
}

/// Several acquires of one client.
pub struct Crowd {
    pub client: Client,
    pub locks: Vec<Lock>,
    /// The start of each acquire.
    pub begun: Vec<Instant>,
}

impl Crowd {
    /// Creates `count` locks, each with its own connection. No acquire starts yet.
    pub fn at(url: &str, name: &str, count: usize) -> Self {
        let mut options = ClientOptions::new();
        options.pool_size(1024).unwrap();
        Self::of(Client::new(url, options).unwrap(), name, count)
    }

    /// Creates `count` locks of this client.
    pub fn of(client: Client, name: &str, count: usize) -> Self {
        client.event_descriptor().unwrap();
        let lock = |number| {
            let lock = client.lock(name, options()).unwrap();
            lock.set_tag(number);
            lock
        };
        let locks = (0..count).map(lock).collect();
        Self { client, locks, begun: Vec::new() }
    }

    /// Starts all acquires at once.
    pub fn begin(&mut self, mode: Mode, wait: Wait) {
        while self.begun.len() < self.locks.len() {
            self.begin_next(mode, wait);
        }
    }

    /// Starts the next acquire.
    pub fn begin_next(&mut self, mode: Mode, wait: Wait) {
        let lock = &self.locks[self.begun.len()];
        self.begun.push(Instant::now());
        lock.start_acquire(Some(mode), wait, None).unwrap();
    }

    /// Returns the number and the result of the next acquire that ends.
    pub fn next(&self) -> (usize, Result<()>) {
        loop {
            let event = self
                .client
                .next_event(Some(STUCK * slowdown()))
                .unwrap()
                .expect("no acquire has ended in time");
            match event.kind {
                EventKind::Acquired(outcome) => return (event.tag, outcome),
                EventKind::Lost(loss) => panic!("{loss:?}"),
                _ => {}
            }
        }
    }

    /// Waits until `ended` acquires have ended. Returns how many of them have got the lock.
    pub fn granted(&self, ended: usize) -> usize {
        let mut granted = 0;
        for _ in 0..ended {
            if self.next().1.is_ok() {
                granted += 1;
            }
        }
        granted
    }

    /// Serves `count` acquires. Each one releases the lock at once. Returns their numbers in the
    /// order in which they were served.
    pub fn drain(&self, count: usize) -> Vec<usize> {
        self.serve(count, |_| {})
    }

    /// Does the same as [`drain`](Self::drain), and calls `section` for each holder.
    pub fn serve(&self, count: usize, section: impl Fn(usize)) -> Vec<usize> {
        let serve = |_| {
            let (number, outcome) = self.next();
            outcome.unwrap();
            section(number);
            self.locks[number].release().unwrap();
            number
        };
        (0..count).map(serve).collect()
    }

    /// Returns the longest time by which an acquire was overtaken. See [`overtaken_by`].
    pub fn overtaken_by(&self, served: &[usize]) -> Duration {
        overtaken_by(&self.begun, served)
    }
}

/// Returns the longest time by which an acquire was overtaken: another one started later and was
/// served earlier. Acquires that start within a few round trips of each other may be served in any
/// order.
pub fn overtaken_by(begun: &[Instant], served: &[usize]) -> Duration {
    let mut latest = begun[served[0]];
    let by_one_before = |number: &usize| {
        latest = latest.max(begun[*number]);
        latest - begun[*number]
    };
    served.iter().map(by_one_before).max().unwrap_or_default()
}
