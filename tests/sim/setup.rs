//! The setup of a run. It is drawn from the seed before the run starts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use portalock::protocol::{HoldTimeouts, Mutant, Names, drift_in};
use portalock::simulation::{Machine, Settings, Sharing};
use portalock::{LockOptions, Status, Wait};

use crate::agenda::{MS, Moment, SECOND, micros, span};
use crate::arrivals::Pace;
use crate::costs::Costs;
use crate::dice::Dice;
use crate::faults::{ALL_FAULTS, Fault};
use crate::interleaving::Interleaving;
use crate::network::Buffers;
use crate::node::{Echoes, Lists};

/// The time that the first ping waits for its answers, as in `src/lock/state/settings.rs`.
pub const ASK_AGAIN: Moment = 50 * MS;
/// The longest wait between two attempts, as in `src/lock/state/retry.rs`.
pub const BACKOFF: Moment = 250 * MS;
/// The longest time that a thread takes to wake up.
pub const WAKE: Moment = 2 * MS;

pub struct Setup {
    pub hosts: usize,
    pub locks: usize,
    pub actors: Vec<Role>,
    /// The shortest and the longest time of a packet. With `spike`, a few packets take much longer.
    pub latency: (Moment, Moment),
    pub spike: Option<Moment>,
    /// The bits a second in each direction, for the hosts that have a limit.
    pub bandwidth: BTreeMap<usize, u64>,
    pub buffers: Buffers,
    /// Without them the server needs no time.
    pub costs: Option<Costs>,
    /// The rule of the processes in `shares`. The others give each lock its own connection.
    pub sharing: Sharing,
    /// The actors whose acquire is nested in that of the previous actor. Each begins at that actor's
    /// grant, and that actor releases when the inner one has finished.
    pub inner_actors: BTreeSet<usize>,
    /// The bytes that are added to the name of each lock.
    pub name_padding: usize,
    /// How long a pipeline may wait for those of other locks on its connection.
    pub queueing: Moment,
    pub answer_timeout: Moment,
    /// The longest time that a member may be silent, for each lock.
    pub unavailable: Vec<Moment>,
    /// Whether each actor has a check interval of its own.
    pub varies_options: bool,
    /// Whether all locks have the option `leave_early`.
    pub leaves_early: bool,
    pub reply_first: bool,
    pub echoes: Echoes,
    pub interleaving: Option<Interleaving>,
    /// The numbers of subscribers at which the server counts too high.
    pub miscounts: Vec<usize>,
    pub lists: Lists,
    pub keeps_counters: bool,
    /// The largest difference between the hosts' clocks.
    pub skew: Moment,
    pub faults: Vec<Fault>,
    pub fault_every: Moment,
    pub longest_fault: Moment,
    /// The most that a slow network adds to the time of a packet.
    pub slowest_crawl: Moment,
    /// Failures of the first host, or of the server: the start, the kind and the length of each.
    pub planned: Vec<(Moment, Fault, Moment)>,
    pub delays_kills: bool,
    /// Whether each clock may be 1 % fast or slow.
    pub drifts: bool,
    pub is_resp2: bool,
    /// How long an acquire may wait for first answers after its timeout.
    pub step: Moment,
    /// Otherwise each client ends with its request, as that of the command does, and has no scouts.
    pub has_lasting_clients: bool,
    /// Whether the server refuses the connections of scouts, as at its `maxclients`.
    pub is_full: bool,
    pub expected: Expected,
    /// No failure starts after this time.
    pub faults_until: Moment,
    /// No acquire starts after this time.
    pub acquires_until: Moment,
    /// The number of waiters that stay on the lock channel. The others go into the line.
    pub channel_waiters: u32,
    /// Whether the process of each host has one connection for all its locks.
    pub shares: Vec<bool>,
    pub mutant: Option<Mutant>,
}

/// What a scenario demands beyond the checks of every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    Nothing,
    NoLoss,
    /// An acquire gets past the first holder by this time.
    PassedBy(Moment),
}

/// One thread that acquires one lock again and again.
#[derive(Clone)]
pub struct Role {
    pub host: usize,
    pub lock: usize,
    /// The number of readers in eight acquires.
    pub reads: u64,
    pub waits: [Wait; 2],
    pub section: (Moment, Moment),
    pub think: (Moment, Moment),
    /// It begins no acquire before this time.
    pub starts: Moment,
    /// Without them, the session timeout follows from `unavailable`, and there is no grace.
    pub session: Option<HoldTimeouts>,
    /// Without `session`, the longest time between two health checks. Zero for no limit.
    pub health_every: Moment,
    pub fencing: bool,
    /// One of so many acquires is cancelled. With 0 none is.
    pub cancels: u64,
    /// Replaces `think` and `cancels`.
    pub pace: Option<Pace>,
}

impl Setup {
    pub fn draw(dice: &mut Dice) -> Self {
        let hosts = dice.between(2, 6) as usize;
        let locks = dice.pick(&[1, 1, 1, 1, 2, 3]);
        // Some runs have enough actors for a line.
        let crowd = dice.pick(&[4, 6, 9, 9, 16]);
        let crowd = dice.between(2, crowd) as usize;
        let lock_of = |n: usize| n % locks;
        let latency = dice.pick(&[(20, 200), (100, 2 * MS), (MS, 5 * MS), (2 * MS, 20 * MS)]);
        let spike = dice.one_in(3).then(|| dice.pick(&[30 * MS, 60 * MS, 120 * MS]));
        // A healthy network must be able to meet every deadline.
        let patient = 4 * (latency.1 + spike.unwrap_or(0));
        let mut actors: Vec<_> =
            (0..crowd).map(|n| Role::draw(dice, hosts, lock_of(n), n)).collect();
        for role in actors.iter_mut().filter(|role: &&mut Role| role.health_every > 0) {
            role.health_every = role.health_every.max(patient);
        }
        let faults_until = dice.between(2 * SECOND, 6 * SECOND);
        Self {
            hosts,
            locks,
            actors,
            latency,
            spike,
            bandwidth: BTreeMap::new(),
            buffers: Buffers::SMALL,
            costs: None,
            sharing: Sharing::ALWAYS,
            inner_actors: BTreeSet::new(),
            name_padding: 0,
            queueing: 0,
            answer_timeout: dice.pick(&[SECOND, 5 * SECOND]),
            unavailable: (0..locks)
                .map(|_| dice.pick(&[300 * MS, 500 * MS, SECOND]).max(patient))
                .collect(),
            varies_options: false,
            leaves_early: dice.clone().child(0).one_in(2),
            reply_first: dice.one_in(3),
            echoes: Echoes::Intact,
            interleaving: None,
            miscounts: Vec::new(),
            lists: Lists::default(),
            keeps_counters: !dice.one_in(4),
            skew: dice.pick(&[0, 0, 0, 5 * MS, 50 * MS, 600 * SECOND]),
            faults: draw_faults(dice),
            fault_every: dice.pick(&[50 * MS, 200 * MS, 700 * MS, 2 * SECOND]),
            longest_fault: 2 * SECOND,
            slowest_crawl: 60 * MS,
            planned: Vec::new(),
            delays_kills: false,
            drifts: false,
            is_resp2: false,
            step: 0,
            has_lasting_clients: true,
            is_full: false,
            expected: Expected::Nothing,
            faults_until,
            acquires_until: faults_until + dice.between(SECOND, 3 * SECOND),
            channel_waiters: dice.clone().pick(&[1, 2, 2, 3]),
            // These numbers come from a copy of the generator. So a run without shared connections
            // is the same as before this option existed.
            shares: draw_shares(&mut dice.clone(), hosts),
            mutant: None,
        }
    }

    /// Forty writers want one lock. So the line is longer than the part of it that a waiter sees.
    pub fn long_line(dice: &mut Dice) -> Self {
        let role = |n: usize| Role {
            host: n % 6,
            lock: 0,
            reads: 0,
            waits: [Wait::Forever; 2],
            section: (MS, 10 * MS),
            think: (MS, 400 * MS),
            starts: 0,
            session: None,
            health_every: SECOND,
            fencing: false,
            cancels: 0,
            pace: None,
        };
        let faults = dice.pick(&[&[][..], &[Fault::Crash], &[Fault::Kick]]);
        Self {
            hosts: 6,
            locks: 1,
            actors: (0..40).map(role).collect(),
            latency: (100, 2 * MS),
            spike: None,
            unavailable: vec![SECOND],
            skew: 0,
            faults: faults.to_vec(),
            shares: vec![false; 6],
            ..Self::draw(dice)
        }
    }

    /// Readers and writers meet at a server that counts too high.
    pub fn miscounting(dice: &mut Dice) -> Self {
        let mut setup = Self::draw(dice);
        for role in &mut setup.actors {
            role.reads = dice.pick(&[0, 4, 8]);
        }
        setup.miscounts = (1..=16).filter(|_| dice.one_in(3)).collect();
        setup.faults.clear();
        setup
    }

    pub fn is_calm(&self) -> bool {
        self.faults.is_empty() && self.planned.is_empty() && self.echoes == Echoes::Intact
    }

    pub fn timeouts(&self, actor: usize) -> HoldTimeouts {
        let role = &self.actors[actor];
        role.session.unwrap_or_else(|| {
            // A healthy network must be able to meet every deadline.
            let least = 8 * self.slowest_step() + 100 * MS;
            let timeout = least.max(self.unavailable[role.lock] * 4 / 3);
            let every = if role.health_every == 0 { timeout } else { role.health_every };
            let every = span(every.min(timeout / 4));
            HoldTimeouts { timeout: span(timeout), grace: Duration::ZERO, every }
        })
    }

    /// Makes the lock object of an actor.
    pub fn machine(&self, actor: usize, names: &[Arc<Names>]) -> Machine<usize> {
        let (role, mut options) = (&self.actors[actor], LockOptions::new());
        options
            .fencing(role.fencing)
            .leave_early(self.leaves_early)
            .unavailable_timeout(span(self.unavailable[role.lock]))
            .unwrap();
        let mut settings =
            Settings::new(names[role.lock].clone(), &options, span(self.answer_timeout));
        settings.timeouts = self.timeouts(actor);
        settings.step = span(self.step);
        settings.timing.channel_waiters = self.channel_waiters;
        if self.varies_options {
            settings.timing.check_interval += Duration::from_micros(actor as u64);
        }
        Machine::new(settings)
    }

    /// Returns the longest time for which the waiters of a lock let a member be silent.
    pub fn allowed_silence(&self, lock: usize) -> Moment {
        let actors = (0..self.actors.len()).filter(|actor| self.actors[*actor].lock == lock);
        let longest =
            actors.map(|actor| self.timeouts(actor).reap_after()).max().unwrap_or_default();
        micros(longest + drift_in(longest)).max(self.unavailable[lock])
    }

    /// Returns the longest time of a pipeline in one direction. With RESP2 each change of the
    /// socket costs a round trip.
    pub fn slowest_step(&self) -> Moment {
        self.queueing + if self.is_resp2 { 3 * (self.slowest() + WAKE) } else { self.slowest() }
    }

    /// Returns the longest time of a packet without a failure.
    pub fn slowest(&self) -> Moment {
        self.latency.1 + self.spike.unwrap_or(0)
    }

    pub fn longest_section(&self, lock: usize) -> Moment {
        let roles = self.actors.iter().filter(|role| role.lock == lock);
        roles.map(|role| role.section.1).max().unwrap_or(0)
    }

    pub fn describe(&self) -> String {
        let who = |(actor, role): (usize, &Role)| {
            let Role { host, lock, reads, waits, fencing, .. } = role;
            format!(
                "host {host}, lock {lock}: reads {reads}/8, {waits:?}, {:?}{}{}",
                self.timeouts(actor),
                if *fencing { ", fencing" } else { "" },
                if self.shares[*host] { ", shares its connection" } else { "" }
            )
        };
        let actors: Vec<_> = self.actors.iter().enumerate().map(who).collect();
        format!(
            "RESP{}; {} hosts; packets {:?} us, spikes {:?}; unavailable {:?} us; faults {:?} every {} ms \
             until {} ms; acquires until {} ms\n  {}",
            if self.is_resp2 { 2 } else { 3 },
            self.hosts,
            self.latency,
            self.spike,
            self.unavailable,
            self.faults,
            self.fault_every / MS,
            self.faults_until / MS,
            self.acquires_until / MS,
            actors.join("\n  ")
        )
    }
}

/// In most runs no process has a shared connection.
fn draw_shares(dice: &mut Dice, hosts: usize) -> Vec<bool> {
    let some = dice.one_in(3);
    (0..hosts).map(|_| some && dice.one_in(2)).collect()
}

/// Draws no failure, a single kind, a few kinds, or all.
fn draw_faults(dice: &mut Dice) -> Vec<Fault> {
    let mut all = ALL_FAULTS.to_vec();
    dice.shuffle(&mut all);
    let kinds = dice.pick(&[0, 0, 1, 1, 2, 3, ALL_FAULTS.len()]);
    all.truncate(kinds);
    all
}

impl Role {
    fn draw(dice: &mut Dice, hosts: usize, lock: usize, n: usize) -> Self {
        let short = [MS, 20 * MS, 100 * MS, 400 * MS];
        let span = |dice: &mut Dice| {
            let most = dice.pick(&short);
            (most / 10, most)
        };
        Self {
            host: if n < hosts { n } else { dice.index(hosts) },
            lock,
            reads: dice.pick(&[0, 0, 0, 2, 4, 8]),
            waits: [draw_wait(dice), draw_wait(dice)],
            section: span(dice),
            think: span(dice),
            starts: 0,
            session: None,
            health_every: dice.pick(&[0, 100 * MS, 300 * MS, SECOND, 3 * SECOND]),
            fencing: dice.one_in(3),
            cancels: dice.pick(&[0, 0, 3]),
            pace: None,
        }
    }
}

fn draw_wait(dice: &mut Dice) -> Wait {
    match dice.below(8) {
        0 => Wait::Once,
        1 => Wait::For(Duration::from_millis(dice.between(20, 300))),
        2 => Wait::For(Duration::from_millis(dice.between(300, 3_000))),
        _ => Wait::Forever,
    }
}

/// Tells whether an acquire may end with this status without any failure.
pub fn is_about_time(status: Status) -> bool {
    matches!(status, Status::Timeout | Status::Locked | Status::Cancelled)
}
