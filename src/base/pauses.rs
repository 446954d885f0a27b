//! Tells the pauses of new masters apart. A pause has no id: a client knows only its end, which it
//! computes anew from each reply.

use std::time::{Duration, Instant};

/// Replies arrive with different delays, so the end that is computed for one pause varies. A pause
/// counts as new only if it ends more than this much after the known one.
const SPREAD: Duration = Duration::from_secs(1);
/// How many pauses an acquire with `Wait::Once` waits for before it gives up. A rolling update of
/// three servers can cause three.
const MOST: u8 = 3;

/// The pauses that a client or an acquire has met.
#[derive(Default)]
pub(crate) struct Pauses {
    waited_out: u8,
    latest_end: Option<Instant>,
}

impl Pauses {
    pub(crate) fn latest_end(&self) -> Option<Instant> {
        self.latest_end
    }

    fn is_new(&self, end: Instant) -> bool {
        self.latest_end.is_none_or(|latest| end > latest + SPREAD)
    }

    /// Notes a pause that ends at `end`. Returns whether the pause is new, so that a client can
    /// report each pause only once.
    pub(crate) fn note(&mut self, end: Instant) -> bool {
        let is_new = self.is_new(end);
        self.latest_end = Some(end);
        is_new
    }

    /// Notes a pause that delays an acquire with `Wait::Once`. Returns `false` if the pause is new
    /// and the acquire has already waited for `MOST` others. Without this limit, it could wait for
    /// ever.
    pub(crate) fn wait_out(&mut self, end: Instant) -> bool {
        if self.is_new(end) && self.waited_out < MOST {
            *self = Self { waited_out: self.waited_out + 1, latest_end: Some(end) };
        }
        !self.is_new(end)
    }
}
