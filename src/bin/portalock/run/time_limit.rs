//! The limit of `--hold-at-most`.
//!
//! The library ends the hold at the limit. But a run lingers for a longer period by keeping its hold. Such a run ends the job
//! by itself, and the library's limit comes after the period, for a job that does not end.

use std::time::{Duration, Instant};

use crate::arguments::{MAX_SECONDS, Run};

/// The library's limit counts from the grant, and the period from the server's answer. This time covers the difference.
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
    /// Begins the limit now. `None` if there is none, or if the library reports it.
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
