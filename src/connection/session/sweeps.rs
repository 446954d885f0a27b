//! The name of a shared connection does not say which locks it has. So a waiter finds a silent one by a *sweep*: it counts the
//! lock's presence channel for every shared connection in the list cache. Sweeps are costly, so a client limits their rate. Its
//! waiters mostly look for the same connection, so they share what they have found.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::protocol::Suspect;

/// The rate limit: a client may count one channel in this time. Its sweeps then cost the server about a megabyte a second.
const PER_CHANNEL: Duration = Duration::from_micros(50);
/// How far sweeps may run ahead of the rate limit.
const BURST: Duration = Duration::from_millis(50);
const MOST_FINDS: usize = 32;

#[derive(Default)]
pub(super) struct Sweeps {
    spent_until: Option<Instant>,
    /// The shared connections that sweeps have found, the latest first.
    finds: VecDeque<Suspect>,
    /// Rises whenever `finds` changes.
    revision: u64,
}

impl Sweeps {
    fn has_room(&self, now: Instant) -> bool {
        self.spent_until.is_none_or(|at| at <= now + BURST)
    }

    /// Whether a waiter whose sweep the rate limit has refused should try again: other sweeps have found more connections since
    /// the revision `refused_at`, or the limit allows a sweep again.
    pub(super) fn is_worth_a_try(&self, refused_at: u64, now: Instant) -> bool {
        self.revision != refused_at || self.has_room(now)
    }

    /// Charges a sweep of this many channels to the rate limit. If the limit refuses the sweep, returns the present revision and
    /// the connections that earlier sweeps have found. The waiter then checks those connections instead of all.
    pub(super) fn book(&mut self, channels: usize, now: Instant) -> Option<(u64, Vec<Suspect>)> {
        if channels > MOST_FINDS && !self.has_room(now) {
            return Some((self.revision, self.finds.iter().copied().collect()));
        }
        let cost = PER_CHANNEL * channels.saturating_sub(MOST_FINDS) as u32;
        self.spent_until = Some(self.spent_until.map_or(now, |at| at.max(now)) + cost);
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
