//! The checks that need the state of the whole simulation.

use portalock::protocol::{Mode, Phase};

use crate::agenda::{Event, MS, Moment, micros};
use crate::host::Doing;
use crate::judge::{Hold, MARGIN, Wait};
use crate::scenarios::HELD;
use crate::setup::{Expected, WAKE};
use crate::world::World;

/// A host counts as alive if it has had no failure for the longest time that a member may be
/// silent, plus this.
const BEYOND_DOUBT: Moment = 300 * MS;

impl World {
    pub fn is_subscribed(&self, conn: usize, lock: usize) -> bool {
        self.node.is_subscribed(conn, self.names[lock].channel())
    }

    /// Handles a grant.
    pub fn is_granted(&mut self, actor: usize, token: Option<u64>) {
        let Some(wait) = self.judge.ended(actor, self.now) else { return };
        // A waiter leaves the line just before its timeout. One whose connection has ended, or that
        // is cancelled, does not know it yet.
        let soon = self.now + 3 * (2 * self.setup.slowest_step() + WAKE) + WAKE;
        let gone = self.judge.waits.iter().filter(|(other, its)| {
            let (other, host) =
                (&self.actors[**other], &self.hosts[self.setup.actors[**other].host]);
            let is_late = other.deadline.is_some_and(|at| host.clock.moment(at) <= soon);
            is_late || other.cancelled || self.network[its.conn].severed
        });
        let gone: Vec<_> = gone.map(|(_, its)| its.id).collect();
        self.judge.overtakes(&wait, |its| !gone.contains(&its.id));
        let Wait { begun, conn, .. } = wait;
        let hold = Hold { lock: begun.lock, mode: begun.mode, conn };
        // If the server has already ended the connection, the grant does not count. The client is
        // about to learn of the end.
        if self.is_subscribed(conn, begun.lock) {
            self.must_be_alone(actor, &hold);
            self.must_follow_grace(actor, &hold);
            if let Some(token) = token {
                self.judge.token(actor, begun.lock, token);
            }
        }
        self.judge.holds.insert(actor, hold);
        self.begin_belief(actor, hold);
        self.path_may_be_broken(actor);
        if matches!(self.setup.expected, Expected::PassedBy(at) if begun.at >= HELD && self.now <= at)
        {
            self.setup.expected = Expected::Nothing;
            self.setup.acquires_until = self.now;
        }
    }

    /// Checks at the end of a run that a waiter has got past the silent holder in time.
    pub fn must_have_passed(&mut self) {
        if let Expected::PassedBy(at) = self.setup.expected {
            self.judge
                .violates(format!("no waiter has passed the silent holder by {} ms", at / MS));
        }
    }

    fn must_be_alone(&mut self, actor: usize, hold: &Hold) {
        let beside = |(other, its): &(&usize, &Hold)| {
            **other != actor
                && its.lock == hold.lock
                && !its.mode.admits(hold.mode)
                && self.is_subscribed(its.conn, its.lock)
        };
        if let Some((other, _)) = self.judge.holds.iter().find(beside) {
            let what =
                format!("actor {actor} holds lock {} at the same time as actor {other}", hold.lock);
            self.judge.violates(what);
        }
    }

    /// Checks acquires that the protocol has decided. It may grant the lock some time before the
    /// holder knows, because the holder may first need a fencing token.
    pub fn may_have_decided(&mut self, host: usize, line: usize) {
        // The order is judged only for waiters with a connection of their own, and this search is
        // slow with many locks.
        if !self.setup.shares.contains(&false) {
            return;
        }
        let lives_here = |actor: &&usize| {
            let me = &self.actors[**actor];
            me.line == line
                && me.machine.connection().is_some()
                && matches!(me.doing, Doing::Acquiring(_))
        };
        let here: Vec<_> = self.hosts[host].actors.iter().filter(lives_here).copied().collect();
        for actor in here {
            match self.phase_of(actor) {
                Some(Phase::Held) if self.judge.decided(actor) => self.must_be_next(actor),
                Some(Phase::BackingOff | Phase::BackedOff) => self.judge.stepped_aside(actor),
                // The line has its own order, and a waiter that comes from it may take a later id.
                Some(Phase::EnteringLine | Phase::DrawingTicket | Phase::InLine) => {
                    self.judge.stepped_aside(actor);
                }
                _ => {}
            }
        }
    }

    /// Checks that no known member of the queue is overtaken.
    fn must_be_next(&mut self, actor: usize) {
        let Some(me) = self.judge.waits.get(&actor) else { return };
        // After the line, the id with which the acquire started has no meaning any more.
        if me.stepped_aside || !self.is_subscribed(me.conn, me.begun.lock) {
            return;
        }
        // A reader that holds on a shared connection forgets a waiter that has stopped pinging.
        let forgets = self.judge.in_line[actor] && me.begun.mode == Mode::Shared;
        let is_silent = |its: &Wait| {
            let host = self.network[its.conn].host;
            let well_since = self.hosts[host].well_since;
            let next_ping = well_since + self.setup.unavailable[its.begun.lock];
            !self.is_well(host) || well_since > its.since && next_ping > self.now
        };
        let passed = |(other, its): &(&usize, &Wait)| {
            its.begun.lock == me.begun.lock
                && its.queued
                && !its.stepped_aside
                && !self.judge.in_line[**other]
                && !(forgets && is_silent(its))
                && its.id < me.id
                && !its.begun.mode.admits(me.begun.mode)
                && self.is_subscribed(its.conn, its.begun.lock)
        };
        if let Some((other, its)) = self.judge.waits.iter().find(passed) {
            let what = format!("actor {actor} ({}) overtakes actor {other} ({})", me.id, its.id);
            self.judge.violates(what);
        }
    }

    pub fn has_lost(&mut self, actor: usize) {
        self.stats.losses += 1;
        self.must_have_cause_for_loss(actor);
        self.judge.left(actor, self.now);
        self.end_belief(actor);
        if self.setup.expected == Expected::NoLoss {
            self.judge.violates(format!("actor {actor} has lost the lock by a harmless failure"));
        }
        self.must_have_had_trouble(actor, "has lost the lock");
    }

    /// Checks that no hold is lost while its server and its network are healthy. Neither the
    /// failure of another host nor the traffic or the refused commands of another lock are an
    /// excuse.
    fn must_have_cause_for_loss(&mut self, actor: usize) {
        let Some(&Hold { conn, lock, .. }) = self.judge.holds.get(&actor) else { return };
        let host = self.network[conn].host;
        // A deadline passes some time after the failure that has caused it.
        let believed_for = micros(self.setup.timeouts(actor).timeout);
        let aftermath =
            believed_for + BEYOND_DOUBT + 2 * (self.setup.slowest_crawl + self.setup.slowest());
        // A `CLIENT KILL` can be held up for any time. `was_killed` has judged it.
        let since = if self.network[conn].reaped { 0 } else { self.now.saturating_sub(aftermath) };
        if self.judge.is_healthy_since(host, since) && !self.has_dropped_pong(conn) {
            self.judge.violates(format!(
                "actor {actor} has lost lock {lock} on the healthy connection {conn}"
            ));
        }
    }

    pub fn has_failed(&mut self, actor: usize) {
        self.must_have_had_trouble(actor, "has failed");
    }

    fn must_have_had_trouble(&mut self, actor: usize, what: &str) {
        if self.setup.is_calm() {
            self.judge.violates(format!("actor {actor} {what} without any failure"));
        }
    }

    /// Handles a `CLIENT KILL`. A waiter must not end the connection of a live member.
    pub fn was_killed(&mut self, by: usize, whom: usize) {
        let (host, life) = (self.network[whom].host, self.network[whom].life);
        self.trace(|| format!("connection {by} ends connection {whom} of host {host}"));
        let lives = self.hosts[host].life == life && self.is_well(host);
        let silent_for = self.setup.unavailable.iter().max().copied().unwrap_or(0);
        let longest = silent_for + BEYOND_DOUBT + 4 * self.setup.slowest();
        // A command that was held up says nothing about the time since.
        let well_since = self.hosts[host].well_since.max(self.network[by].up.blocked_until);
        let well_for = self.now.saturating_sub(well_since);
        let is_open =
            self.line(host, self.network[whom].line).is_some_and(|it| it.session.is_open());
        let at_work = is_open && self.network[whom].socket.borrow().ended.is_none();
        if lives && at_work && (well_for >= longest || self.hosts[host].well_since == 0) {
            self.judge.violates(format!(
                "connection {by} ended connection {whom} of host {host}, which was alive"
            ));
        }
    }

    /// Handles a connection that the server has ended.
    pub fn connection_lost(&mut self, conn: usize) {
        self.must_outlast_grace(conn);
        let here = self.judge.holds.iter().filter(|(_, hold)| hold.conn == conn);
        let holders: Vec<_> = here.map(|(actor, _)| *actor).collect();
        for actor in holders {
            self.put_loss_known(actor, self.now, self.now);
        }
    }

    /// Handles the start of a failure that stops all packets of this host, or of all hosts.
    pub fn paths_broke(&mut self, host: Option<usize>) {
        let of_host = |actor: &&usize| host.is_none_or(|h| self.setup.actors[**actor].host == h);
        let holders: Vec<usize> = self.judge.holds.keys().filter(of_host).copied().collect();
        for actor in holders {
            self.put_loss_known(actor, self.now, self.now);
        }
    }

    /// Checks a new holder. Its connection may already be broken.
    fn path_may_be_broken(&mut self, actor: usize) {
        let Some(hold) = self.judge.holds.get(&actor) else { return };
        let host = self.setup.actors[actor].host;
        if !self.node.knows(hold.conn) {
            self.put_loss_known(actor, self.now, self.now);
        } else if self.is_cut(host) {
            self.put_loss_known(actor, self.hosts[host].cut_since, self.now);
        } else if self.stalled.is_some() {
            self.put_loss_known(actor, self.stalled_since, self.now);
        }
    }

    /// Sets the time by which a holder must know of the loss.
    fn put_loss_known(&mut self, actor: usize, since: Moment, from: Moment) {
        let role = &self.setup.actors[actor];
        // A process that has stood still gets one more check.
        let bound =
            self.hosts[role.host].clock.true_span(self.setup.timeouts(actor).timeout * 5 / 4);
        let (at, serial) = (from + bound + MARGIN + 4 * WAKE, self.actors[actor].serial);
        let paused = self.paused_for(role.host);
        self.agenda.put(at, Event::LossKnown { actor, serial, since, paused });
    }

    /// Returns the time for which a host has been paused in all.
    fn paused_for(&self, host: usize) -> Moment {
        let host = &self.hosts[host];
        match host.paused {
            Some(_) => host.paused_for + self.now - host.paused_since,
            None => host.paused_for,
        }
    }

    pub fn must_know_of_loss(&mut self, actor: usize, serial: u64, since: Moment, paused: Moment) {
        if self.actors[actor].serial != serial {
            return;
        }
        let Some(hold) = self.judge.holds.get(&actor).copied() else { return };
        let role = &self.setup.actors[actor];
        let paused_for = self.paused_for(role.host);
        if paused_for > paused {
            let at = self.now + paused_for - paused;
            let event = Event::LossKnown { actor, serial, since, paused: paused_for };
            return self.agenda.put(at, event);
        }
        let host = &self.hosts[role.host];
        let cut = self.is_cut(role.host) && host.cut_since <= since;
        let stalled = self.stalled.is_some() && self.stalled_since <= since;
        let dropped = !self.node.knows(hold.conn);
        if cut || stalled || dropped {
            let late = (self.now - since) / MS;
            self.judge.violates(format!(
                "actor {actor} has not learned for {late} ms that its connection {} is broken",
                hold.conn
            ));
        }
    }

    pub fn time_up_at(&mut self, actor: usize, deadline: Moment) {
        let (serial, host) = (self.actors[actor].serial, self.setup.actors[actor].host);
        let paused = self.paused_for(host);
        self.agenda.put(deadline + MARGIN, Event::TimeUp { actor, serial, paused });
    }

    pub fn must_have_ended(&mut self, actor: usize, serial: u64, paused: Moment) {
        let me = &self.actors[actor];
        let under_way = matches!(me.doing, Doing::Acquiring(_));
        if me.serial != serial || !under_way {
            return;
        }
        let paused_for = self.paused_for(self.setup.actors[actor].host);
        if paused_for > paused {
            let event = Event::TimeUp { actor, serial, paused: paused_for };
            return self.agenda.put(self.now + paused_for - paused, event);
        }
        self.judge.violates(format!("actor {actor} still waits after its timeout"));
    }
}
