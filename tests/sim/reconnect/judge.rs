//! The promises of the option `reconnect`.

use std::collections::BTreeMap;

use portalock::LossReason;
use portalock::protocol::Mode;

use super::periods::Periods;
use super::plan::{Fault, GRACE, Plan, Weather};
use crate::agenda::{MS, Moment};

/// The longest time for which a lock may lie free without a failure. A reader asks for a
/// reservation every 200 ms.
const HAND_OVER: Moment = 600 * MS;

/// The same after the end of a pause. A waiter asks each second.
const AFTER_PAUSE: Moment = 1_300 * MS;

/// A hold that its program has not released.
struct Belief {
    mode: Mode,
    since: Moment,
    /// `is_held` is true before this time.
    until: Moment,
}

pub struct Judge {
    weather: Weather,
    pub may_lose: bool,
    hold_limit: Moment,
    pub violation: Option<String>,
    /// By the number of the attempt.
    beliefs: BTreeMap<u64, Belief>,
    /// For each master, the highest token that it has given, or that a holder has brought along.
    tokens: BTreeMap<usize, u64>,
    /// When the lock was last held, or not wanted.
    busy_at: Moment,
    /// The modes of holds with a timed release, and the times before which the lock must not be
    /// free.
    kept: Vec<(Mode, Moment)>,
    /// When a pause has ended early, until the next grant or failure.
    unpaused_at: Option<Moment>,
    pub periods: Periods,
    pub returns: u64,
    pub losses: u64,
    /// How often a cover has got the lock.
    pub covers: u64,
}

impl Judge {
    pub fn new(plan: &Plan) -> Self {
        let weather = plan.weather;
        let may_lose =
            weather == Weather::Storm || plan.faults.contains(&Fault::Flush) || plan.has_defaults;
        let (beliefs, tokens) = Default::default();
        Self {
            weather,
            may_lose,
            hold_limit: plan.hold_limit,
            violation: None,
            beliefs,
            tokens,
            busy_at: 0,
            kept: Vec::new(),
            unpaused_at: None,
            periods: Periods::default(),
            returns: 0,
            losses: 0,
            covers: 0,
        }
    }

    pub fn violates(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub fn granted(&mut self, attempt: u64, mode: Mode, now: Moment) {
        // The grace is measured by a clock that may be 1 % fast.
        let is_at_work =
            |old: &Belief| !old.mode.admits(mode) && old.until + GRACE * 99 / 100 > now;
        if let Some((old, belief)) = self.beliefs.iter().find(|(_, old)| is_at_work(old)) {
            self.violates(format!(
                "{attempt} gets the lock at {now}, but {old} believes in it until {}",
                belief.until
            ));
        }
        self.kept.retain(|(_, until)| now < *until);
        if self.weather == Weather::Calm && self.kept.iter().any(|(old, _)| !old.admits(mode)) {
            self.violates(format!("{attempt} gets the lock at {now}, before a timed release"));
        }
        self.beliefs.insert(attempt, Belief { mode, since: now, until: now });
        self.expects_nothing();
    }

    /// The pause of the lock has ended early, so a waiter has to get it.
    pub fn expects_grant(&mut self, now: Moment) {
        self.unpaused_at = Some(now);
    }

    pub fn expects_nothing(&mut self) {
        self.unpaused_at = None;
    }

    pub fn token(&mut self, master: usize, token: u64, is_new: bool) {
        let highest = self.tokens.get(&master).copied().unwrap_or(0);
        if is_new && token <= highest {
            self.violates(format!("token {token} comes after {highest}"));
        }
        self.tokens.insert(master, highest.max(token));
    }

    /// `is_held` is true for this hold now.
    pub fn believes(&mut self, attempt: u64, now: Moment) {
        let Some(belief) = self.beliefs.get_mut(&attempt) else { return };
        belief.until = now;
        // The limit is measured by a clock that may be 1 % slow.
        if self.hold_limit > 0 && now > belief.since + self.hold_limit * 102 / 100 {
            self.violates(format!("{attempt} is still held at {now}, after its time limit"));
        }
    }

    pub fn lost(&mut self, attempt: u64, reason: LossReason, now: Moment) {
        self.losses += 1;
        if !self.may_lose && reason != LossReason::Evicted {
            self.violates(format!("{attempt} loses the lock at {now}"));
        }
    }

    /// A hold is released with this delay.
    pub fn keeps(&mut self, mode: Mode, now: Moment, delay: Moment) {
        self.kept.push((mode, now + delay * 99 / 100));
    }

    /// The program has released the lock, or has died.
    pub fn ended(&mut self, attempt: u64) {
        self.beliefs.remove(&attempt);
    }

    pub fn look(&mut self, is_wanted: bool, now: Moment) {
        let is_kept = self.kept.iter().any(|(_, until)| now < *until) || self.periods.may_run(now);
        if let Some(at) = self.unpaused_at.take_if(|at| !is_wanted || now > *at + AFTER_PAUSE)
            && is_wanted
        {
            self.violates(format!("the lock still pauses, although that has ended at {at}"));
        }
        let is_at_work = self.beliefs.values().any(|belief| now <= belief.until + GRACE);
        if !is_wanted || is_kept || is_at_work {
            self.busy_at = now;
        } else if self.weather == Weather::Calm && now > self.busy_at + HAND_OVER {
            self.violates(format!("the lock lies free since {}", self.busy_at));
        }
    }
}
