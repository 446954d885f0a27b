//! The promises of semaphores, places and sets. A *unit* is a slot, or one lock of a set.

use std::collections::BTreeMap;
use std::ops::Range;

use portalock::{Error, Loss, LossReason, Status, Wait};

use super::plan::{Fault, Kind, Plan};
use crate::agenda::{MS, Moment, SECOND};

struct Acquire {
    begun: Moment,
    /// When it last could not have been served.
    blocked_at: Option<Moment>,
    /// When a much later acquire was served first.
    passed_at: Option<Moment>,
}

pub struct Grant {
    pub thread: usize,
    pub at: Moment,
    pub waited: Moment,
    pub slots: Vec<u32>,
}

pub struct Judge {
    plan: Plan,
    pub violation: Option<String>,
    acquires: BTreeMap<usize, Acquire>,
    /// The holder of each unit, until when it was last held, and the end of its period.
    holders: BTreeMap<u32, usize>,
    held_until: BTreeMap<u32, Moment>,
    periods: BTreeMap<u32, Moment>,
    /// With `hold_at_most`, when the hold of each thread has to be lost.
    time_limits: BTreeMap<usize, Moment>,
    /// The threads that were refused beside free units, and when. Another acquire has to get those
    /// soon.
    doubtful: Vec<(usize, Moment)>,
    /// The units whose holders have stopped: since when others have wanted each, and when its
    /// holder goes on.
    pub with_the_dead: BTreeMap<u32, Range<Moment>>,
    /// For how long a unit may stay with such a holder, while others wait for it all the time.
    pub reclaim_within: Moment,
    pub grants: Vec<Grant>,
    pub refusals: u64,
    pub losses: u64,
    /// How many units were held in each millisecond.
    pub in_use: Vec<usize>,
}

impl Judge {
    pub fn new(plan: Plan) -> Self {
        let (acquires, holders, held_until, periods, doubtful, grants, in_use) = Default::default();
        Self {
            plan,
            violation: None,
            acquires,
            holders,
            held_until,
            periods,
            doubtful,
            grants,
            time_limits: BTreeMap::new(),
            losses: 0,
            with_the_dead: BTreeMap::new(),
            reclaim_within: 10 * SECOND,
            refusals: 0,
            in_use,
        }
    }

    pub fn violates(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    /// Whether nothing excuses a delay. Without `reconnect`, a crash frees its permits at once.
    fn is_calm(&self) -> bool {
        self.plan.faults.iter().all(|(_, fault)| match fault {
            Fault::Crash(_) => !self.plan.reconnects,
            _ => matches!(fault, Fault::StallWork(_)),
        })
    }

    /// Acquires within this time of each other count as simultaneous.
    fn slack(&self) -> Moment {
        15 * self.plan.round_trip() + 50 * MS
    }

    fn is_other_size(&self, one: usize, other: usize) -> bool {
        match (&self.plan.roles[one].kind, &self.plan.roles[other].kind) {
            (Kind::Semaphore { permits, .. }, Kind::Semaphore { permits: its, .. }) => {
                permits != its && !self.plan.is_resizable
            }
            _ => false,
        }
    }

    /// Whether too few units are free for a thread. The news of a release takes some round trips.
    fn is_blocked(&self, thread: usize, now: Moment) -> bool {
        let is_free = |unit: &u32| {
            let until = self.held_until.get(unit).max(self.periods.get(unit));
            until.is_none_or(|until| until + 4 * self.plan.round_trip() < now)
        };
        match &self.plan.roles[thread].kind {
            Kind::Semaphore { permits, take } => {
                (0..*permits).filter(is_free).count() < *take as usize
            }
            Kind::Places(places) => !(0..*places).any(|unit| is_free(&unit)),
            Kind::Set(locks) => !locks.iter().all(is_free),
            Kind::Read(lock) => !is_free(lock),
        }
    }

    /// Whether another acquire may keep free units while it waits for more.
    fn is_behind_collector(&self, thread: usize, now: Moment) -> bool {
        self.acquires.keys().filter(|other| **other != thread).any(|other| {
            match &self.plan.roles[*other].kind {
                Kind::Semaphore { take, .. } => {
                    (*take > 1 || self.plan.is_resizable) && self.is_blocked(*other, now)
                }
                Kind::Places(_) | Kind::Read(_) => false,
                Kind::Set(_) => self.is_blocked(*other, now),
            }
        })
    }

    pub fn begun(&mut self, thread: usize, now: Moment) {
        let blocked_at = self.is_blocked(thread, now).then_some(now);
        self.acquires.insert(thread, Acquire { begun: now, blocked_at, passed_at: None });
    }

    pub fn granted(&mut self, thread: usize, slots: &[u32], now: Moment) {
        let (units, is_right) = match self.plan.roles[thread].kind.clone() {
            Kind::Semaphore { permits, take } => (
                slots.to_vec(),
                slots.len() == take as usize && slots.iter().all(|slot| *slot < permits),
            ),
            Kind::Places(1) => (vec![0], slots.is_empty()),
            Kind::Places(places) => (slots.to_vec(), matches!(slots, [slot] if *slot < places)),
            Kind::Set(locks) => (locks, slots.is_empty()),
            Kind::Read(lock) => (Vec::new(), !self.holders.contains_key(&lock)),
        };
        if !is_right || self.holders.values().any(|other| self.is_other_size(thread, *other)) {
            self.violates(format!(
                "limit: thread {thread} gets {slots:?} at {now}, beside {:?}",
                self.holders
            ));
        }
        for unit in units {
            self.with_the_dead.remove(&unit);
            let period_ends = self.periods.insert(unit, now + self.plan.period);
            let is_in_period = self.plan.faults.is_empty() && period_ends > Some(now + MS);
            if self.holders.insert(unit, thread).is_some() || is_in_period {
                self.violates(format!(
                    "limit: thread {thread} gets unit {unit} at {now}, which is taken"
                ));
            }
        }
        if self.plan.time_limit > 0 {
            self.time_limits.insert(thread, now + self.plan.time_limit);
        }
        let (begun, slack) = (self.acquires.remove(&thread).unwrap().begun, self.slack());
        for earlier in self.acquires.values_mut().filter(|other| other.begun + slack < begun) {
            earlier.passed_at.get_or_insert(now);
        }
        self.grants.push(Grant { thread, at: now, waited: now - begun, slots: slots.to_vec() });
    }

    pub fn failed(&mut self, thread: usize, error: &Error, now: Moment) {
        let acquire = self.acquires.remove(&thread).unwrap();
        match error.status() {
            Status::Locked => {
                self.refusals += 1;
                if acquire.blocked_at.is_none() {
                    self.doubtful.push((thread, now));
                }
            }
            Status::Timeout if self.plan.roles[thread].wait != Wait::Forever => {}
            Status::Invalid
                if (0..self.plan.roles.len()).any(|other| self.is_other_size(thread, other)) => {}
            _ if self.plan.roles[thread].wait != Wait::Forever && !self.is_calm() => {}
            _ => self.violates(format!("thread {thread} fails at {now}: {error}")),
        }
    }

    /// A thread has heard of a loss. It keeps its units until it has stopped its work.
    pub fn lost(&mut self, thread: usize, loss: &Loss, now: Moment) {
        self.losses += 1;
        let limit = self.time_limits.remove(&thread);
        if loss.reason == LossReason::Evicted && limit.is_some_and(|limit| now < limit) {
            self.violates(format!("time limit: thread {thread} loses its hold early, at {now}"));
        }
    }

    /// A failure has voided the promise for one lock of a set, and not for the others.
    pub fn void_first_unit(&mut self, thread: usize) {
        let first =
            self.holders.iter().find(|(_, holder)| **holder == thread).map(|(unit, _)| *unit);
        self.holders.retain(|unit, _| Some(*unit) != first);
    }

    /// The hold of a thread has ended, or a failure has voided its promise.
    pub fn ended(&mut self, thread: usize) {
        self.time_limits.remove(&thread);
        self.holders.retain(|_, holder| *holder != thread);
    }

    /// The thread has crashed, or its acquire was cancelled.
    pub fn vanished(&mut self, thread: usize) {
        self.ended(thread);
        self.acquires.remove(&thread);
    }

    pub fn stopped(&mut self, host: usize, time: Range<Moment>) {
        // A stopped thread cannot hear of a loss.
        self.time_limits.retain(|thread, _| self.plan.roles[*thread].host != host);
        let held = self.holders.iter().filter(|(_, holder)| self.plan.roles[**holder].host == host);
        self.with_the_dead.extend(held.map(|(unit, _)| (*unit, time.clone())));
    }

    fn look_at_the_dead(&mut self, now: Moment) {
        self.with_the_dead.retain(|_, time| now < time.end);
        for (unit, time) in &mut self.with_the_dead {
            if self.acquires.is_empty() {
                time.start = now;
            } else if time.start + self.reclaim_within < now {
                let what =
                    format!("dead: unit {unit} is with a stopped holder since {}", time.start);
                self.violation.get_or_insert(what);
            }
        }
    }

    pub fn look(&mut self, now: Moment) {
        self.look_at_the_dead(now);
        if let Some((thread, limit)) = self.time_limits.iter().find(|(_, limit)| **limit < now) {
            self.violates(format!("time limit: thread {thread} still holds after {limit}"));
        }
        self.in_use.push(self.holders.len());
        self.held_until.extend(self.holders.keys().map(|unit| (*unit, now)));
        if self.is_calm()
            && now.is_multiple_of(4 * MS)
            && let Some(what) = self.find_injustice(now)
        {
            self.violates(what);
        }
    }

    fn find_injustice(&mut self, now: Moment) -> Option<String> {
        let is_excused = |this: &Self, thread| {
            this.is_blocked(thread, now) || this.is_behind_collector(thread, now)
        };
        let first =
            self.acquires.iter().min_by_key(|(_, one)| one.begun).map(|(thread, _)| *thread);
        let tries = self
            .acquires
            .keys()
            .copied()
            .filter(|thread| self.plan.roles[*thread].wait == Wait::Once);
        for thread in Vec::from_iter(tries.chain(first).filter(|thread| is_excused(self, *thread)))
        {
            self.acquires.get_mut(&thread)?.blocked_at = Some(now);
        }
        self.doubtful = self
            .doubtful
            .iter()
            .copied()
            .filter(|(thread, _)| !is_excused(self, *thread))
            .collect();
        // Clients with a wrong number of permits, and those that crash, take slots for a moment
        // without a grant.
        let is_steady =
            self.plan.faults.iter().all(|(_, fault)| matches!(fault, Fault::StallWork(_)))
                && !(0..self.plan.roles.len()).any(|other| self.is_other_size(0, other));
        if is_steady
            && let Some((thread, at)) = self.doubtful.iter().find(|(_, at)| at + self.slack() < now)
        {
            return Some(format!(
                "refusal: thread {thread} was refused at {at}, and its units stay free"
            ));
        }
        let (thread, Acquire { begun, blocked_at, passed_at }) =
            self.acquires.get_key_value(&first?)?;
        let is_ordered = matches!(self.plan.roles[*thread].kind, Kind::Semaphore { .. })
            && [0, self.plan.distances.len()].contains(&self.plan.without_offers);
        if is_steady && is_ordered && passed_at.is_some_and(|at| at + self.slack() < now) {
            return Some(format!(
                "order: thread {thread} waits since {begun}, and was passed at {passed_at:?}"
            ));
        }
        let idle_since =
            blocked_at.unwrap_or(*begun).max(self.grants.last().map_or(0, |grant| grant.at));
        // Waiters look for the end of a period every 200 ms.
        (idle_since + self.slack() + 400 * MS < now)
            .then(|| format!("progress: thread {thread} could be served since {idle_since}"))
    }
}
