//! The limit of `--hold-at-most`.
//!
//! Normally the library ends the hold at the limit. But if the period of `--hold-at-least` is longer, the run has to keep its
//! hold until the period is over. Such a run ends the job with a timer of its own. The library then gets a limit just after the
//! period, in case the job does not end.

use std::time::{Duration, Instant};

use crate::arguments::{MAX_SECONDS, Run};

/// How long after the period the library's limit comes. The limit counts from the grant, but the period from a later answer of
/// the server. Without this margin the limit would cut the period short.
const AFTER_PERIOD: Duration = Duration::from_secs(1);

/// The `hold_at_most` of the lock. Zero is no limit.
pub fn of_hold(arguments: &Run) -> Duration {
    let limit = arguments.hold_at_most.unwrap_or_default();
    let period = arguments.period().unwrap_or_default();
    if limit.is_zero() || period.is_zero() {
        return limit;
    }
    limit.max(period + AFTER_PERIOD).min(Duration::from_secs_f64(MAX_SECONDS))
}

/// A limit that ends the job while the hold goes on.
#[derive(Clone, Copy)]
pub struct JobLimit {
    span: Duration,
    pub ends: Instant,
}

impl JobLimit {
    /// Starts the timer. `None` without `--hold-at-most`, or if the library ends the hold at that limit anyway.
    pub fn begin(arguments: &Run) -> Option<Self> {
        let span = arguments.hold_at_most.filter(|span| *span < of_hold(arguments))?;
        Some(Self { span, ends: Instant::now() + span })
    }

    /// The message of the loss, if the limit is reached.
    pub fn loss(self) -> Option<String> {
        let ms = self.span.as_millis();
        (self.ends <= Instant::now())
            .then(|| format!("the hold has reached its limit of {ms} ms (hold_at_most)"))
    }
}
