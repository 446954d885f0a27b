//! The name of a shared connection does not say which locks it has. So a waiter finds a silent one
//! by a *sweep*: it counts the lock's presence channel for every shared connection in the list
//! cache. Sweeps are costly, so a client limits their rate. Its waiters mostly look for the same
//! connection, so they share what they have found.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::protocol::{Allowance, Suspect};

/// The rate limit for sweeps, which count presence channels to see which shared connections are
/// members of a lock. A client may count one channel in this time, on average. That costs the
/// server about a megabyte a second.
const PER_CHANNEL: Duration = Duration::from_micros(50);
/// Allows a burst of sweeps: each counted channel uses up `PER_CHANNEL` of time, and a new sweep
/// may begin as long as the used-up time reaches at most this far into the future.
const BURST: Duration = Duration::from_millis(50);
const MOST_FINDS: usize = 32;

#[derive(Default)]
pub(super) struct Sweeps {
    allowance: Allowance<Instant>,
    /// The shared connections that earlier searches ("sweeps") have found to be members of a lock,
    /// the latest first. A waiter that the rate limit keeps from checking all connections checks
    /// only these.
    finds: VecDeque<Suspect>,
    /// Rises whenever `finds` changes. By it, a waiter that the rate limit has stopped sees that
    /// there are new connections to check.
    revision: u64,
}

impl Sweeps {
    /// Whether a waiter should try again after the rate limit has refused its sweep (a search for a
    /// lock's members among all shared connections). It should if the limit allows a sweep again,
    /// or if other waiters' sweeps have found new connections to check. `refused_at` is the value
    /// of `revision` at the refusal.
    pub(super) fn is_worth_a_try(&self, refused_at: u64, now: Instant) -> bool {
        self.revision != refused_at || self.allowance.has_room(BURST, now)
    }

    /// Asks the rate limit for a sweep: a search for a lock's members that counts one presence
    /// channel for each shared connection. Returns `None` if the waiter may count these `channels`.
    /// Otherwise returns the shared connections that earlier sweeps have found, with the revision
    /// of that list, and the waiter checks only those.
    pub(super) fn book(&mut self, channels: usize, now: Instant) -> Option<(u64, Vec<Suspect>)> {
        if channels > MOST_FINDS && !self.allowance.has_room(BURST, now) {
            return Some((self.revision, self.finds.iter().copied().collect()));
        }
        let cost = PER_CHANNEL * channels.saturating_sub(MOST_FINDS) as u32;
        self.allowance.spend(cost, now);
        None
    }

    pub(super) fn note_find(&mut self, find: Suspect) {
        if find.is_shared() && !self.finds.contains(&find) {
            self.finds.push_front(find);
            self.finds.truncate(MOST_FINDS);
            self.revision += 1;
        }
    }
}
