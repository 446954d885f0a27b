//! Tells the user of members that do not answer. The acquire reports the silent members that it
//! meets, but far back in the queue it meets none. So the run also asks as an observer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use portalock::{Backoff, Client};

use crate::arguments::Run;
use crate::obstacles::Wanted;
use crate::output::{quote, say};
use crate::threads;

/// How long members have to answer.
const PONG_WAIT: Duration = Duration::from_secs(1);
/// The times between two searches for silent members. They grow, so that a run that waits for days
/// costs the server little.
const GAPS: Backoff = Backoff::from_millis(30_000, 600_000);

/// Whether the user has been told of a silent member during this wait.
static TOLD: AtomicBool = AtomicBool::new(false);

/// Forgets that the user was told of a silent member, so that the next one is reported. Call this
/// at the start of each wait.
pub fn forget() {
    TOLD.store(false, Ordering::Relaxed);
}

/// Tells the user that a lock may be stuck, at most once in a wait.
pub fn tell(lock: &str, why: &str) {
    if !TOLD.swap(true, Ordering::Relaxed) {
        say(&format!("{} may be stuck: {why}", quote(lock)));
    }
}

/// Searches for silent members, unless the user has already been told of one.
pub fn search(client: &Client, wanted: &Wanted) {
    if !TOLD.load(Ordering::Relaxed)
        && let Some((lock, error)) = wanted.silence(client, PONG_WAIT)
    {
        tell(lock, error.message());
    }
}

/// The schedule of the searches for silent members during one wait.
pub struct Searches {
    pub next: Instant,
    gap: Backoff,
}

impl Searches {
    pub fn new() -> Self {
        let mut gap = GAPS;
        Self { next: Instant::now() + gap.advance(), gap }
    }

    /// Starts a search if one is due. It has a thread of its own, so that signals and the grant do
    /// not wait for it.
    pub fn poll(&mut self, client: &Client, arguments: &Run) {
        if Instant::now() < self.next {
            return;
        }
        self.next = Instant::now() + self.gap.advance();
        let (client, wanted) = (client.clone(), Wanted::of(arguments));
        // If no thread can be started, this search is skipped, and the next one tries again.
        let _ = threads::start("silence", move || search(&client, &wanted));
    }
}
