//! Notices that a pool is too small: it closes connections, and soon has to open them again.

use std::time::{Duration, Instant};

/// A pool is too small if it has to replace this many connections within [`WINDOW`].
const TOO_MANY: u32 = 16;
const WINDOW: Duration = Duration::from_secs(30);

/// Counts the new connections that a larger pool would have saved.
#[derive(Default)]
pub(super) struct Churn {
    /// The end of the time span in which `closed` and `replaced` are counted. The first connection
    /// that a full pool closes after it starts both from zero.
    window_ends: Option<Instant>,
    closed: u32,
    replaced: u32,
    is_reported: bool,
}

impl Churn {
    /// Notes that a full pool has closed a connection.
    pub(super) fn note_closed(&mut self, now: Instant) {
        if !self.is_counting(now) {
            self.window_ends = Some(now + WINDOW);
            self.closed = 0;
            self.replaced = 0;
        }
        self.closed += 1;
    }

    /// Notes a new connection. The pool is too small if `TOO_MANY` new connections within `WINDOW`
    /// only replace ones that it closed because it was full. Returns `true` the first time that
    /// this happens, so that the user is told once.
    pub(super) fn note_opened(&mut self, now: Instant) -> bool {
        if self.is_reported || !self.is_counting(now) || self.replaced == self.closed {
            return false;
        }
        self.replaced += 1;
        self.is_reported = self.replaced == TOO_MANY;
        self.is_reported
    }

    fn is_counting(&self, now: Instant) -> bool {
        self.window_ends.is_some_and(|end| now < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the reports during ten bursts. Each burst opens 100 connections, and then closes
    /// `closed` of them.
    fn reports(closed: u32, pause: Duration) -> usize {
        let (mut churn, mut now, mut reports) = (Churn::default(), Instant::now(), 0);
        for _ in 0..10 {
            reports += (0..100).filter(|_| churn.note_opened(now)).count();
            for _ in 0..closed {
                churn.note_closed(now);
            }
            now += pause;
        }
        reports
    }

    #[test]
    fn only_many_connections_that_are_replaced_soon_are_reported() {
        assert_eq!(reports(100, WINDOW / 3), 1);
        assert_eq!(reports(100, WINDOW), 0);
        assert_eq!(reports(1, Duration::ZERO), 0);
    }
}
