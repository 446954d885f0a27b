//! How a member without a reservation respects those of others (section 6).
//!
//! It looks behind each join and each ping. A holder that was gone by then shows in the look. One
//! that was still a member has either removed its entry before its `left`, or causes another ping.

use super::Time;
use super::message::Mode;
use super::reservation::ask_every;

/// What one member knows of the reservations that exclude it.
#[derive(Debug, Default)]
pub struct Lookout {
    /// How many looks are under way.
    open: u32,
    /// If the latest look has found a reservation: when a member with a grant looks again.
    next_look: Option<Time>,
}

impl Lookout {
    /// Tells whether the contender's grant may be reported.
    pub fn is_clear(&self) -> bool {
        self.open == 0 && self.next_look.is_none()
    }

    /// Records that a look was sent.
    pub fn looks(&mut self) {
        self.open += 1;
    }

    /// Handles the answer to a look. `granted` is the mode of the contender's grant, if there is one.
    /// Returns `true` if that grant has to wait.
    pub fn answered(&mut self, now: Time, is_reserved: bool, granted: Option<Mode>) -> bool {
        self.open = self.open.saturating_sub(1);
        self.next_look = is_reserved.then(|| granted.map_or(now, |mode| now + ask_every(mode)));
        is_reserved && granted.is_some()
    }

    /// Returns when a member with a grant has to look again.
    pub fn next_look(&self) -> Option<Time> {
        self.next_look.filter(|_| self.open == 0)
    }
}
