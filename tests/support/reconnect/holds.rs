//! Holds that have to outlive a change of their master, each with a writer that waits.

use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use portalock::{Client, Lock, LockOptions, Loss, Mode, Wait};

use super::{GRACE, LONG, options};
use crate::support::cut_off::Kind;
use crate::support::locks::{census, watch};
use crate::support::wait_until;

/// A session timeout that outlasts a failover on a busy machine.
pub const PATIENT: Duration = Duration::from_secs(10);

/// Returns options with [`PATIENT`] and `fencing_clock`.
pub fn patient() -> LockOptions {
    let mut options = options();
    options.session_timeout(PATIENT).unwrap().fencing_clock(true);
    options
}

/// Writers and readers, on their own and on shared connections. Each has a lock name that begins
/// with `stem`.
pub fn kinds(stem: &str) -> Vec<(Kind, String)> {
    let kinds = Kind::all().into_iter().filter(|kind| !kind.resp2);
    kinds.enumerate().map(|(number, kind)| (kind, format!("{stem}-{number}"))).collect()
}

pub struct Hold {
    pub lock: Lock,
    client: Client,
    token: Option<u64>,
    losses: Receiver<(Instant, Loss)>,
    next: Lock,
    granted: Receiver<Instant>,
}

impl Hold {
    /// Returns one hold of each kind.
    pub fn all(url: &str, stem: &str, options: &LockOptions) -> Vec<Self> {
        kinds(stem).iter().map(|(kind, name)| Self::new(url, *kind, name, options)).collect()
    }

    fn new(url: &str, kind: Kind, name: &str, options: &LockOptions) -> Self {
        let client = kind.client(url);
        let lock = client.lock(name, options.clone()).unwrap();
        let losses = watch(&lock);
        lock.acquire_mode(kind.mode, Wait::For(LONG)).unwrap();
        let token = lock.fencing_token();
        assert_eq!(token.is_some(), kind.mode == Mode::Exclusive);
        let next = kind.client(url).lock(name, options.clone()).unwrap();
        let (sender, granted) = channel();
        let done = move |outcome: &portalock::Result<()>| match outcome {
            Ok(()) => sender.send(Instant::now()).unwrap_or(()),
            Err(error) => println!("a waiter has given up: {error}"),
        };
        next.start_acquire(Some(Mode::Exclusive), Wait::Forever, Some(Box::new(done))).unwrap();
        assert!(wait_until(LONG, || census(url, name) == (1, 1)), "no waiter for {name}");
        Self { lock, client, token, losses, next, granted }
    }

    /// Checks that the holder has come back so often.
    pub fn has_returned(&self, times: u64) {
        let is_back = || self.client.stats().unwrap().returns >= times;
        wait_until(LONG, || is_back() || !self.lock.is_held());
        self.is_kept();
        assert!(is_back(), "{} does not return", self.lock.name());
    }

    /// Checks that the holder has its first token and no loss, and that the waiter waits.
    pub fn is_kept(&self) {
        let name = self.lock.name();
        assert!(self.granted.try_recv().is_err(), "two hold {name}");
        assert!(self.lock.is_held(), "{name}: {:?}", self.losses.recv_timeout(GRACE));
        assert!(self.losses.try_recv().is_err(), "{name} has a loss");
        assert_eq!(self.lock.fencing_token(), self.token, "{name}");
    }

    pub fn release(&self) {
        self.is_kept();
        self.lock.release().unwrap();
    }

    /// Checks that the waiter gets the lock with a higher token. Returns the time of the grant.
    pub fn is_followed(&self) -> Instant {
        let name = self.lock.name();
        let granted =
            self.granted.recv_timeout(LONG).unwrap_or_else(|_| panic!("no grant of {name}"));
        let token = self.next.fencing_token();
        assert!(token > self.token, "{name}: {token:?} after {:?}", self.token);
        self.next.release_wait(LONG).unwrap();
        granted
    }

    /// Checks that the holder loses the lock, and is told before the next grant.
    pub fn is_told_first(&self) {
        let granted = self.is_followed();
        let (told, _) = self.losses.try_recv().expect("a grant before the callback");
        assert!(told + GRACE / 2 < granted, "{}", self.lock.name());
    }
}

/// Checks that the holds are kept until the new master makes grants, and that the waiters follow
/// their releases. `free` is the name of a free lock at that master.
pub fn outlive_the_change(url: &str, free: &str, holds: &[Hold]) {
    for hold in holds {
        hold.has_returned(1);
    }
    let first = crate::support::locks::client(url).lock(free, patient()).unwrap();
    first.acquire(Wait::For(LONG)).unwrap();
    // A wrong grant to a waiter would come at the same time.
    std::thread::sleep(GRACE);
    for hold in holds {
        hold.lock.verify(LONG).unwrap();
        hold.release();
    }
    for hold in holds {
        hold.is_followed();
        assert!(hold.losses.try_recv().is_err(), "{} has a loss", hold.lock.name());
    }
}
