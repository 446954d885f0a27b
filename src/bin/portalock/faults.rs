//! Decides when to tell the user that a fault blocks a wait. Most faults pass within seconds, and
//! under cron each line is a mail.

use std::time::{Duration, Instant};

use portalock::Error;

use crate::default_url::explain;

/// For how long a fault may block a wait without a message.
const TELL_AFTER: Duration = Duration::from_secs(10);

/// What the user knows of the faults of one wait.
pub struct Faults {
    /// When [`check`](Self::check) can next have a message.
    pub next: Instant,
    told_at: Option<Instant>,
}

impl Faults {
    pub fn new() -> Self {
        Self { next: Instant::now() + TELL_AFTER, told_at: None }
    }

    /// Notes that another message has told the user of the present fault.
    pub fn note_told(&mut self) {
        self.told_at = Some(Instant::now());
    }

    /// Takes the fault that blocks the wait now, with the time at which it began. Returns a message
    /// if the fault has lasted long enough, but only once for each fault.
    pub fn check(&mut self, fault: Option<(Error, Instant)>) -> Option<String> {
        let now = Instant::now();
        self.next = now + TELL_AFTER;
        let (error, since) = fault?;
        if self.told_at.is_some_and(|at| since <= at) {
            return None;
        }
        if now < since + TELL_AFTER {
            self.next = since + TELL_AFTER;
            return None;
        }
        self.note_told();
        let seconds = (now - since).as_secs();
        Some(format!(
            "the wait has been blocked for {seconds} s: {}; portalock keeps trying",
            explain(&error)
        ))
    }
}

#[test]
fn each_lasting_fault_is_reported_once() {
    let error = portalock::normalize_url("'").unwrap_err();
    let mut faults = Faults::new();
    let begun = Instant::now();
    assert_eq!(faults.check(Some((error.clone(), begun + TELL_AFTER))), None);
    let lasting = Some((error, begun - TELL_AFTER));
    assert!(faults.check(lasting.clone()).is_some());
    assert_eq!(faults.check(lasting.clone()), None);
    // The user was last told before this fault began.
    faults.told_at = Some(begun - TELL_AFTER * 2);
    assert!(faults.check(lasting).is_some());
}
