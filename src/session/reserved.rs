//! The part of a request that has the option `reconnect`: its reservation, and what it needs to return.

use std::time::Instant;

use crate::base::error::Error;
use crate::protocol::{Entry, Mutation, Reservation, Terms, Time, Tokens};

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

pub(super) struct Reserved {
    pub(super) reservation: Reservation,
    pub(super) entry: Entry,
    /// The next timer of the reservation.
    pub(super) timer: Option<Instant>,
    /// The error for the latest renewal.
    pub(super) refusal: Option<Box<Error>>,
    /// Before this time the server makes no entry.
    pub(super) deferred_until: Option<Instant>,
    /// A verification that waits for a renewal that is sent after this time.
    pub(super) verifying: Option<Time>,
    /// Whether the fencing token may be from before the return of an earlier holder.
    pub(super) has_early_token: bool,
    /// See [`Comeback::token`].
    pub(super) token: Option<(u64, Tokens)>,
}

impl Reserved {
    pub(super) fn new(
        entry: Entry,
        terms: Terms,
        mutation: Mutation,
        comeback: Option<Comeback>,
    ) -> Self {
        let mut reservation = Reservation::new(entry.mode, terms, mutation);
        if let Some(comeback) = comeback {
            reservation = reservation.returning(comeback.confirmed);
        }
        let token = comeback.and_then(|comeback| comeback.token);
        Self {
            reservation,
            entry,
            timer: None,
            refusal: None,
            deferred_until: None,
            verifying: None,
            has_early_token: false,
            token,
        }
    }
}
