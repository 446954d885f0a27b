//! Decides which pollers have to run. A poller is a worker that asks sentinels for the master again
//! and again.

use std::collections::BTreeMap;
use std::time::Instant;

use super::io::Poller;

#[derive(Default)]
pub(super) struct Pollers {
    sentinels: usize,
    /// A caller waits for the master.
    pub(super) has_caller: bool,
    /// The client has connections that have to end at a failover.
    pub(super) is_watched: bool,
    pub(super) needs_votes: bool,
    /// The client was dropped. Callers are still served, because the client may need a connection
    /// to remove its reservations or periods from the master.
    pub(super) is_closed: bool,
    /// The pollers that run, and when each asks next.
    running: BTreeMap<Poller, Instant>,
    pub(super) to_start: Vec<Poller>,
}

impl Pollers {
    pub(super) fn new(sentinels: usize) -> Self {
        Self { sentinels, ..Self::default() }
    }

    fn is_needed(&self, poller: Poller) -> bool {
        let all_are_asked =
            || (0..self.sentinels).all(|index| self.running.contains_key(&Poller::Of(index)));
        match poller {
            Poller::Of(_) => self.needs_votes && !self.is_closed,
            Poller::Any if self.is_closed => self.has_caller,
            Poller::Any => (self.has_caller || self.is_watched) && !all_are_asked(),
        }
    }

    /// Schedules the pollers that are needed and do not run yet. Those that collect votes ask at
    /// once, and the one that searches for the master asks at `search_at`.
    pub(super) fn start(&mut self, search_at: Instant, now: Instant) {
        for poller in (0..self.sentinels).map(Poller::Of).chain([Poller::Any]) {
            if self.is_needed(poller) && !self.running.contains_key(&poller) {
                self.schedule(poller, if poller == Poller::Any { search_at } else { now });
                self.to_start.push(poller);
            }
        }
    }

    pub(super) fn schedule(&mut self, poller: Poller, due: Instant) {
        self.running.insert(poller, due);
    }

    pub(super) fn end(&mut self, poller: Poller) {
        self.running.remove(&poller);
    }

    /// When a poller asks next. `None` if it is no longer needed, and its thread has to end.
    pub(super) fn next_due(&mut self, poller: Poller) -> Option<Instant> {
        if !self.is_needed(poller) {
            self.end(poller);
        }
        self.running.get(&poller).copied()
    }
}
