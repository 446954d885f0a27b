//! Which entries of a lock object the server may still have, although no hold needs them.

use crate::connection::session::{AttemptId, Orphan, RequestEvent};

/// The removals that are under way.
#[derive(Clone, Copy, Default)]
pub(super) struct Removals {
    /// The latest attempt that removes its reservation on its own connection.
    own: Option<AttemptId>,
    /// How many orphans of each kind it has handed to another connection.
    reservations: u32,
    periods: u32,
    /// Whether such a reservation was there at any time of the latest attempt.
    pub(super) may_have_blocked: bool,
}

impl Removals {
    pub(super) fn are_done(&self) -> bool {
        self.own.is_none() && self.reservations == 0 && self.periods == 0
    }

    pub(super) fn begin_attempt(&mut self) {
        self.may_have_blocked = self.reservations > 0;
    }

    pub(super) fn add(&mut self, orphan: &Orphan) {
        *self.count_of(orphan) += 1;
        self.may_have_blocked |= self.reservations > 0;
    }

    pub(super) fn end(&mut self, orphan: &Orphan) {
        let count = self.count_of(orphan);
        *count = count.saturating_sub(1);
    }

    pub(super) fn note(&mut self, attempt: AttemptId, event: &RequestEvent) {
        use RequestEvent::{Departed, Failed, Granted, Orphaned, Unconfirmed, Unreserving};
        match event {
            Unreserving => self.own = Some(attempt),
            Departed | Failed(_) | Granted { .. } | Orphaned(_) | Unconfirmed(_)
                if self.own == Some(attempt) =>
            {
                self.own = None
            }
            _ => {}
        }
    }

    fn count_of(&mut self, orphan: &Orphan) -> &mut u32 {
        match orphan {
            Orphan::Reservation(_) => &mut self.reservations,
            Orphan::Period { .. } => &mut self.periods,
        }
    }
}
