//! The holder's side of an eviction. `docs/protocol.md` has the messages.

use std::sync::Arc;
use std::time::Instant;

use super::lock_core::LockCore;
use super::lock_state::LockState;
use crate::base::loss::{Loss, LossReason};
use crate::session::{AttemptId, Eviction};

impl LockCore {
    /// Opens a witness, unless one is open. If an operator ends it, the holds of the eviction end.
    pub(super) fn open_witness(&self, eviction: Eviction) {
        let mut inner = self.inner();
        if inner.witness.strong_count() == 0 {
            let is_open = Arc::new(());
            inner.witness = Arc::downgrade(&is_open);
            self.pool.witness(self.names.clone(), eviction, is_open);
        }
    }

    /// Tells the program that the lock is lost, and leaves the lock channel after the grace. Returns `false` if the hold was
    /// over.
    pub(super) fn end_by_eviction(&self, attempt: AttemptId) -> bool {
        let end = || Instant::now() + self.options.grace_period();
        let mut inner = self.inner();
        let (LockState::Held(held), true) = (&inner.state, inner.latest == attempt) else {
            return inner.late_leaves.bring_forward(attempt, end());
        };
        let leave = self.late_leave(held.connection.clone(), attempt);
        let message = "an operator has evicted the holder".to_owned();
        self.lose(&mut inner, Loss { reason: LossReason::Evicted, message });
        inner.late_leaves.add(leave, end());
        true
    }
}
