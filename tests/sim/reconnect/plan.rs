//! What one run simulates. All of it comes from the seed.

use portalock::protocol::{HoldTimeouts, Mutant};
use portalock::simulation::{Sharing, Topology, VOUCHES_FOR};

use super::scenes::{SCENES, Scene};
use crate::agenda::{MS, Moment, SECOND, span};
use crate::dice::Dice;
use crate::scripts::Engine;

pub const TIMEOUT: Moment = SECOND;
pub const GRACE: Moment = 100 * MS;
/// No failure and no acquire begins after this time.
pub const END: Moment = 20 * SECOND;

/// A known fault: of the library's client, or of its script and the times that it gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slip {
    Client(Mutant),
    /// The scripts have the second text in place of the first.
    Lua(&'static str, &'static str),
    /// The reservation time leaves out how long an old master serves clients.
    NoOverlap,
    /// A client does not know the times of its other lock objects.
    OwnObjectsIgnored,
    /// A waiter at a gate does not ask for the holders.
    HoldersUnasked,
    /// The URL lacks `fixed_server`.
    ServerNotFixed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connections of a process are closed at both ends.
    Reset,
    /// They are closed at the server, and the process is not told.
    HalfClose,
    /// They fall silent for good. New ones work.
    Blackhole,
    /// A machine is cut off, in one direction or in both.
    Partition,
    Pause,
    Crash,
    /// The server refuses the next message of a process.
    RefuseMessage,
    RefuseClaims,
    /// The reservations are removed. Nothing protects a holder that is away then, so this needs
    /// mild weather.
    Flush,
    /// The server starts again, empty. Its connections may stay open.
    Restart,
    /// A replica that lags becomes the master. The old one goes on for the clients that do not know
    /// yet.
    Failover,
    /// The address leads to another server, which is empty and has run for long. Not with
    /// sentinels.
    Replacement,
    /// The same in a cluster: a replica that never synchronised wins an election.
    Election,
    /// The sentinels go back to the master before this one, or fail over if there is none.
    Failback,
    RestartOfSentinel,
    /// A replica of a cluster that never synchronised is told to take over.
    Takeover,
    /// Nothing by itself. A release at a new master seems unanswered, and another connection
    /// repeats it at the old one.
    StaleRemoval,
    /// Nothing by itself. The URL has `fixed_server=yes` in spite of failovers.
    FalselyFixed,
    Scene(Scene),
    /// The server starts again with its data, and takes a while to load them.
    Loading,
    /// An operator ends the holds and the periods.
    Evict,
}

/// How much a run demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weather {
    /// No failure, or none that excuses a pause: the lock never lies free while somebody waits.
    Calm,
    /// Short failures, one at a time: no hold is lost.
    Mild,
    /// Anything at any time.
    Storm,
}

pub struct Plan {
    pub dice: Dice,
    pub weather: Weather,
    pub faults: Vec<Fault>,
    pub hosts: Vec<Setting>,
    /// For how long an old master may serve a client.
    pub overlap: Moment,
    pub latency: (Moment, Moment),
    pub longest_section: Moment,
    pub is_resp2: bool,
    /// Whether the URL has `fixed_server=yes`.
    pub is_fixed: bool,
    /// The parameter of the URL, in seconds. Zero for none.
    pub reservation_time: u64,
    pub hides_replication_id: bool,
    pub topology: Topology,
    pub sentinels: usize,
    pub slip: Option<Slip>,
    pub engine: Engine,
    /// Whether programs also close their locks, leave jobs unstarted, and release in all ways.
    pub is_varied: bool,
    /// `hold_at_most` of all programs. Zero for none.
    pub hold_limit: Moment,
    /// Whether the check before the release of a hold with a period often gets no answer in time.
    pub has_unanswered_releases: bool,
    /// Whether no host has `reconnect`, and jobs use up their grace after a loss.
    pub has_defaults: bool,
    /// The rule of the processes that share.
    pub sharing: Sharing,
}

#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// A process without the option promises nothing after a failure of its own. Only the command
    /// has any.
    pub reconnects: bool,
    /// Whether its jobs do not look at their locks, and promise the release. Only with
    /// [`Plan::has_defaults`].
    pub covers: bool,
    pub shares: bool,
    pub timeout: Moment,
    /// That of its first thread, if it is longer. Otherwise 0.
    pub first_timeout: Moment,
    pub threads: usize,
    /// The number of readers in eight acquires.
    pub reads: u64,
    /// What its packets take more than others.
    pub distance: Moment,
    pub begins_at: Moment,
    pub fences: bool,
    /// Zero for none.
    pub period: Moment,
    pub lingers: bool,
    /// Whether it stores its period after the grant, and waits for the answer.
    pub is_command: bool,
    /// The parameter of its URL, in seconds. Zero for none.
    pub max_pause: u64,
    /// How many of the last sentinels its URL leaves out.
    pub unlisted: usize,
}

impl Setting {
    /// Beside a first thread with a longer session, the others begin late. So they may never have
    /// met it.
    pub fn of_thread(self, thread: usize) -> Self {
        match (self.first_timeout, thread) {
            (0, _) => self,
            (timeout, 0) => Self { timeout, ..self },
            _ => Self { begins_at: 1_100 * MS, ..self },
        }
    }

    pub fn timeouts(self) -> HoldTimeouts {
        HoldTimeouts::session(span(self.timeout), span(GRACE))
    }
}

impl Plan {
    /// Without `only`, the seed also chooses the kinds of failures.
    pub fn draw(seed: u64, only: Option<&[Fault]>, slip: Option<Slip>) -> Self {
        use Fault::*;
        let mut dice = Dice::with_seed(seed);
        let mut faults =
            vec![Reset, HalfClose, Blackhole, Partition, Pause, Crash, RefuseMessage, RefuseClaims];
        dice.shuffle(&mut faults);
        faults.truncate(dice.pick(&[0, 1, 2, 3, 8]));
        if !faults.is_empty() && dice.one_in(2) {
            faults.extend([Restart, Failover]);
            faults.extend(dice.pick(&[
                &[Replacement, StaleRemoval][..],
                &[Election, Takeover, StaleRemoval],
                &[Failback, RestartOfSentinel],
            ]));
        }
        if dice.one_in(8) {
            faults = vec![Scene(dice.pick(&SCENES))];
        } else if seed.is_multiple_of(5) && !faults.is_empty() && !faults.contains(&Restart) {
            faults.push(Restart);
        }
        let faults = only.map_or(faults, <[Fault]>::to_vec);
        let has_any = |some: &[Fault]| some.iter().any(|fault| faults.contains(fault));
        let has_sentinels = has_any(&[Failback, RestartOfSentinel]);
        let changes_server = has_sentinels || has_any(&[Failover, Replacement, Election, Takeover]);
        let forgets = changes_server || has_any(&[Restart]);
        let topology = match (has_sentinels, has_any(&[Election, Takeover])) {
            (true, _) => Topology::Sentinels,
            (_, true) => Topology::Cluster,
            _ => Topology::Single,
        };
        let weather = match faults[..] {
            [] => Weather::Calm,
            _ if faults.contains(&Flush) => Weather::Mild,
            _ => dice.pick(&[Weather::Mild, Weather::Storm, Weather::Storm]),
        };
        let (reads, count) = (dice.pick(&[0, 0, 3, 6]), dice.between(2, 4));
        let is_resp2 = dice.one_in(5);
        // With RESP2 a reap scan takes so many round trips that a distant waiter would never finish
        // one.
        let has_far_host = weather == Weather::Storm && !is_resp2;
        let setting = |number| Setting {
            // After a server has forgotten, the promise needs the option on all members.
            reconnects: forgets || number == 0 || dice.one_in(2),
            covers: false,
            shares: dice.one_in(2),
            timeout: TIMEOUT,
            threads: dice.between(1, 2) as usize,
            reads,
            begins_at: 0,
            first_timeout: 0,
            fences: true,
            period: 0,
            lingers: true,
            is_command: false,
            max_pause: 0,
            unlisted: 0,
            distance: if has_far_host && number == 0 { dice.pick(&[0, 90 * MS]) } else { 0 },
        };
        let hosts = (0..count).map(setting).collect();
        let mut plan = Self {
            weather,
            faults,
            hosts,
            overlap: match (has_sentinels, forgets) {
                (true, _) => VOUCHES_FOR.as_micros() as Moment,
                (_, true) => dice.pick(&[0, 400 * MS, 2 * SECOND]),
                _ => 0,
            },
            topology,
            sentinels: if seed.is_multiple_of(3) { 5 } else { 3 },
            latency: dice.pick(&[(0, MS), (MS, 4 * MS), (2 * MS, 10 * MS)]),
            longest_section: dice.pick(&[100 * MS, SECOND, 4 * SECOND, 10 * SECOND]),
            is_resp2,
            is_fixed: !changes_server && seed.is_multiple_of(2),
            reservation_time: 0,
            hides_replication_id: seed % 4 == 1,
            slip,
            engine: match slip {
                Some(Slip::Lua(right, wrong)) => Engine::Mutant(right, wrong),
                _ => Engine::of_seed(seed),
            },
            dice,
            is_varied: false,
            hold_limit: 0,
            has_unanswered_releases: false,
            has_defaults: false,
            sharing: Sharing::ALWAYS,
        };
        if plan.faults.contains(&FalselyFixed) {
            plan.is_fixed = true;
            plan.hides_replication_id = false;
        }
        if let [Scene(scene)] = plan.faults[..] {
            scene.set(&mut plan);
        }
        plan
    }

    /// Does the same for programs that use all their means. Most have periods.
    pub fn varied(seed: u64, only: Option<&[Fault]>, slip: Option<Slip>) -> Self {
        let mut plan = Self { is_varied: true, ..Self::draw(seed, only, slip) };
        let (dice, faults) = (&mut plan.dice, &mut plan.faults);
        let has_periods = only.is_some()
            || !dice.one_in(4)
                && !matches!(faults[..], [Fault::Scene(Scene::EndedPause | Scene::Visitor)]);
        if only.is_none() && !matches!(faults[..], [] | [Fault::Scene(_)]) {
            if dice.one_in(2) {
                faults.push(Fault::Evict);
            }
            // The sentinels of this world do not follow a restart.
            let loads = has_periods && plan.topology == Topology::Single && dice.one_in(2);
            if loads {
                faults.push(Fault::Loading);
            }
        }
        if has_periods {
            for host in &mut plan.hosts {
                host.period = dice.pick(&[200 * MS, SECOND, 3 * SECOND]);
                host.is_command =
                    !host.reconnects && faults.contains(&Fault::Loading) || dice.one_in(2);
                host.lingers = dice.one_in(2);
                host.fences = dice.one_in(2);
            }
        }
        plan.longest_section = plan.longest_section.min(SECOND);
        plan
    }

    /// Does the same for programs whose holds have a time limit, which many of their jobs exceed.
    pub fn limited(seed: u64, only: Option<&[Fault]>, slip: Option<Slip>) -> Self {
        let draw = if seed.is_multiple_of(2) { Self::draw } else { Self::varied };
        let mut plan = draw(seed, only, slip);
        // A scene needs its holder.
        if !matches!(plan.faults[..], [Fault::Scene(_)]) {
            plan.hold_limit = plan.longest_section / plan.dice.pick(&[2, 8]);
        }
        plan
    }

    pub fn mutant(&self) -> Option<Mutant> {
        if let Some(Slip::Client(mutant)) = self.slip { Some(mutant) } else { None }
    }
}
