//! Health checks of a held lock (section 5).
//!
//! The holder sends a message to its own response channel, and the message must come back. It takes
//! the same way as an answer to a ping. No other client receives it.

use super::io::{Output, Timer};
use super::stage::{Health, Stage};
use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::message::Mode;

/// This bit marks the messages of verifications. They have no deadline, unlike health checks.
const VERIFIES: u32 = 1 << 31;

impl Contender {
    /// Starts the health checks. The first one comes after 1/8 to 8/8 of the interval, when the clock of the host reaches
    /// the phase. So locks with the same phase are checked together, and others at other times.
    pub(super) fn first_check(&self, now: Time) -> Health {
        let least = self.timing.health_every / 8;
        let earliest = now.saturating_add(least);
        let period_ms = ((self.timing.health_every - least).as_millis() as u64).max(1);
        let phase = self.check_phase.map_or_else(|| self.jitter(), u32::from);
        let phase_ms = period_ms.saturating_mul(phase.into()) >> 16;
        let clock_ms = self.id_at_epoch.map_or(0, |zero| zero.later(earliest).millis());
        let wait_ms = period_ms - 1 - (clock_ms + phase_ms) % period_ms;
        let next = earliest.saturating_add(Time::from_millis(wait_ms));
        Health { next, asked_at: now, ..Health::default() }
    }

    pub(super) fn due_held(&self, health: &Health, timer: Timer) -> Option<Time> {
        match timer {
            Timer::Overdue => health.overdue,
            Timer::Health if health.overdue.is_none() && !self.timing.health_every.is_zero() => {
                Some(health.next)
            }
            Timer::Call => self.due_call(),
            Timer::Recheck => self.due_forget(health),
            _ => None,
        }
    }

    /// Returns the time at which a reader on a shared connection forgets the waiting members, which
    /// keep out other readers of this client. The first waiter asks once in `unavailable`. So after
    /// a longer silence, no waiter is alive on the lock channel.
    fn due_forget(&self, health: &Health) -> Option<Time> {
        let keeps_out = self.shared_id.is_some() && self.wants == Mode::Shared;
        let silence = self.timing.unavailable.saturating_mul(2);
        (keeps_out && self.roster.len() > 0).then(|| health.asked_at.saturating_add(silence))
    }

    pub(super) fn check_health(&mut self, now: Time) {
        let Stage::Held(health) = &mut self.stage else {
            return;
        };
        let limit = self.timing.health_every.min(self.timing.unavailable);
        health.number = health.number.wrapping_add(1) & !VERIFIES;
        health.overdue = Some(now.saturating_add(limit));
        health.next = now.saturating_add(self.timing.health_every);
        self.outputs.push_back(Output::CheckHealth { number: health.number });
    }

    pub(super) fn on_healthy(&mut self, number: u32) {
        let Stage::Held(health) = &mut self.stage else {
            return;
        };
        if number == health.number {
            health.overdue = None;
        } else if number & VERIFIES != 0 {
            self.outputs.push_back(Output::Verified { number });
        }
    }

    pub(super) fn verify(&mut self) {
        if let Stage::Held(health) = &mut self.stage {
            health.verify = health.verify.wrapping_add(1) | VERIFIES;
            self.outputs.push_back(Output::Verify { number: health.verify });
        }
    }

    pub(super) fn unhealthy(&mut self) {
        self.stage = Stage::Gone;
        self.outputs.push_back(Output::Unhealthy);
    }
}
