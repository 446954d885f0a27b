//! Decides what a shared connection sends next. Its locks can produce commands faster than the
//! network carries them, which would delay the pongs and health checks that keep holds alive. So
//! only a limited number of bytes (the *window*) is in flight, and the other commands wait here.
//! Pongs and health checks never wait here.
//!
//! The commands of one lock keep their order, so to the protocol this queue looks like a slow
//! network. The queue cannot grow without limit: each running acquire waits for its replies, and
//! one that gives up withdraws its join.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::batch::{Label, Lane, Priority, Unsent};
use crate::protocol::{Mutant, Uptime};

/// The largest window: about 250 joins.
pub(super) const WINDOW: usize = 128 * 1024;
/// The smallest window. Between two slow commands of other clients, Redis reads this much of each
/// connection.
const LEAST_WINDOW: usize = 16 * 1024;
/// The longest time that the server should need for the bytes in flight.
const LONGEST_BACKLOG: Duration = Duration::from_secs(1);
/// The queue usually sends the most urgent lane (a group of commands that keep their order) next.
/// Once in this many times it sends the lane that has waited longest instead. Otherwise urgent
/// commands could hold the others back for ever.
const OLDEST_EVERY: u64 = 4;

/// The place in the send queue of a *lane*: a group of commands that must keep their order, such as
/// those of one lock. Lanes are sorted by the highest priority among their commands, and then by
/// arrival. So no lane overtakes an earlier one with the same or a higher priority, except that
/// under overload a lock's join does.
type LanePosition = (Priority, u64);

/// The commands that are not sent yet, because too many bytes of earlier ones still have no reply.
pub(super) struct SendQueue {
    lanes: HashMap<Lane, (LanePosition, Vec<Unsent>)>,
    order: BTreeMap<LanePosition, Lane>,
    arrivals: u64,
    turns: u64,
    /// How many bytes of commands were sent and have no reply yet. Further commands wait while this
    /// is at its limit.
    in_flight: usize,
    window: usize,
    /// How long the server may need for the bytes in flight.
    backlog: Duration,
    /// How long the slowest recent answer took, and when it came.
    slowest: (Duration, Uptime),
    /// Whether an acquire has given up in this queue since it was last empty.
    is_overloaded: bool,
}

impl Default for SendQueue {
    fn default() -> Self {
        Self {
            lanes: HashMap::new(),
            order: BTreeMap::new(),
            arrivals: 0,
            turns: 0,
            in_flight: 0,
            window: LEAST_WINDOW,
            backlog: LONGEST_BACKLOG,
            slowest: (Duration::ZERO, Uptime::ZERO),
            is_overloaded: false,
        }
    }
}

impl SendQueue {
    /// Leaves the health checks three quarters of this session timeout.
    pub(super) fn protect(&mut self, session: Duration) {
        self.backlog = LONGEST_BACKLOG.min(session / 4);
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Sets the window from the answer to a command that was `sent` with `ahead` bytes in flight: to
    /// what the server handles within `backlog` at its slowest recent pace, but to at most twice
    /// `ahead`. A server that turns slow then finds little more than the load has needed. Between
    /// two slow commands of others it answers at once, which must not widen the window.
    pub(super) fn note_pace(&mut self, ahead: usize, sent: Uptime, now: Uptime) {
        let took = now.saturating_duration_since(sent);
        // The login has nothing ahead, and its time says nothing about the pace.
        if ahead > 0 && (took >= self.slowest.0 || self.slowest.1 + self.backlog * 4 < now) {
            self.slowest = (took, now);
        }
        let factor = self.backlog.div_duration_f64(self.slowest.0).min(2.0);
        self.window = ((ahead as f64 * factor) as usize).clamp(LEAST_WINDOW, WINDOW);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn labels(&self) -> impl Iterator<Item = &Label> {
        self.lanes.values().flat_map(|(_, all)| all).map(|unsent| &unsent.label)
    }

    /// Whether new commands of any priority can be sent at once.
    pub(super) fn has_room(&self) -> bool {
        self.is_empty() && self.in_flight < self.window
    }

    pub(super) fn occupy(&mut self, bytes: usize) {
        self.in_flight += bytes;
    }

    pub(super) fn vacate(&mut self, bytes: usize) {
        self.in_flight -= bytes;
    }

    pub(super) fn push(&mut self, lane: Lane, batch: Unsent) {
        self.is_overloaded &= !self.is_empty();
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
        if self.is_empty() || self.in_flight >= self.window {
            return None;
        }
        self.turns += 1;
        // Under overload, a turn for the oldest lane mostly goes to a join that is about to give up.
        let every = if self.is_overloaded { OLDEST_EVERY * OLDEST_EVERY } else { OLDEST_EVERY };
        let next = if self.turns.is_multiple_of(every) {
            let first_of = |priority| self.order.range((priority, 0)..).next();
            Priority::ALL.into_iter().filter_map(first_of).min_by_key(|((_, arrival), _)| *arrival)
        } else {
            self.latest_join().or(self.order.first_key_value())
        };
        next.map(|(_, lane)| lane.clone())
    }

    /// Under overload the oldest joins are about to give up, so the latest one is the most urgent.
    /// A semaphore's question still waits for all earlier joins.
    fn latest_join(&self) -> Option<(&LanePosition, &Lane)> {
        let ((first, _), _) = self.order.first_key_value().filter(|_| self.is_overloaded)?;
        let latest = self.order.range(..(Priority::Poll, 0)).next_back();
        latest.filter(|(_, lane)| *first == Priority::Join && matches!(lane, Lane::Lock(_)))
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
        self.is_overloaded |= withdrawn > 0 && !Mutant::SendOldestJoinsFirst.is_on();
        withdrawn > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::resp::Commands;

    fn push(queue: &mut SendQueue, lane: u64, priority: Priority) {
        push_in(queue, Lane::Inquiry(lane), priority);
    }

    fn push_in(queue: &mut SendQueue, lane: Lane, priority: Priority) {
        let label = Label {
            owner: None,
            is_of_request: true,
            priority,
            queued: Uptime::ZERO,
            next_pong: 0,
        };
        queue.push(lane, Unsent { label, commands: Commands::default() });
    }

    fn pop(queue: &mut SendQueue) -> Option<Vec<Priority>> {
        let lane = queue.next_turn()?;
        Some(queue.remove(&lane).iter().map(|batch| batch.label.priority).collect())
    }

    #[test]
    fn a_lane_moves_up_with_its_earlier_commands_when_the_window_has_room() {
        let mut queue = SendQueue::default();
        queue.occupy(LEAST_WINDOW);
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
    fn the_window_follows_the_slowest_recent_answer() {
        let mut queue = SendQueue::default();
        let at = |second| Uptime::after_boot(Duration::from_secs(second));
        for (ahead, sent, now, wanted) in
            [(1, 0, 0, 16), (100, 0, 0, 128), (100, 0, 4, 25), (20, 5, 5, 16), (20, 9, 9, 40)]
        {
            queue.note_pace(ahead * 1024, at(sent), at(now));
            assert_eq!(queue.window, wanted * 1024);
        }
    }

    #[test]
    fn after_a_withdrawal_the_latest_join_goes_first_but_no_question() {
        let mut queue = SendQueue::default();
        let lock = |name| Lane::of(&crate::protocol::Names::new(name).unwrap().into());
        let lanes = [lock("a"), lock("b"), Lane::Inquiry(1), lock("c")];
        for lane in &lanes {
            push_in(&mut queue, lane.clone(), Priority::Join);
        }
        assert!(queue.withdraw(&lanes[0], |_| true));
        for next in [3, 1, 2] {
            assert!(queue.next_turn().as_ref() == Some(&lanes[next]));
            queue.remove(&lanes[next]);
        }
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
