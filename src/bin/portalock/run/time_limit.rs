//! The limit of `--hold-at-most`.
//!
//! Normally the library ends the hold at the limit. But if the period of `--hold-at-least` is
//! longer, the run has to keep its hold until the period is over. Such a run ends the job with a
//! timer of its own. The library then gets a limit just after the period, in case the job does not
//! end.

use std::time::Duration;

use portalock::protocol::Uptime;
use portalock::uptime;

use crate::arguments::{MAX_SECONDS, Run};

/// The `hold_at_most` that the library gets is longer than the period by at least this margin. That
/// limit counts from the grant, but the period from a later reply of the server. Without the
/// margin, the library would end the hold before the period is over.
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

/// The run's own timer for `--hold-at-most`. It ends the job when the lock has to stay held beyond
/// that limit, for the period of `--hold-at-least`.
#[derive(Clone, Copy)]
pub struct JobLimit {
    span: Duration,
    pub ends: Uptime,
}

impl JobLimit {
    /// Starts the timer. `None` without `--hold-at-most`, or if the library ends the hold at that
    /// limit anyway.
    pub fn begin(arguments: &Run) -> Option<Self> {
        let span = arguments.hold_at_most.filter(|span| *span < of_hold(arguments))?;
        Some(Self { span, ends: uptime() + span })
    }

    /// The message of the loss, if the limit is reached.
    pub fn loss(self) -> Option<String> {
        let ms = self.span.as_millis();
        (self.ends <= uptime())
            .then(|| format!("the hold has reached its limit of {ms} ms (hold_at_most)"))
    }
}
