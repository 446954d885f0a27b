//! The promise of a session timeout: a program stops believing in its lock, and is told so, a grace
//! before another one can get it.
//!
//! There are two exceptions. A connection that a failure has ended looks like a crash to the
//! server. And a process that stands still at its deadline is told late, although `is_held` is
//! false in time.

use std::ops::Range;

use crate::agenda::Moment;
use crate::judge::Hold;
use crate::setup::WAKE;
use crate::world::World;

/// A hold that the program has not released.
pub struct Belief {
    pub actor: usize,
    hold: Hold,
    conns: Range<usize>,
    grace: Moment,
    /// `is_held` is true before this time.
    until: Moment,
    /// When the loss was reported.
    told: Option<Moment>,
    /// How many channels its connection had left at the latest check of the membership. To repeat
    /// that check at every event would be slow with a thousand holds.
    checked_leaves: Option<u64>,
}

impl Belief {
    pub fn is_held_by(&self, actor: usize) -> bool {
        self.actor == actor && self.told.is_none()
    }
}

impl World {
    pub fn begin_belief(&mut self, actor: usize, hold: Hold) {
        let grace = self.setup.timeouts(actor).grace;
        let host = &self.hosts[self.network[hold.conn].host];
        let line = host.lines[self.network[hold.conn].line].as_ref().expect("a holder has a line");
        let (conns, grace) = (line.conns.clone(), host.clock.true_span(grace));
        let checked_leaves = self.node.leaves_of(hold.conn);
        let belief =
            Belief { actor, hold, conns, grace, until: self.now, told: None, checked_leaves };
        if let Some(what) = self.must_be_member(&belief) {
            self.judge.violates(what);
        }
        self.beliefs.push(belief);
    }

    /// Asks the library until when `is_held` is true for an actor. `None` if it is false now.
    fn held_until(&self, actor: usize) -> Option<Moment> {
        let clock = self.hosts[self.setup.actors[actor].host].clock;
        let now = clock.at(self.now).uptime;
        let ends = now + self.actors[actor].status.certainty(|| now)?.left?;
        Some(clock.true_span(ends.since_boot()))
    }

    /// Asks again for the holds of a connection.
    pub fn renew_beliefs(&mut self, host: usize, line: usize) {
        let Some(conn) = self.line(host, line).map(|place| place.conn) else { return };
        let is_here = |belief: &Belief| belief.hold.conn == conn && belief.told.is_none();
        let leaves = self.node.leaves_of(conn);
        let mut beliefs = std::mem::take(&mut self.beliefs);
        for belief in beliefs.iter_mut().filter(|belief| is_here(belief)) {
            belief.until =
                self.held_until(belief.actor).map_or(belief.until, |it| it.max(belief.until));
            if belief.until > self.now
                && std::mem::replace(&mut belief.checked_leaves, leaves) != leaves
                && let Some(what) = self.must_be_member(belief)
            {
                self.judge.violates(what);
            }
        }
        self.beliefs = beliefs;
    }

    pub fn end_belief(&mut self, actor: usize) {
        let held_until = self.held_until(actor);
        for belief in self.beliefs.iter_mut().filter(|belief| belief.is_held_by(actor)) {
            belief.until = held_until.unwrap_or(belief.until.min(self.now));
            belief.told = Some(self.now);
        }
    }

    fn is_severed(&self, belief: &Belief) -> bool {
        belief.conns.clone().any(|conn| self.network[conn].severed)
    }

    /// A belief must not begin or come back after the subscription has ended.
    fn must_be_member(&self, belief: &Belief) -> Option<String> {
        let Hold { conn, lock, .. } = belief.hold;
        (!self.is_subscribed(conn, lock) && !self.is_severed(belief))
            .then(|| format!("actor {} believes in lock {lock}, but is no member", belief.actor))
    }

    /// Checks a grant.
    pub fn must_follow_grace(&mut self, actor: usize, new: &Hold) {
        let excludes = |old: &Hold| old.lock == new.lock && !old.mode.admits(new.mode);
        if let Some(what) = self.still_at_work(excludes) {
            self.judge.violates(format!("actor {actor} gets lock {}, but {what}", new.lock));
        }
    }

    /// Checks the end of a connection in the server. Any client could get its locks at this moment.
    pub fn must_outlast_grace(&mut self, conn: usize) {
        if let Some(what) = self.still_at_work(|hold| hold.conn == conn) {
            self.judge.violates(format!("connection {conn} ends, but {what}"));
        }
    }

    /// Describes a program that may still work under one of these holds.
    fn still_at_work(&self, concerns: impl Fn(&Hold) -> bool) -> Option<String> {
        let mut beliefs =
            self.beliefs.iter().filter(|it| concerns(&it.hold) && !self.is_severed(it));
        beliefs.find_map(|&Belief { actor, grace, until, told, .. }| {
            let host = &self.hosts[self.setup.actors[actor].host];
            let stood_still = host.paused.is_some() || host.resumed_at + WAKE >= until;
            // The keep-alive thread needs a moment to wake up.
            let report = told.unwrap_or(self.now).saturating_sub(WAKE);
            let is_late = !stood_still && report > until && (told.is_none() || report + grace > self.now);
            (is_late || until + grace > self.now).then(|| {
                format!("actor {actor} believes until {until} us, is told at {told:?}, and has a grace of {grace} us")
            })
        })
    }
}
