//! The order in which a login queue serves its requests.
//!
//! The oldest request normally comes first. That alone would fail a program that acquires a lock
//! while it holds another. Each outer lock would occupy a connection while its inner acquire waits
//! at the end of the queue, and all further connections would go to further outer locks. The client
//! cannot see which acquires are nested, but an inner one always follows a grant. So after each
//! grant, one request that arrives soon may go ahead.
//!
//! A request for a free lock must not wait behind a crowd that contends for a few others either. So
//! while most requests are contenders, the bystanders go ahead.
//!
//! At an overloaded server, the oldest request has too little time left to finish, and so has the
//! next one by then. The server would work only for requests that fail. So while that happens, the
//! youngest request goes ahead.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use super::queue_flow::QueueFlow;
use crate::protocol::{Mode, Mutant};

/// A request that arrives this soon after a grant is probably nested in it. A longer time would let
/// many other requests go ahead, and the oldest ones would time out because of them.
const NESTED_AT_ONCE: Duration = Duration::from_millis(2);
/// This also covers a program that works between its two acquires.
const NESTED_AFTER_WORK: Duration = Duration::from_millis(200);
/// After this many requests have gone ahead in a row, the oldest one is served. A loop that acquires
/// again after each release looks like endless nesting, and would otherwise starve all others.
const MOST_AHEAD_IN_A_ROW: u32 = 4;
/// The same while connections are used in vain, because the oldest request then wastes its turn.
const MOST_AHEAD_DURING_WASTE: u32 = 16;
/// So many requests for one lock can meet in the queue although that lock is mostly free.
const NO_CROWD: usize = 4;

/// Identifies a request. An older request has a lower rank.
pub type Rank = (u64, u64);

/// Identifies a lock, by a hash of its name.
pub type LockKey = u64;

/// What a request needs its connection for.
#[derive(Clone, Copy)]
pub struct Wanted {
    /// The lock that the request acquires.
    pub lock: LockKey,
    /// Whether it can share that lock with other requests.
    pub mode: Mode,
}

pub(super) struct QueueOrder<W> {
    waiters: BTreeMap<Rank, (LockKey, W)>,
    by_lock: BTreeSet<(LockKey, Rank)>,
    /// The exclusive requests that have found another one for the same lock in the queue.
    contenders: BTreeSet<Rank>,
    /// The requests that probably need not wait for their lock: those that have found no other one
    /// for it in the queue, and readers that follow such a request.
    bystanders: BTreeSet<Rank>,
    /// Until when a request may go ahead, for each grant that none has followed yet.
    grants: VecDeque<Instant>,
    /// The locks of the requests that may go ahead. The oldest request for such a lock goes in their
    /// place, so that the waiters for one lock keep their order.
    ahead: VecDeque<LockKey>,
    ahead_in_a_row: u32,
}

impl<W> QueueOrder<W> {
    pub(super) fn new() -> Self {
        Self {
            waiters: BTreeMap::new(),
            by_lock: BTreeSet::new(),
            contenders: BTreeSet::new(),
            bystanders: BTreeSet::new(),
            grants: VecDeque::new(),
            ahead: VecDeque::new(),
            ahead_in_a_row: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.waiters.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Whether most requests would only wait for each other if they had a connection.
    pub(super) fn is_contended(&self) -> bool {
        self.contenders.len() * 2 > self.len()
    }

    pub(super) fn youngest(&self) -> Option<(Rank, &W)> {
        self.waiters.last_key_value().map(|(rank, (_, waiter))| (*rank, waiter))
    }

    /// Returns whether the request is new.
    pub(super) fn insert(&mut self, rank: Rank, wanted: Wanted, waiter: W, now: Instant) -> bool {
        let Wanted { lock, mode } = wanted;
        let is_new = self.waiters.insert(rank, (lock, waiter)).is_none();
        if is_new {
            let previous = self.ranks_for(lock).next_back();
            if previous.is_some() && mode == Mode::Exclusive {
                self.contenders.insert(rank);
            } else if previous.is_none_or(|previous| self.bystanders.contains(&previous)) {
                self.bystanders.insert(rank);
            }
        }
        self.by_lock.insert((lock, rank));
        // A request that gives up stays in `ahead`, which must not grow while nobody is served.
        if is_new && self.ahead.len() < self.len() {
            self.forget_old_grants(now);
            if self.grants.pop_front().is_some() {
                self.ahead.push_back(lock);
            }
        }
        is_new
    }

    pub(super) fn remove(&mut self, rank: Rank) -> Option<W> {
        let (lock, waiter) = self.waiters.remove(&rank)?;
        self.by_lock.remove(&(lock, rank));
        self.contenders.remove(&rank);
        // Otherwise, once two requests for a lightly used lock have met in the queue, each later one
        // would find another, and wait behind the crowd.
        if self.bystanders.remove(&rank) && self.ranks_for(lock).nth(NO_CROWD).is_none() {
            self.bystanders.extend(self.oldest_for(lock));
        }
        if self.is_empty() {
            *self = Self::new();
        }
        Some(waiter)
    }

    /// `flow` is the queue's flow since it formed.
    pub(super) fn note_grant(&mut self, lock: LockKey, flow: QueueFlow, now: Instant) {
        if self.is_empty() || Mutant::QueueNestedAcquiresLast.is_on() {
            return;
        }
        // A wrong guess costs little once many requests give up anyway. A missed inner acquire costs
        // most if its outer lock holds up other requests.
        let is_generous = flow.many_give_up() || self.oldest_for(lock).is_some();
        self.forget_old_grants(now);
        self.grants.push_back(now + if is_generous { NESTED_AFTER_WORK } else { NESTED_AT_ONCE });
    }

    /// Chooses the request to serve, which the caller then has to remove. `flow` is the queue's flow
    /// since it formed.
    pub(super) fn choose_next(&mut self, flow: QueueFlow) -> Option<Rank> {
        let prefers_young = flow.wastes_connections() && !Mutant::ServeOldestInVain.is_on();
        let most = if prefers_young { MOST_AHEAD_DURING_WASTE } else { MOST_AHEAD_IN_A_ROW };
        while self.ahead_in_a_row < most
            && let Some(lock) = self.lock_of_bystander().or_else(|| self.take_ahead(prefers_young))
        {
            if let Some(rank) = self.oldest_for(lock) {
                self.ahead_in_a_row += 1;
                return Some(rank);
            }
        }
        self.ahead_in_a_row = 0;
        self.waiters.keys().next().copied()
    }

    /// Takes the lock of a request that may go ahead although it is no bystander.
    fn take_ahead(&mut self, prefers_young: bool) -> Option<LockKey> {
        if !prefers_young {
            return self.ahead.pop_front();
        }
        self.ahead.pop_back().or_else(|| self.waiters.values().next_back().map(|(lock, _)| *lock))
    }

    /// The lock of the oldest bystander, if that may go ahead.
    fn lock_of_bystander(&self) -> Option<LockKey> {
        let rank = self.bystanders.first().filter(|_| self.is_contended())?;
        self.waiters.get(rank).map(|(lock, _)| *lock)
    }

    fn oldest_for(&self, lock: LockKey) -> Option<Rank> {
        self.ranks_for(lock).next()
    }

    fn ranks_for(&self, lock: LockKey) -> impl DoubleEndedIterator<Item = Rank> {
        let all = (lock, Rank::default())..=(lock, (u64::MAX, u64::MAX));
        self.by_lock.range(all).map(|(_, rank)| *rank)
    }

    fn forget_old_grants(&mut self, now: Instant) {
        while self.grants.front().is_some_and(|until| *until < now) {
            self.grants.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAILING: QueueFlow = QueueFlow { entered: 9, served: 7, after_vain_use: 0, gave_up: 1 };
    const WORKING: QueueFlow = QueueFlow { served: 8, ..FAILING };

    fn exclusive(lock: LockKey) -> Wanted {
        Wanted { lock, mode: Mode::Exclusive }
    }

    /// The requests are numbered from 1, and wait for these locks.
    fn waiting_for(locks: &[LockKey], now: Instant) -> QueueOrder<()> {
        let mut order = QueueOrder::new();
        for (request, lock) in (1..).zip(locks) {
            order.insert((request, 0), exclusive(*lock), (), now);
        }
        order
    }

    fn serve_all(order: &mut QueueOrder<()>) -> Vec<u64> {
        serve_all_during(WORKING, order)
    }

    fn serve_all_during(flow: QueueFlow, order: &mut QueueOrder<()>) -> Vec<u64> {
        let next = || {
            let rank = order.choose_next(flow)?;
            order.remove(rank).map(|()| rank.0)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn each_grant_lets_one_new_request_go_ahead() {
        let now = Instant::now();
        let mut order = waiting_for(&[1, 2], now);
        order.note_grant(8, WORKING, now);
        order.note_grant(9, WORKING, now);
        for request in [2, 3, 4, 5] {
            order.insert((request, 0), exclusive(request), (), now);
        }
        assert_eq!(serve_all(&mut order), [3, 4, 1, 2, 5]);
    }

    #[test]
    fn a_later_request_goes_ahead_only_if_many_give_up_or_others_want_the_granted_lock() {
        for (granted, flow, after, first) in [
            (9, WORKING, 2, 2),
            (9, WORKING, 3, 1),
            (9, FAILING, 200, 2),
            (1, WORKING, 200, 2),
            (1, FAILING, 201, 1),
        ] {
            let now = Instant::now();
            let mut order = waiting_for(&[1], now);
            order.note_grant(granted, flow, now);
            order.insert((2, 0), exclusive(2), (), now + Duration::from_millis(after));
            assert_eq!(serve_all(&mut order)[0], first, "{granted}, {flow:?}, {after}");
        }
    }

    #[test]
    fn a_loop_of_acquires_does_not_starve_the_oldest_requests() {
        let now = Instant::now();
        let mut order = waiting_for(&[1, 2], now);
        for request in 3..12 {
            order.note_grant(request, WORKING, now);
            order.insert((request, 0), exclusive(request), (), now);
        }
        assert_eq!(serve_all(&mut order), [3, 4, 5, 6, 1, 7, 8, 9, 10, 2, 11]);
    }

    #[test]
    fn waiters_for_one_lock_keep_their_order() {
        let now = Instant::now();
        let mut order = waiting_for(&[8, 7, 7], now);
        order.note_grant(9, WORKING, now);
        order.insert((4, 0), exclusive(7), (), now);
        assert_eq!(serve_all(&mut order), [2, 1, 3, 4]);
    }

    #[test]
    fn the_youngest_requests_go_ahead_while_connections_are_used_in_vain() {
        let now = Instant::now();
        let wasteful = QueueFlow { after_vain_use: 1, ..WORKING };
        let mut many = waiting_for(&Vec::from_iter(1..=19), now);
        let oldest_after_sixteen = Vec::from_iter((4..=19).rev().chain([1, 3, 2]));
        assert_eq!(serve_all_during(wasteful, &mut many), oldest_after_sixteen);
        let mut same_lock = waiting_for(&[7, 8, 9, 8], now);
        assert_eq!(serve_all_during(wasteful, &mut same_lock), [2, 4, 3, 1]);
        let mut rare = waiting_for(&[7, 8, 9], now);
        assert_eq!(serve_all_during(QueueFlow { served: 32, ..wasteful }, &mut rare), [1, 2, 3]);
    }

    #[test]
    fn bystanders_go_ahead_only_while_most_requests_are_contenders() {
        let now = Instant::now();
        let mut crowded = waiting_for(&[7, 7, 7, 7, 7, 7, 8, 9], now);
        assert_eq!(serve_all(&mut crowded), [1, 7, 8, 2, 3, 4, 5, 6]);
        let mut mixed = waiting_for(&[7, 7, 7, 7, 7, 7, 1, 2, 3, 4, 5], now);
        assert_eq!(serve_all(&mut mixed), Vec::from_iter(1..=11));
    }

    #[test]
    fn a_few_requests_for_one_lock_all_pass_a_crowd() {
        let mut order = waiting_for(&[7, 7, 7, 7, 7, 7, 8, 8, 8], Instant::now());
        assert_eq!(serve_all(&mut order), [1, 7, 8, 9, 2, 3, 4, 5, 6]);
    }

    #[test]
    fn readers_pass_a_crowd_unless_they_belong_to_it() {
        let now = Instant::now();
        let mut order = waiting_for(&[8; 10], now);
        for (request, lock) in (11..).zip([8, 9, 9, 9]) {
            order.insert((request, 0), Wanted { lock, mode: Mode::Shared }, (), now);
        }
        assert_eq!(serve_all(&mut order), [1, 12, 13, 14, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
    }

    #[test]
    fn grants_before_the_queue_formed_let_nobody_go_ahead() {
        let now = Instant::now();
        let mut order = waiting_for(&[1], now);
        order.note_grant(9, WORKING, now);
        serve_all(&mut order);
        order.note_grant(9, WORKING, now);
        for request in [3, 2] {
            order.insert((request, 0), exclusive(request), (), now);
        }
        assert_eq!(serve_all(&mut order), [2, 3]);
    }

    #[test]
    fn neither_grants_nor_requests_that_give_up_pile_up() {
        let mut now = Instant::now();
        let mut order = waiting_for(&[1_000, 999], now);
        for request in 3..100 {
            now += NESTED_AT_ONCE * 2;
            order.note_grant(0, WORKING, now);
            order.insert((request, 0), exclusive(request), (), now);
            order.remove((request, 0));
        }
        assert_eq!((order.grants.len(), order.ahead.len(), order.by_lock.len()), (1, 3, 2));
        assert_eq!(serve_all(&mut order), [1, 2]);
    }
}
