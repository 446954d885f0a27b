//! With `reconnect`, a waiter at a semaphore's gate asks about the slots' reservations. It learns
//! how many permits are held, whether a new master pauses, and how long the holders may stay
//! silent. After a failover, the waiter has to pause that long.

use std::time::{Duration, Instant};

use super::config::SemaphoreConfig;
use crate::base::error::Error;
use crate::connection::session::{Question, Response};
use crate::lock::driver::{Mailbox, Parts};
use crate::protocol::shape::slots_under;

/// The time between two questions, for the waiters at the front of the queue.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The time between two questions grows by `ASK_EVERY` for each group of this many waiters ahead.
/// So a long queue costs the server little more than a short one.
const WAITERS_PER_STEP: usize = 4;

/// What one waiter at a semaphore's gate has asked the server about the reservations of the slots,
/// and the latest answer.
#[derive(Default)]
pub(super) struct Reservations {
    mailbox: Option<Mailbox>,
    asked: Option<Instant>,
    latest: Option<Answer>,
    /// Since when all slots have had members.
    crowded_since: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Answer {
    /// When the question for this answer was sent.
    asked: Instant,
    is_full: bool,
    /// The end of the latest pause that this wait has seen.
    pause_ends: Option<Instant>,
}

impl Reservations {
    /// Reads the server's answer about the slots' reservations, if it has come, and asks again when
    /// that is due. `gate` is the number of the part at which this client waits.
    pub(super) fn poll(&mut self, gate: usize, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        let response = self.mailbox.as_ref().and_then(Mailbox::take);
        if let Some((asked, Response::Holders(holders))) = self.asked.zip(response) {
            if let Some(time) = holders.longest {
                parts.meet_holder(gate, time);
            }
            let pause_ends = if holders.pause.is_zero() {
                self.latest.and_then(|latest| latest.pause_ends).map(|end| end.min(asked))
            } else {
                Some(parts.now() + holders.pause)
            };
            self.latest =
                Some(Answer { asked, is_full: holders.held >= config.permits(), pause_ends });
            self.pause(gate, parts);
        }
        let ahead = parts.wait_status(gate).ahead.unwrap_or(0);
        let gap = ASK_EVERY
            .saturating_mul(u32::try_from(ahead / WAITERS_PER_STEP + 1).unwrap_or(u32::MAX));
        if self.asked.is_none_or(|asked| parts.is_due(asked + gap)) {
            self.ask(gate, config, parts);
            parts.wake_at(parts.now() + gap);
        }
    }

    fn ask(&mut self, gate: usize, config: &SemaphoreConfig, parts: &mut dyn Parts) {
        if let Some(connection) = parts.connection(gate)
            && let Ok(slots) = slots_under(&config.plain, config.shape.slots())
        {
            self.asked = Some(parts.now());
            self.mailbox.insert(Mailbox::new(parts, connection)).ask(
                parts,
                &config.plain,
                Question::Holders(slots),
            );
        }
    }

    /// Whether all permits are really held. `is_crowded` says that a count has found too few slots
    /// without members. That is no proof, because a member need not be a holder: during a pause the
    /// first waiter joins all slots, and takes some time to leave them. So this asks the server for
    /// the slots' reservations. Holders without `reconnect` have none, so the permits also count as
    /// held if the slots stay crowded for long enough.
    pub(super) fn are_all_held(
        &mut self,
        is_crowded: bool,
        gate: usize,
        config: &SemaphoreConfig,
        parts: &mut dyn Parts,
    ) -> bool {
        let (now, patience) = (parts.now(), config.patience() * 2);
        if !is_crowded {
            self.crowded_since = None;
            return false;
        }
        let since = *self.crowded_since.get_or_insert(now);
        if self.asked < Some(since) {
            self.ask(gate, config, parts);
        }
        self.latest.filter(|answer| since <= answer.asked || answer.is_full).is_some_and(|answer| {
            answer.is_full || since.max(answer.pause_ends.unwrap_or(since)) + patience < now
        })
    }

    pub(super) fn pause_ends(&self) -> Option<Instant> {
        self.latest.filter(|answer| !answer.is_full)?.pause_ends
    }

    /// Reports the pause and returns its error, if the client waits because of a pause that has not
    /// ended.
    pub(super) fn pause(&self, gate: usize, parts: &mut dyn Parts) -> Option<Error> {
        let end = self.pause_ends()?;
        (parts.now() < end).then(|| parts.report_pause(gate, end))
    }
}
