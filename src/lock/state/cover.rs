//! Decides what keeps others out while a program works on under a hold that it has lost. Such a
//! *cover* needs the program's promise to release the hold. A hidden lock object then takes each lost
//! lock again, if the master is new.

use std::time::Duration;

use super::io::Now;
use super::lock::Machine;
use super::settings::Settings;
use crate::base::loss::{Loss, LossReason};
use crate::base::options::Wait;
use crate::connection::session::Recovery;
use crate::protocol::{Mode, Mutant};

/// What a cover has to do about one of its lock objects.
pub enum CoverStep {
    /// Nothing: the object holds its lock, tries to get it, or has found the same master.
    Keep,
    /// Replace the object by a hidden one with these settings, and begin that one's acquire.
    TakeAgain(Box<Settings>, Mode, Wait),
    /// End the whole cover, after the grace.
    End,
}

/// Whether a new master may be the cause of this loss. An eviction and a time limit are meant to
/// free the lock.
pub fn may_be_covered(loss: &Loss) -> bool {
    !matches!(loss.reason, LossReason::Evicted | LossReason::Internal)
        && !Mutant::NeverCover.is_on()
}

impl<C: Clone> Machine<C> {
    /// Whether a cover could follow a loss. A reservation needs none.
    pub fn can_be_covered(&self) -> bool {
        self.settings.recovery.is_some()
    }

    /// Returns the next step of a cover of which this lock object is a part.
    pub fn cover_step(&self, now: Now) -> CoverStep {
        let Some(lost_at) = self.latest.granted_by.filter(|_| !self.is_held()) else {
            return CoverStep::Keep;
        };
        let left = self.latest.ends.map(|ends| ends.saturating_duration_since(now.uptime));
        if left == Some(Duration::ZERO) || !self.loss().is_none_or(may_be_covered) {
            return CoverStep::End;
        }
        // The cover only has to be a member, so it draws no token and stores no period.
        let mut settings = Settings {
            recovery: Some(Recovery::Covers(lost_at.into())),
            covers_until: self.latest.ends,
            tokens: None,
            hold_at_least: Duration::ZERO,
            has_periods: false,
            ..self.settings.clone()
        };
        settings.timing.non_blocking = false;
        settings.timing.leaves_early = false;
        let mode = if self.latest.is_reader { Mode::Shared } else { Mode::Exclusive };
        CoverStep::TakeAgain(Box::new(settings), mode, left.map_or(Wait::Forever, Wait::For))
    }
}
