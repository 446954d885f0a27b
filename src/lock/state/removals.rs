//! Which entries of a lock object the server may still have, although no hold needs them.

use crate::connection::session::{AttemptId, Orphan, RequestEvent};

#[derive(Clone, Copy, Default)]
pub(super) struct Removals {
    /// The latest attempt whose reservation is still being removed on the connection that the
    /// attempt itself has used.
    own: Option<AttemptId>,
    /// How many reservations and periods other connections still have to remove.
    reservations: u32,
    periods: u32,
    /// Whether an old reservation awaited removal during the latest attempt, and so may have been
    /// what refused it.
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
