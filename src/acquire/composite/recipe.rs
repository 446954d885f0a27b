//! What a composite asks of the layer above: which of its parts to acquire, and in which order.

use std::time::{Duration, Instant};

use super::part::Part;
use crate::base::error::Result;
use crate::base::options::{MAX_SPAN, Wait};

/// The way from no parts to those that make a hold.
pub(crate) trait Recipe: Send {
    /// Forgets the progress. No part is held or being acquired.
    fn restart(&mut self);

    /// Goes on as far as possible without blocking. `None` until the parts that are held make a hold.
    fn advance(&mut self, parts: &mut [Part], limit: Limit) -> Result<Option<Granted>>;
}

/// What a hold is, beside its parts.
#[derive(Default)]
pub(crate) struct Granted {
    /// The part whose fencing token is that of the whole.
    pub(crate) main: Option<usize>,
    pub(crate) slots: Vec<u32>,
}

/// The one timeout for all parts.
#[derive(Clone, Copy)]
pub(crate) enum Limit {
    Once,
    Until(Instant),
    None,
}

impl Limit {
    pub(super) fn of(wait: Wait) -> Self {
        match wait {
            Wait::Once | Wait::For(Duration::ZERO) => Self::Once,
            Wait::For(span) => Self::Until(Instant::now() + span.min(MAX_SPAN)),
            Wait::Forever | Wait::Default => Self::None,
        }
    }

    /// The timeout for a part that begins now. When the time is up, a part is still taken if it is free.
    pub(crate) fn rest(self) -> Wait {
        match self {
            Self::Once => Wait::Once,
            Self::Until(end) => Wait::For(
                end.saturating_duration_since(Instant::now()).max(Duration::from_millis(1)),
            ),
            Self::None => Wait::Forever,
        }
    }

    /// This time, or the timeout if that comes first.
    pub(crate) fn bounded(self, time: Instant) -> Instant {
        if let Self::Until(end) = self { end.min(time) } else { time }
    }

    /// Whether there is a timeout, and it has passed.
    pub(crate) fn has_expired(self) -> bool {
        matches!(self, Self::Until(end) if end <= Instant::now())
    }

    /// Whether it is too late to begin again.
    pub(crate) fn is_over(self) -> bool {
        matches!(self, Self::Once) || self.has_expired()
    }
}
