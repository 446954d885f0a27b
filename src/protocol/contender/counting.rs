//! The counts by which a waiter notices a member that has gone without a `left` event (rule 6).

use super::io::Output;
use super::stage::{Stage, Waiting};
use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::message::Audience;
use crate::protocol::probe::Probe;

/// The time between two counts while nothing changes, as a multiple of `count_every`. With the usual
/// timing it is longer than the time between two pings of the first waiter.
const COUNTS_AT_REST: u32 = 75;

/// The first waiter's time between two counts is the time that it has waited, divided by this.
const WAIT_PART: u32 = 100;

impl Contender {
    /// Tells whether the contender has waited for so long that it counts less often than at first.
    pub fn is_standby(&self, now: Time) -> bool {
        let is_long = |waiting: &Waiting| {
            now.saturating_sub(waiting.since) / WAIT_PART > self.timing.count_every
        };
        self.waiting().is_some_and(is_long)
    }

    /// Returns the time of the next count. The first waiter counts less often the longer it has waited. A later waiter counts
    /// less often the longer no member has left, because the waiters ahead watch the holder. After a long time without a change,
    /// a ping of a waiter ahead puts off the count too: it shows that this waiter is still alive and watching.
    pub(super) fn next_count(&self, waiting: &Waiting) -> Time {
        let first = self.first_waiters_gap(waiting);
        if self.place() == 1 {
            return waiting.counted_at.saturating_add(first);
        }
        let gap = first.max(self.timing.count_every.saturating_mul(self.place()));
        let rest = self.timing.count_every.saturating_mul(COUNTS_AT_REST);
        let calm = waiting.counted_at.saturating_sub(waiting.queue_changed_at) / 2;
        match calm < rest {
            true => waiting.counted_at.saturating_add(gap.max(calm)),
            false => waiting.counted_at.max(waiting.checked_at).saturating_add(gap.max(rest)),
        }
    }

    /// Returns the time between two counts of the first waiter. All readers that wait for the same writer are first, so a reader
    /// counts less often the more readers came before it. A reader in a reap scan does not slow down: its counts drive the scan.
    pub(super) fn first_waiters_gap(&self, waiting: &Waiting) -> Time {
        let part = waiting.counted_at.saturating_sub(waiting.since) / WAIT_PART;
        let ahead = if self.is_scanning() { 0 } else { waiting.readers_ahead.unwrap_or(0) };
        let least = self.timing.count_every.saturating_mul(ahead.saturating_add(1));
        part.max(least).min(self.timing.check_interval)
    }

    /// Tells a reader how many other readers wait. The number affects only when it counts and scans, never who gets the lock.
    pub fn note_other_readers(&mut self, others: u32) {
        if let Some(waiting) = self.waiting_mut() {
            waiting.other_readers = others;
            waiting.readers_ahead = Some(waiting.readers_ahead.unwrap_or(others).min(others));
        }
    }

    pub(super) fn count(&mut self) {
        if !self.counting {
            self.counting = true;
            if let Stage::BackedOff(absence) = &self.stage
                && absence.is_before_join()
            {
                return self.outputs.push_back(Output::LookForTurn);
            }
            let audience = match &self.stage {
                Stage::Waiting(waiting) => match &waiting.probe {
                    Probe::Open(open) => open.audience,
                    Probe::Resolved { .. } => self.audience(),
                },
                _ => Audience::All,
            };
            self.outputs.push_back(Output::Count(audience));
        }
    }

    pub(super) fn on_counted(&mut self, now: Time, members: u64, audience: Audience) {
        self.counting = false;
        match &mut self.stage {
            Stage::AskingHolder { query: None, .. } => self.ask_holder(now, members),
            Stage::BackedOff(absence) => {
                absence.counted_at = now;
                let lasts = absence.turn.as_mut().is_some_and(|turn| turn.lasts(now, members));
                if !lasts && members == 0 {
                    self.join();
                }
            }
            Stage::Waiting(waiting) => {
                waiting.counted_at = now;
                if !self.relists_after_count(now) {
                    self.note_silent(now);
                    self.compare(now, members, audience);
                }
            }
            _ => {}
        }
    }

    /// Compares the roster with a new count, and pings again if a member has gone without a `left`
    /// event. Otherwise the silent members are still there, and have to be on the list of the reap scan.
    fn compare(&mut self, now: Time, members: u64, audience: Audience) {
        let known = match audience {
            Audience::All => self.roster.len(),
            Audience::Writers => self.roster.writers(),
        };
        if members == 0 {
            return self.broken("the server counts no subscriber, but this client is subscribed");
        }
        let misses_somebody = self.waiting().is_some_and(|waiting| match &waiting.probe {
            // A count of another audience was requested for the previous ping, and cannot be compared with this ping's count.
            Probe::Open(open) => open.audience == audience && open.misses_somebody(members),
            Probe::Resolved { .. } => members < known as u64 + 1,
        });
        if misses_somebody {
            self.ask_early(now);
        } else {
            self.complete_list();
        }
    }
}
