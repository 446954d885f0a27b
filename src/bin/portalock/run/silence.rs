//! Tells of members that do not answer. The acquire reports those that it meets. Far back in the queue it meets none, so the run
//! also looks as an observer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use portalock::{Backoff, Client};

use crate::arguments::Run;
use crate::news;
use crate::obstacles::Wanted;
use crate::output::{quote, say};

/// How long members have to answer.
const PATIENCE: Duration = Duration::from_secs(1);
/// The times between the looks of a wait. They grow, so that a standby costs little.
const GAPS: Backoff = Backoff::from_millis(30_000, 600_000);

/// Whether the user has been told during this wait.
static TOLD: AtomicBool = AtomicBool::new(false);

/// Begins another wait.
pub fn forget() {
    TOLD.store(false, Ordering::Relaxed);
}

/// Tells the user, once in a wait.
pub fn tell(lock: &str, why: &str) {
    if !TOLD.swap(true, Ordering::Relaxed) {
        say(&format!("{} may be stuck: {why}", quote(lock)));
    }
}

/// Looks for silent members, unless the user knows of them.
pub fn look(client: &Client, wanted: &Wanted) {
    if !TOLD.load(Ordering::Relaxed)
        && let Some((lock, error)) = wanted.silence(client, PATIENCE)
    {
        tell(lock, error.message());
    }
}

/// The looks during a wait.
pub struct Looks {
    pub next: Instant,
    gap: Backoff,
}

impl Looks {
    pub fn new() -> Self {
        let mut gap = GAPS;
        Self { next: Instant::now() + gap.advance(), gap }
    }

    /// Looks if that is due, on a thread of its own: signals and the grant must not wait for it.
    pub fn poll(&mut self, client: &Client, arguments: &Run) {
        if Instant::now() < self.next {
            return;
        }
        self.next = Instant::now() + self.gap.advance();
        let (client, wanted) = (client.clone(), Wanted::of(arguments));
        // Without a thread, the next look tries again.
        let _ = news::start(move || look(&client, &wanted));
    }
}
