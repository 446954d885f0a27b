//! The kinds of holds: with and without reservations.

use std::time::Instant;

use crate::protocol::{HoldTimeouts, Time, Tokens};

/// How the locks of a connection are held. All locks of a shared connection have the same usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Usage {
    /// By their subscriptions alone.
    #[default]
    Plain,
    /// With reservations.
    Reserving,
    /// By holders that return. They must not queue behind waiters of their own process.
    Returning,
}

impl Usage {
    /// Writes the times into the id of a member or a connection, and whether it can have a reservation.
    pub fn announce(self, timeouts: HoldTimeouts, id: u128) -> u128 {
        if self == Self::Plain {
            timeouts.announce_unreserved_in(id)
        } else {
            timeouts.announce_in(id)
        }
    }
}

/// What a holder brings along when it returns.
#[derive(Clone, Copy, Debug)]
pub struct Comeback {
    /// When its hold was last confirmed, by the clock of the session's deadline.
    pub confirmed: Time,
    /// When it got the lock.
    pub since: Instant,
    /// Its fencing token. The server's counter has to be at least that high.
    pub token: Option<(u64, Tokens)>,
}
