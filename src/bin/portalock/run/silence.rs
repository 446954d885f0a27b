//! Tells of members that do not answer. The acquire reports those that it meets. Far back in the queue it meets none, so the run
//! also looks as an observer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use portalock::Client;

use crate::arguments::Run;
use crate::news;
use crate::obstacles::Wanted;
use crate::output::{quote, say};

/// How long members have to answer.
const PATIENCE: Duration = Duration::from_secs(1);
/// The time before the first look of a wait. It doubles up to the second, so that a standby costs little.
const GAPS: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(600));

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
    gap: Duration,
}

impl Looks {
    pub fn new() -> Self {
        Self { next: Instant::now() + GAPS.0, gap: GAPS.0 }
    }

    /// Looks if that is due, on a thread of its own: signals and the grant must not wait for it.
    pub fn poll(&mut self, client: &Client, arguments: &Run) {
        if Instant::now() < self.next {
            return;
        }
        self.gap = (self.gap * 2).min(GAPS.1);
        self.next = Instant::now() + self.gap;
        let (client, wanted) = (client.clone(), Wanted::of(arguments));
        // Without a thread, the next look tries again.
        let _ = news::start(move || look(&client, &wanted));
    }
}
