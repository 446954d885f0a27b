//! Lets one thread end the queries of another.
//!
//! A query waits for sockets, condition variables and timers. Checking a flag at intervals suits
//! all of them, and needs no descriptor.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::error::{Error, Result, Status};
use super::threads::sleep;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A flag that tells queries to stop. Clones share the flag, so one thread can set it while another
/// checks it.
#[derive(Clone, Debug)]
pub(crate) struct Cancellation(Option<Arc<AtomicBool>>);

/// For calls that cannot be cancelled. Their waits are not interrupted for checks.
pub(crate) static UNCANCELLABLE: Cancellation = Cancellation(None);

impl Cancellation {
    pub(crate) fn new() -> Self {
        Self(Some(Arc::default()))
    }

    pub(crate) fn is_possible(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn cancel(&self) -> Result<()> {
        let refusal =
            || Error::new(Status::Invalid, "this handle of the client is not cancellable");
        self.0.as_ref().ok_or_else(refusal)?.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn check(&self) -> Result<()> {
        if self.0.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed)) {
            return Err(Error::new(Status::Cancelled, "the query was cancelled"));
        }
        Ok(())
    }

    /// How long the caller may block: up to `until`, but only briefly if it has to check for a
    /// cancellation meanwhile.
    pub(crate) fn next_wait(&self, until: Instant) -> Duration {
        let left = until.saturating_duration_since(Instant::now());
        if self.is_possible() { left.min(CHECK_INTERVAL) } else { left }
    }

    pub(crate) fn sleep(&self, span: Duration) -> Result<()> {
        let until = Instant::now() + span;
        while Instant::now() < until {
            self.check()?;
            sleep(self.next_wait(until));
        }
        Ok(())
    }
}
