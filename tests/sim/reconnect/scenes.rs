//! Failures that take several steps, or hosts with different times. A run has only one of them.

use std::sync::Arc;

use portalock::protocol::{HolderId, Mode, Names};
use portalock::simulation::{BusyLocks, RequestEvent, Topology, Usage, VOUCHES_FOR};

use super::jobs::Doing;
use super::plan::{END, Plan, Setting, Slip, TIMEOUT, Weather};
use super::programs::{LOCK, THREADS};
use super::world::World;
use crate::agenda::{MS, Moment, SECOND};
use crate::driver::Driver;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scene {
    /// The first host has a longer session. It is cut off while it holds, and the server restarts
    /// if the other waits.
    MixedTimes,
    /// The first thread of the only host has a longer session. While it holds, the server restarts
    /// without a sign.
    OwnTimes,
    /// The first host sees a lower setting, and is cut off. The server restarts, and a new client
    /// comes.
    LoweredSetting,
    /// The first host has a longer session. The other only asks for the holders, as at a gate,
    /// until the server restarts.
    BehindGate,
    /// A holder with a longer session dies with the server. An operator ends the pause that the
    /// waiter stores.
    EndedPause,
    /// A host without the option has a session that is longer than the server is old.
    Visitor,
    /// The only server, which the URL calls fixed, gets a new replication id.
    Backup,
    /// The holder misses a failover, and returns after a second one. The other host misses that,
    /// and stays at the master in between.
    SkippedTerm,
    /// All hosts die with the server. The first thread then waits in the pause, and the others make
    /// single attempts.
    TriesInPause,
    /// The holder has a longer session, and the second host takes all seats. The third goes
    /// straight into the line, and only its liveness check meets the holder. The holder is cut off,
    /// the second host dies, and the server restarts.
    StraightToLine,
}

/// The scenes that a seed can choose.
pub const SCENES: [Scene; 7] = {
    use Scene::*;
    [MixedTimes, OwnTimes, LoweredSetting, BehindGate, EndedPause, Visitor, Backup]
};

impl Scene {
    /// Gives a plan the hosts and the weather of this scene.
    pub fn set(self, plan: &mut Plan) {
        let usual =
            Setting { reconnects: true, threads: 1, reads: 0, distance: 0, ..plan.hosts[0] };
        let other = Setting { shares: plan.hosts[1].shares, ..usual };
        let long = |times| Setting { timeout: times * TIMEOUT, ..usual };
        let begins_at = plan.dice.pick(&[0, 1_100 * MS]);
        plan.hosts = match self {
            Self::MixedTimes => vec![long(3), Setting { begins_at, ..other }],
            Self::OwnTimes => {
                vec![Setting { shares: false, threads: 2, first_timeout: 10 * TIMEOUT, ..usual }]
            }
            Self::LoweredSetting | Self::EndedPause => vec![long(6), other],
            Self::BehindGate => {
                vec![long(3), Setting { begins_at: END, ..other }]
            }
            Self::Visitor => vec![Setting { reconnects: false, ..long(7_200) }, other],
            Self::TriesInPause => {
                let reads = plan.hosts[0].reads;
                vec![
                    Setting { threads: 2, reads, ..usual },
                    Setting { distance: 20 * MS, reads, ..other },
                ]
            }
            Self::StraightToLine => {
                let late = Setting { begins_at: END, shares: false, ..usual };
                vec![long(6), Setting { threads: THREADS, ..late }, late]
            }
            Self::Backup => vec![usual, other],
            Self::SkippedTerm => vec![usual, Setting { begins_at: SECOND, ..other }],
        };
        if self == Self::SkippedTerm {
            plan.topology = Topology::Sentinels;
            plan.overlap = VOUCHES_FOR.as_micros() as Moment;
        }
        let is_calm = matches!(self, Self::Visitor | Self::Backup);
        plan.weather = if is_calm { Weather::Calm } else { Weather::Storm };
        plan.is_fixed = self == Self::Backup && plan.slip != Some(Slip::ServerNotFixed);
        plan.hides_replication_id &= self != Self::Backup;
        if self == Self::TriesInPause {
            plan.topology = plan.dice.pick(&[Topology::Single, Topology::Cluster]);
            plan.is_fixed = plan.topology == Topology::Single;
        }
    }
}

impl World {
    /// Plays the next step of a scene, whose outage lasts `until` this time. Returns the time to
    /// the step after it.
    pub fn play(&mut self, scene: Scene, until: Moment) -> Moment {
        let (now, master) = (self.now, self.masters.latest());
        let is_held = self.processes[0].holds_since(now - 300 * MS);
        let is_wanted = self.processes.last().is_some_and(|it| it.waits_since(now - 300 * MS));
        match scene {
            Scene::MixedTimes if is_held => {
                self.network.isolate(0, now + 4 * TIMEOUT);
                // Then a waiter that comes later meets only the reservation.
                if self.dice.one_in(2) {
                    self.disconnect(0);
                }
                if !is_wanted {
                    return 500 * MS;
                }
                self.replace(until, false);
                return 4 * TIMEOUT;
            }
            Scene::OwnTimes if self.processes[0].threads[0].machine.is_held() => {
                self.replace(until, false);
            }
            Scene::LoweredSetting if is_held => {
                let timeouts = self.plan.hosts[1].timeouts();
                let _ = self.change(0, |machine, _| machine.shorten(timeouts));
                self.network.isolate(0, now + 4 * TIMEOUT);
                self.crash(1);
                self.replace(until, false);
            }
            Scene::BehindGate if self.masters.all.len() == 1 && is_held => {
                if !std::mem::replace(&mut self.has_asked, true) {
                    self.ask_at_gate();
                    return 200 * MS;
                }
                self.network.isolate(0, now + 4 * TIMEOUT);
                self.replace(until, false);
                self.processes[1].threads[0].doing = Doing::Idle { until: now };
            }
            Scene::BehindGate => self.has_asked = false,
            Scene::EndedPause if self.end_stored_pause() => {
                self.judge.expects_grant(now);
                return 2 * SECOND;
            }
            Scene::EndedPause if is_held && is_wanted => {
                self.crash(0);
                self.processes[0].paused_until = now + 7 * TIMEOUT;
                self.replace(now, false);
                return 2 * SECOND;
            }
            Scene::Backup => self.masters.all[master].node.replication_id += 1,
            Scene::TriesInPause => {
                for host in 0..self.processes.len() {
                    self.crash(host);
                }
                self.replace(now + 900 * MS, false);
                return 3 * SECOND;
            }
            Scene::SkippedTerm => return self.skip_term(),
            Scene::StraightToLine => return self.restart_behind_line(until),
            _ => {}
        }
        self.dice.skewed(100 * MS, 3 * SECOND)
    }

    /// Each failover comes just after the last votes of the host that misses it. Returns the time
    /// to the next step.
    fn skip_term(&mut self) -> Moment {
        let (now, is_first) = (self.now, self.masters.all.len() == 1);
        if is_first {
            let Doing::Holding { until, .. } = &mut self.processes[0].threads[0].doing else {
                return 10 * MS;
            };
            *until = now + 8 * SECOND;
        }
        let unaware = if is_first { 0 } else { 1 };
        self.ask_sentinels(unaware);
        self.sentinels.hide_from(&[unaware], now + 4 * SECOND);
        let address = self.masters.promote(0, now);
        self.sentinels.fail_over(address);
        if is_first { 2 * SECOND } else { END }
    }

    /// The steps take less than `unavailable` together. After that time, waiters also hear the
    /// answers to each other's liveness checks. Returns the time to the next step.
    fn restart_behind_line(&mut self, up_by: Moment) -> Moment {
        let (now, back_at) = (self.now, self.now + 7 * TIMEOUT);
        let Doing::Holding { until, .. } = &mut self.processes[0].threads[0].doing else {
            return 10 * MS;
        };
        *until = back_at;
        if let Some(host) = (1..=2).find(|host| !self.processes[*host].is_busy()) {
            if host == 2 {
                self.expect_line(host * THREADS);
            }
            for thread in &mut self.processes[host].threads {
                thread.doing = Doing::Idle { until: now };
            }
            return 240 * MS;
        }
        self.network.isolate(0, back_at);
        // These waiters have met the holder, and would store its pause at the new server.
        self.crash(1);
        self.processes[1].paused_until = back_at;
        self.replace(up_by, false);
        END
    }

    /// Tells a lock object that its client has met a line a moment ago.
    fn expect_line(&mut self, actor: usize) {
        let now = self.time(actor).instant;
        let busy = BusyLocks::new(now);
        busy.note(LOCK, &RequestEvent::MetLine(true), || now);
        self.machine(actor).expect(busy.contention(LOCK, now));
    }

    fn ask_at_gate(&mut self) {
        if self.plan.slip == Some(Slip::HoldersUnasked) {
            return;
        }
        let gate = Names::new("gate").unwrap().with_size(&Arc::new(Names::new(LOCK).unwrap()));
        let own = HolderId(self.plan.hosts[1].timeouts().announce_in(1));
        let now = self.processes[1].clock.instant(self.now);
        self.new_session(1, Usage::Plain).meet_holders(
            &Arc::new(gate),
            &[Names::new(LOCK).unwrap()],
            own,
            now,
        );
    }

    /// Returns whether there was one.
    fn end_stored_pause(&mut self) -> bool {
        let (master, names) = (self.masters.latest(), Names::new(LOCK).unwrap());
        let (node, key) =
            (&mut self.masters.all[master].node, names.reservation_key(Mode::Exclusive));
        let hash = node.reservations.hash(key.to_string().as_bytes(), node.keys.now());
        hash.and_then(|hash| hash.fields.remove(&b"pause"[..])).is_some()
            && self.now + 2 * SECOND < self.processes[0].paused_until
    }
}
