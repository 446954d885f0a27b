//! Decides what a shared connection sends next. Its locks can produce commands faster than the
//! network carries them, which would delay the pongs and health checks that keep holds alive. So
//! only a limited number of bytes (the *window*) is in flight, and the other commands wait here.
//! Pongs and health checks never wait here.
//!
//! The commands of one lock keep their order, so to the protocol this queue looks like a slow
//! network. The queue cannot grow without limit: each running acquire waits for its replies, and
//! one that gives up withdraws its join.

use std::collections::{BTreeMap, HashMap};

use super::batch::{Label, Lane, Priority, Unsent};

/// How many bytes are in flight before further commands wait: about 250 joins.
pub(super) const WINDOW: usize = 128 * 1024;
/// The queue usually sends the most urgent lane (a group of commands that keep their order) next.
/// Once in this many times it sends the lane that has waited longest instead. Otherwise urgent
/// commands could hold the others back for ever.
const OLDEST_EVERY: u64 = 4;

/// The place in the send queue of a *lane*: a group of commands that must keep their order, such as
/// those of one lock. Lanes are sorted by the highest priority among their commands, and then by
/// arrival. So no lane overtakes an earlier one with the same or a higher priority.
type LanePosition = (Priority, u64);

/// The commands that are not sent yet, because too many bytes (`WINDOW`) of earlier ones still have
/// no reply.
#[derive(Default)]
pub(super) struct SendQueue {
    lanes: HashMap<Lane, (LanePosition, Vec<Unsent>)>,
    order: BTreeMap<LanePosition, Lane>,
    arrivals: u64,
    turns: u64,
    /// How many bytes of commands were sent and have no reply yet. Further commands wait while this
    /// is at its limit.
    in_flight: usize,
}

impl SendQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn labels(&self) -> impl Iterator<Item = &Label> {
        self.lanes.values().flat_map(|(_, all)| all).map(|unsent| &unsent.label)
    }

    /// Whether new commands of any priority can be sent at once.
    pub(super) fn has_room(&self) -> bool {
        self.is_empty() && self.in_flight < WINDOW
    }

    pub(super) fn occupy(&mut self, bytes: usize) {
        self.in_flight += bytes;
    }

    pub(super) fn vacate(&mut self, bytes: usize) {
        self.in_flight -= bytes;
    }

    pub(super) fn push(&mut self, lane: Lane, batch: Unsent) {
        self.arrivals += 1;
        let priority = batch.label.priority;
        let new = || ((priority, self.arrivals), Vec::with_capacity(1));
        let (place, batches) = self.lanes.entry(lane.clone()).or_insert_with(new);
        batches.push(batch);
        self.order.remove(place);
        place.0 = priority.min(place.0);
        self.order.insert(*place, lane);
    }

    /// Returns the lane whose turn it is, if the window has room. The caller has to
    /// [`remove`](Self::remove) it.
    pub(super) fn next_turn(&mut self) -> Option<Lane> {
        if self.is_empty() || self.in_flight >= WINDOW {
            return None;
        }
        self.turns += 1;
        let next = if self.turns.is_multiple_of(OLDEST_EVERY) {
            let first_of = |priority| self.order.range((priority, 0)..).next();
            Priority::ALL.into_iter().filter_map(first_of).min_by_key(|((_, arrival), _)| *arrival)
        } else {
            self.order.first_key_value()
        };
        next.map(|(_, lane)| lane.clone())
    }

    /// Removes and returns the commands of a lane, the oldest first.
    pub(super) fn remove(&mut self, lane: &Lane) -> Vec<Unsent> {
        let Some((place, batches)) = self.lanes.remove(lane) else { return Vec::new() };
        self.order.remove(&place);
        batches
    }

    /// Drops the batches of a lane that `is_meant` selects. Returns whether there were any.
    pub(super) fn withdraw(&mut self, lane: &Lane, is_meant: impl Fn(&Label) -> bool) -> bool {
        let Some((_, batches)) = self.lanes.get_mut(lane) else { return false };
        let withdrawn = batches.extract_if(.., |batch| is_meant(&batch.label)).count();
        if batches.is_empty() {
            self.remove(lane);
        }
        withdrawn > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Uptime;
    use crate::redis::resp::Commands;

    fn push(queue: &mut SendQueue, lane: u64, priority: Priority) {
        let label = Label {
            owner: None,
            is_of_request: true,
            priority,
            queued: Uptime::ZERO,
            next_pong: 0,
        };
        queue.push(Lane::Inquiry(lane), Unsent { label, commands: Commands::default() });
    }

    fn pop(queue: &mut SendQueue) -> Option<Vec<Priority>> {
        let lane = queue.next_turn()?;
        Some(queue.remove(&lane).iter().map(|batch| batch.label.priority).collect())
    }

    #[test]
    fn a_lane_moves_up_with_its_earlier_commands_when_the_window_has_room() {
        let mut queue = SendQueue::default();
        queue.occupy(WINDOW);
        for (lane, priority) in [(1, Priority::Join), (2, Priority::Poll), (2, Priority::Urgent)] {
            push(&mut queue, lane, priority);
        }
        assert_eq!(pop(&mut queue), None);
        queue.vacate(1);
        assert_eq!(pop(&mut queue), Some(vec![Priority::Poll, Priority::Urgent]));
        assert_eq!(pop(&mut queue), Some(vec![Priority::Join]));
        assert!(queue.has_room());
    }

    #[test]
    fn ever_new_urgent_commands_do_not_starve_a_poll() {
        let mut queue = SendQueue::default();
        push(&mut queue, 0, Priority::Poll);
        let turn = (1..100).find(|lane| {
            push(&mut queue, *lane, Priority::Urgent);
            pop(&mut queue) == Some(vec![Priority::Poll])
        });
        assert_eq!(turn, Some(OLDEST_EVERY));
    }
}
