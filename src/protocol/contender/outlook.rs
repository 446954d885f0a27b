//! Decides whether a waiter leaves the line well before its timeout.
//!
//! Under overload, each waiter would reach a seat just as its timeout ends, and nobody would get the lock. So a waiter leaves
//! while the next one has time to use a seat. That costs it a chance, so it needs two signs of overload. The line is *hopeless*:
//! the hand-overs to the waiters that were ahead would alone use up its time. And the line has *turned over*: half of
//! the waiters before it in the line have gone, and as many have come behind it. A burst, or a line that stands still behind one
//! holder, does not turn over, and waiters that are nearer to the server may yet get through it quickly.

use std::ops::Range;
use std::time::Duration;

use crate::protocol::Time;
use crate::protocol::message::Front;

/// What a busy host adds to the time from a waiter's call to its grant.
pub(super) const BUSY_HOST: Duration = Duration::from_millis(10);

/// What a waiter in the line knows about its chances.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outlook {
    /// At most so many waiters were ahead at first, with those that had seats.
    first_ahead: u32,
    /// `None` until the waiter has reported its place.
    first_round_trip: Option<Duration>,
    first: Option<Position>,
    latest: Option<Position>,
    has_asked: bool,
}

/// How many waiters are before and after a waiter in the line. Those with seats do not count.
#[derive(Clone, Copy, Debug)]
struct Position {
    ahead: u32,
    behind: u32,
}

impl Outlook {
    pub(super) const UNKNOWN: Self = Self {
        first_ahead: u32::MAX,
        first_round_trip: None,
        first: None,
        latest: None,
        has_asked: false,
    };

    /// Records the waiter's first report of its place, which follows from the length of the line.
    pub(super) fn note_first_report(&mut self, ahead: u32, round_trip: Duration) {
        self.first_ahead = ahead;
        self.first_round_trip = Some(round_trip);
    }

    /// Records the answer to the question for the waiter's position. The first answer also corrects the first report: waiters
    /// with later tickets may have entered the line before this one, and its length includes them.
    pub(super) fn note_position(&mut self, front: Front) {
        let Some(ahead) = front.ahead else { return };
        if self.first.is_none() {
            self.first_ahead = self.first_ahead.min(ahead.saturating_add(front.seated));
        }
        // Without a valid length, nobody is known to be behind.
        let behind = front.length.unwrap_or(0).saturating_sub(ahead.saturating_add(1));
        self.latest = Some(Position { ahead, behind });
        self.first = self.first.or(self.latest);
    }

    pub(super) fn note_asked(&mut self) {
        self.has_asked = true;
    }

    /// Tells whether the waiter has asked for its position before.
    pub(super) fn has_asked(&self) -> bool {
        self.has_asked
    }

    /// Returns when the waiter may leave, if the line is hopeless for a `wait` from its entry to its timeout. `quickest` is its
    /// shortest round trip, and a hand-over takes `hand_over_trips` of them.
    pub(super) fn early_exit(
        &self,
        wait: Range<Time>,
        quickest: Duration,
        hand_over_trips: u32,
    ) -> Option<Time> {
        let Range { start: since, end } = wait;
        // The first reply may have met a stall. Later ones show that.
        let round_trip = self.first_round_trip?.min(quickest.saturating_mul(2));
        let hand_over = round_trip.saturating_mul(hand_over_trips);
        let least_wait = hand_over.saturating_mul(self.first_ahead.saturating_add(1));
        // The next waiter needs time to join, and then for a few hand-overs. A longer margin would only give up places that
        // could have been used.
        let needed = round_trip.saturating_mul(2).saturating_add(hand_over.saturating_mul(4));
        let margin = needed.saturating_add(BUSY_HOST).min(end / 4);
        (since.saturating_add(least_wait) > end).then_some(end - margin)
    }

    pub(super) fn has_turned_over(&self) -> bool {
        let (Some(first), Some(latest)) = (self.first, self.latest) else { return false };
        latest.ahead < first.ahead.div_ceil(2) && latest.behind > first.ahead / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tells whether a waiter with a round trip of 60 ms leaves early. It has reported `told` waiters ahead, and then learns
    /// these positions in the line, as the numbers of waiters ahead and behind.
    fn leaves(timeout_ms: u64, told: u32, positions: [(u32, u32); 2]) -> bool {
        let round_trip = Duration::from_millis(60);
        let wait = Time::ZERO..Time::from_millis(timeout_ms);
        let mut outlook = Outlook::UNKNOWN;
        outlook.note_first_report(told, round_trip);
        for (ahead, behind) in positions {
            let (length, ahead) = (Some(ahead + 1 + behind), Some(ahead));
            outlook.note_position(Front { length, seated: 4, members: 4, called: None, ahead });
        }
        outlook.early_exit(wait, round_trip, 1).is_some() && outlook.has_turned_over()
    }

    #[test]
    fn a_waiter_leaves_only_a_hopeless_line_that_has_turned_over() {
        assert!(leaves(3_000, 64, [(60, 0), (10, 50)]));
        assert!(!leaves(5_000, 64, [(60, 0), (10, 50)]), "it has time enough");
        assert!(!leaves(3_000, 64, [(60, 0), (10, 20)]), "few have come");
        assert!(!leaves(3_000, 64, [(60, 0), (40, 50)]), "few have gone");
        assert!(!leaves(400, 6, [(2, 0), (2, 12)]), "waiters with seats have not gone");
        assert!(!leaves(3_000, 66, [(2, 60), (0, 60)]), "a burst behind it was never ahead");
    }
}
