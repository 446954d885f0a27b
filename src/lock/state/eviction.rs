//! Ends a hold against the program's will: for an operator, or at its time limit. The member stays for the grace.

use std::time::{Duration, Instant};

use super::io::{Notice, Now};
use super::lock::Machine;
use super::release::{LateLeave, Stay};
use super::time_limit::TimeLimit;
use crate::base::loss::{Loss, LossReason};
use crate::base::options::GRACE;
use crate::connection::session::AttemptId;
use crate::protocol::{HoldTimeouts, Mutant};

impl<C: Clone> Machine<C> {
    /// Ends the hold of this attempt as lost, and leaves the lock channel after the grace. `false` if it has left already.
    pub fn evict(&mut self, attempt: AttemptId, now: Instant) -> bool {
        let at = self.end_of_grace(now);
        if attempt == self.member.attempt {
            let message = "an operator has evicted the holder".to_owned();
            self.lose_and_stay(Loss { reason: LossReason::Evicted, message }, at, None);
        }
        let leave = self.late_leaves.iter_mut().find(|leave| leave.attempt == attempt);
        leave.map(|leave| leave.at = leave.at.min(at)).is_some()
    }

    /// Makes the present hold end `span` after the uptime `from`. A zero `span` means no limit.
    pub fn limit_hold(&mut self, span: Duration, from: Duration) {
        if !span.is_zero() && self.is_held() {
            self.limit = Some(TimeLimit { span, ends: from + span });
            self.outbox.notices.push_back(Notice::Limited(from + span));
        }
    }

    /// Whether [`expire`](Self::expire) would end the hold.
    pub fn has_reached_limit(&self, now: Now) -> bool {
        self.limit.is_some_and(|limit| limit.left(now).is_zero())
    }

    /// Ends the hold as lost if it has reached `hold_at_most`. A running period continues, as after a release.
    pub fn expire(&mut self, now: Now) {
        let Some(limit) = self.limit.filter(|limit| limit.left(now).is_zero()) else { return };
        let grace_ends = match self.settings.timeouts {
            _ if self.settings.mutant == Some(Mutant::ExpireWithoutGrace) => now.instant,
            HoldTimeouts::Session { .. } => self.end_of_grace(now.instant),
            // Without a session timeout other losses have no grace, since nobody could ensure one. An expiry can have it.
            HoldTimeouts::Checks { .. } => now.instant + GRACE,
        };
        self.lose_and_stay(limit.loss(), grace_ends, self.lingers_until(now));
    }

    /// Cuts the grace short: the members of holds that have ended leave the lock channel now.
    pub fn end_grace(&mut self, now: Instant) {
        for leave in &mut self.late_leaves {
            (leave.at, leave.grace_ends) = (now, None);
        }
    }

    fn end_of_grace(&self, now: Instant) -> Instant {
        let timeouts = self.settings.timeouts;
        now + timeouts.reap_after().saturating_sub(timeouts.certain_for())
    }

    fn lose_and_stay(&mut self, loss: Loss, grace_ends: Instant, period_ends: Option<Instant>) {
        let (Ok((attempt, _)), Some(connection)) = (self.held(), self.connection().cloned()) else {
            return;
        };
        let (at, reason) = match period_ends {
            Some(end) => (end, Stay::in_period(self.period_storage())),
            None => (grace_ends, Stay::Grace),
        };
        self.late_leaves.push(LateLeave {
            connection,
            attempt,
            at,
            reason,
            grace_ends: Some(grace_ends),
        });
        self.lose(loss);
    }
}
