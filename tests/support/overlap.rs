//! Some threads hold a lock in turn while its server changes. Two of them must never hold at once,
//! although each works on for most of its grace after a loss.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use portalock::Wait;

use super::locks::{client, fenced_lock, watch};
use super::{SetAtEnd, wait_until};

/// The longest time until a holder takes the long turn.
const LONG: Duration = Duration::from_secs(40);
/// How long the holders mostly keep the lock.
const HELD: Duration = Duration::from_millis(60);
/// How long the holder keeps the lock during a change.
const HELD_LONG: Duration = Duration::from_secs(20);

/// How long a holder works on after a loss.
const STOPPING: Duration = Duration::from_millis(400);

/// The settings of one test.
pub struct Trial<'a> {
    pub url: &'a str,
    pub name: &'a str,
}

/// The time for which a thread held the lock, as far as it knew.
#[derive(Clone, Copy, Debug)]
struct Hold {
    from: Instant,
    to: Instant,
    token: Option<u64>,
    lost: bool,
}

/// The data that the threads share.
#[derive(Default)]
struct Book {
    over: AtomicBool,
    /// Whether the next holder has to keep the lock for a long time.
    long: AtomicBool,
    holds: Mutex<Vec<Hold>>,
}

impl Trial<'_> {
    /// Four threads hold in turn during these changes. After each change, `settle` waits until the
    /// servers are healthy.
    pub fn run(&self, changes: &[&dyn Fn()], settle: impl Fn()) {
        let book = Book::default();
        thread::scope(|scope| {
            let _over = SetAtEnd(&book.over);
            for _ in 0..4 {
                scope.spawn(|| self.work(&book));
            }
            book.await_turns();
            for change in changes {
                book.long.store(true, Ordering::Relaxed);
                let is_taken = wait_until(LONG, || !book.long.load(Ordering::Relaxed));
                assert!(is_taken, "no thread gets the lock before the change");
                change();
                book.await_turns();
                settle();
            }
        });
        let mut holds = book.holds.into_inner().unwrap();
        holds.sort_by_key(|hold| hold.from);
        for [earlier, later] in holds.array_windows() {
            assert!(earlier.to <= later.from, "{earlier:?} overlaps {later:?}");
        }
        let tokens = Vec::from_iter(holds.iter().filter_map(|hold| hold.token));
        assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
        assert!(holds.iter().filter(|hold| hold.lost).count() >= changes.len(), "too few losses");
    }

    fn work(&self, book: &Book) {
        let lock = fenced_lock(&client(self.url), self.name);
        let losses = watch(&lock);
        while !book.over.load(Ordering::Relaxed) {
            if lock.acquire(Wait::For(Duration::from_secs(2))).is_err() {
                continue;
            }
            // If the lock is lost that early, the token is not available any more.
            let (from, token) = (Instant::now(), lock.fencing_token());
            let long = book.long.swap(false, Ordering::Relaxed);
            let loss = losses.recv_timeout(if long { HELD_LONG } else { HELD }).ok();
            let to = loss.as_ref().map_or_else(Instant::now, |(at, _)| *at + STOPPING);
            thread::sleep(to.saturating_duration_since(Instant::now()));
            let lost = lock.release().is_err() || loss.is_some();
            book.holds.lock().unwrap().push(Hold { from, to, token, lost });
            while losses.try_recv().is_ok() {}
        }
    }
}

impl Book {
    /// Waits until each thread has had about two more turns.
    fn await_turns(&self) {
        let count = || self.holds.lock().unwrap().len();
        let enough = count() + 8;
        assert!(wait_until(LONG, || count() >= enough), "the threads do not take turns");
    }
}
