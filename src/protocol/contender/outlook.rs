//! Decides whether a waiter leaves the line well before its timeout.
//!
//! Under overload, each waiter would reach a seat just as its timeout ends, and nobody would get the lock. So a waiter leaves
//! while the next one has time to use a seat. That costs it a chance, so it needs two signs of overload. The line is *hopeless*:
//! the hand-overs to the waiters that were ahead would alone use up its time. And the line has *turned over*: half of those
//! waiters have gone, and as many have come behind it. A burst, or a line that stands still behind one holder, does not turn
//! over, and waiters that are nearer to the server may yet get through it quickly.

use std::time::Duration;

use super::line::Waiter;
use crate::protocol::Time;
use crate::protocol::id::Ticket;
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
    /// By the latest reply that named the first waiter.
    position: Option<Position>,
    has_asked: bool,
}

/// A waiter's position in the line: at most `ahead` waiters are before it, and at least `behind` after it.
#[derive(Clone, Copy, Debug)]
struct Position {
    ahead: u32,
    behind: u32,
}

impl Outlook {
    pub(super) const UNKNOWN: Self =
        Self { first_ahead: u32::MAX, first_round_trip: None, position: None, has_asked: false };

    /// Records the waiter's first report of its place, which follows from the length of the line.
    pub(super) fn note_first_report(&mut self, ahead: u32, round_trip: Duration) {
        self.first_ahead = self.first_ahead.min(ahead);
        self.first_round_trip = Some(round_trip);
    }

    /// Records a reply to the waiter with the ticket `own`. The first position also corrects the first report: waiters with
    /// later tickets may have entered the line before this one, and its length includes them.
    pub(super) fn note_reply(&mut self, own: Ticket, front: Front) {
        let Some(position) = Position::of(own, front) else { return };
        if self.position.is_none() {
            self.first_ahead = self.first_ahead.min(position.ahead.saturating_add(front.seated));
        }
        self.position = Some(position);
    }

    pub(super) fn note_asked(&mut self) {
        self.has_asked = true;
    }

    /// Tells whether the waiter has yet to ask for the first position, with which a later one can be compared.
    pub(super) fn needs_first_position(&self) -> bool {
        self.position.is_none() && !self.has_asked
    }

    /// Returns when the waiter may leave, if the line that it entered at `since` is hopeless. `quickest` is its shortest round trip.
    pub(super) fn early_exit(
        &self,
        waiter: Waiter,
        since: Time,
        quickest: Duration,
    ) -> Option<Time> {
        let end = waiter.gives_up_at?;
        // The first reply may have met a stall. Later ones show that.
        let round_trip = self.first_round_trip?.min(quickest.saturating_mul(2));
        let hand_over = round_trip.saturating_mul(waiter.hand_over_trips);
        let least_wait = hand_over.saturating_mul(self.first_ahead.saturating_add(1));
        // The next waiter needs time to join, and then for a few hand-overs. A longer margin would only give up places that
        // could have been used.
        let needed = round_trip.saturating_mul(2).saturating_add(hand_over.saturating_mul(4));
        let margin = needed.saturating_add(BUSY_HOST).min(end / 4);
        (since.saturating_add(least_wait) > end).then_some(end - margin)
    }

    pub(super) fn has_turned_over(&self) -> bool {
        let half = self.first_ahead / 2;
        self.position.is_some_and(|now| now.ahead <= half && now.behind > half)
    }
}

impl Position {
    /// Returns the position of the waiter with the ticket `own`, if the reply names the first waiter and has a valid count. Each
    /// ticket between the two may belong to a waiter.
    fn of(own: Ticket, front: Front) -> Option<Self> {
        let ahead = u32::try_from(own.0.saturating_sub(front.called?.head.0)).ok()?;
        let others = front.length?.saturating_sub(1);
        Some(Self { ahead, behind: others.saturating_sub(ahead) })
    }
}
