//! Some threads hold a lock in turn while its server changes. The check finds out for how long two
//! of them hold at once.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use portalock::{LockOptions, Wait};

use super::locks::{client, watch};
use super::wait_until;

/// The longest time until a holder takes the long turn.
const LONG: Duration = Duration::from_secs(40);
/// How long the holder keeps the lock during a change.
const HELD_LONG: Duration = Duration::from_secs(20);

/// The settings of one test.
pub struct Trial<'a> {
    pub url: &'a str,
    pub name: &'a str,
    pub options: LockOptions,
    /// How long the holders mostly keep the lock.
    pub held: Duration,
    /// The longest time for which a lock may outlive its server.
    pub overlap: Duration,
    /// The additional pause after a change.
    pub rest: Duration,
}

/// The time for which a thread held the lock, as far as it knew.
#[derive(Clone, Copy, Debug)]
pub struct Hold {
    pub from: Instant,
    pub to: Instant,
    pub token: Option<u64>,
    pub lost: bool,
}

/// The start and the end of a change.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub from: Instant,
    pub to: Instant,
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
    /// servers are healthy. Returns the holds in their order, and the times of the changes.
    pub fn run(&self, changes: &[&dyn Fn()], settle: impl Fn()) -> (Vec<Hold>, Vec<Change>) {
        let book = Book::default();
        let made = thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| self.work(&book));
            }
            let one = |change: &&dyn Fn()| {
                let made = self.disturb(&book, change);
                settle();
                made
            };
            let all = || {
                let take_turns = || book.holds.lock().unwrap().len() >= 4;
                assert!(wait_until(LONG, take_turns), "the threads do not take turns");
                changes.iter().map(one).collect()
            };
            let made = catch_unwind(AssertUnwindSafe(all));
            book.over.store(true, Ordering::Relaxed);
            made.unwrap()
        });
        let mut holds = book.holds.into_inner().unwrap();
        holds.sort_by_key(|hold| hold.from);
        (holds, made)
    }

    fn work(&self, book: &Book) {
        let lock = client(self.url).lock(self.name, self.options.clone()).unwrap();
        let losses = watch(&lock);
        while !book.over.load(Ordering::Relaxed) {
            if lock.acquire(Wait::For(Duration::from_secs(2))).is_err() {
                continue;
            }
            // If the lock is lost that early, the token is not available any more.
            let (from, token) = (Instant::now(), lock.fencing_token());
            let long = book.long.swap(false, Ordering::Relaxed);
            let loss = losses.recv_timeout(if long { HELD_LONG } else { self.held }).ok();
            let to = loss.as_ref().map_or_else(Instant::now, |(at, _)| *at);
            let lost = lock.release().is_err() || loss.is_some();
            book.holds.lock().unwrap().push(Hold { from, to, token, lost });
            while losses.try_recv().is_ok() {}
        }
    }

    fn disturb(&self, book: &Book, change: &dyn Fn()) -> Change {
        book.long.store(true, Ordering::Relaxed);
        assert!(
            wait_until(LONG, || !book.long.load(Ordering::Relaxed)),
            "no thread gets the lock before the change"
        );
        let from = Instant::now();
        change();
        let to = Instant::now();
        thread::sleep(self.overlap + self.rest);
        Change { from, to }
    }

    /// Checks that two threads hold at once only after a change, and not for too long. Checks also
    /// that the lock works after the last change.
    pub fn judge(&self, holds: &[Hold], changes: &[Change]) {
        let lost = holds.iter().filter(|hold| hold.lost).count();
        let (mut overlaps, mut longest, mut unfenced) = (0, Duration::ZERO, 0);
        for (at, hold) in holds.iter().enumerate() {
            for later in holds[at + 1..].iter().take_while(|later| later.from < hold.to) {
                let overlap = hold.to.min(later.to) - later.from;
                let is_of = |change: &Change| {
                    later.from >= change.from && later.from <= change.to + self.overlap
                };
                assert!(changes.iter().any(is_of), "{hold:?} {later:?}");
                assert!(overlap <= self.overlap, "{hold:?} {later:?}");
                overlaps += 1;
                longest = longest.max(overlap);
                unfenced += usize::from(later.token <= hold.token);
            }
        }
        println!(
            "{} holds, {lost} lost, {overlaps} overlaps, the longest of {longest:?}, {unfenced} of \
             them without a higher fencing token",
            holds.len()
        );
        let after = changes[changes.len() - 1].to + self.overlap;
        assert!(
            holds.len() > 10 && lost >= changes.len(),
            "too few holds or too few losses for a test"
        );
        assert!(
            holds.iter().any(|hold| hold.from > after && !hold.lost),
            "no thread gets the lock after the last change"
        );
    }
}
