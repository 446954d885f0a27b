//! The name of a shared connection does not say which locks it has. So a waiter finds one by a *sweep*: it counts the
//! presence channels of all shared connections in the list cache. A thousand waiters must not all do that, and mostly
//! they look for the same connection.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::protocol::Suspect;

/// The share of one channel. A client's sweeps then cost the server about a megabyte a second.
const PER_CHANNEL: Duration = Duration::from_micros(50);
/// How far sweeps may run ahead of that.
const BURST: Duration = Duration::from_millis(50);
const MOST_FINDS: usize = 32;

/// The sweeps of one client on one server.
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

    /// Whether a waiter that was refused a sweep at this revision can learn something now.
    pub(super) fn is_worth_a_try(&self, refused_at: u64, now: Instant) -> bool {
        self.revision != refused_at || self.has_room(now)
    }

    /// Books a sweep. If there is no room for it, returns the revision and the connections to count in its place.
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
