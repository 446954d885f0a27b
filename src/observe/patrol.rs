//! A *patrol* reaps the silent members of all locks of one master, for programs that may not.
//!
//! Each round pings every lock. A connection that misses this ping goes on *trial*: it gets one
//! more ping, which stays open for the connection's whole time, while the rounds go on. That ping
//! is repeated at doubling intervals, and the connection's other locks are only counted meanwhile.
//! More pings would fill its output buffer, and the server would then close it before its time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::answers::Answers;
use super::ask::{AT_ONCE, Observer};
use super::ping::Reach;
use super::reap::SuspectProbe;
use super::silence::Candidate;
use crate::base::error::Result;
use crate::protocol::{ForeignStanding, Mode, Names, Standing, Suspect};

/// The least silence of a member that keeps nobody waiting, as far as the server's counts show.
const WITHOUT_WAITER: Duration = Duration::from_secs(60);
/// The time between two rounds grows with the locks, so that their share of the server does not.
const REST_PER_LOCK: Duration = Duration::from_millis(5);
const LEAST_REST: Duration = Duration::from_secs(3);
/// How often the trials are judged in the time between two rounds.
const HEARINGS: u32 = 6;
/// The time until a trial's ping is first repeated. It must not grow with the locks, or a member
/// whose first pong was lost would get the next ping only when its time is over.
const TICK: Duration = Duration::from_millis(500);
/// How long a member has to answer the ping of a round, and the last one before its reap.
const PONG_WAIT: Duration = Duration::from_secs(1);
/// How many pings of a round await their answers. With more, the pongs of a holder with many locks
/// and a narrow link would delay its health checks until it gives its locks up.
const OPEN_PINGS: usize = 64;

/// A connection that a patrol has ended. Only the `portalock` command uses this.
#[derive(Clone, Debug)]
pub struct ReapedConnection {
    /// The connection, as the server has listed it.
    pub connection: Candidate,
    /// The channels of the locks at which it was silent.
    pub locks: Vec<String>,
    /// How long it was silent.
    pub silence: Duration,
}

/// Connections that have missed a round at one lock, and the pings that they may still answer.
struct Trial {
    names: Names,
    probe: SuspectProbe,
    /// The repetitions, in case a pong is lost. All stay open, because a distant member may answer
    /// one only after the next was sent.
    repeats: Vec<SuspectProbe>,
    ticks: u32,
    /// For how long the patrol has listened, without the stalls of the server or of itself.
    heard_for: Duration,
}

/// A lock with members on trial.
struct Blocked {
    names: Names,
    silent: Vec<u64>,
    /// The server counts only this library's readers as such.
    foreign_readers: u64,
}

impl Blocked {
    fn new(names: &Names, answers: &Answers, silent: &[Suspect]) -> Self {
        let pongs = || answers.pongs.iter().map(|statement| &statement.pong);
        let foreign_reader = Standing::Foreign(ForeignStanding::Shared);
        let mut foreign_readers =
            pongs().filter(|pong| pong.record.standing == foreign_reader).count();
        // Beside a reader, a silent holder is a reader too.
        if pongs().any(|pong| pong.holds == Some(Mode::Shared)) {
            foreign_readers += silent.iter().filter(|one| !one.has_presence()).count();
        }
        Self {
            names: names.clone(),
            silent: silent.iter().map(|one| one.client).collect(),
            foreign_readers: foreign_readers as u64,
        }
    }
}

pub(crate) struct Patrol<'a, 'b> {
    pub(super) observer: &'a mut Observer<'b>,
    /// How long any member may be silent, whatever it announces.
    least_silence: Duration,
    /// How long the server has for each step.
    server_time: Duration,
    trials: Vec<Trial>,
    /// By the lock channel.
    blocked: BTreeMap<String, Blocked>,
    rest: Duration,
}

impl<'a, 'b> Patrol<'a, 'b> {
    /// For each step, the server gets as much time as the observer has left now.
    pub(crate) fn new(observer: &'a mut Observer<'b>, least_silence: Duration) -> Self {
        Self {
            server_time: observer.time_left(),
            observer,
            least_silence,
            trials: Vec::new(),
            blocked: BTreeMap::new(),
            rest: LEAST_REST,
        }
    }

    /// The time from the end of the latest round to the next one.
    pub(super) fn rest(&self) -> Duration {
        self.rest
    }

    pub(crate) fn has_trials(&self) -> bool {
        !self.trials.is_empty()
    }

    /// Pings the locks, and puts their silent members on trial.
    pub(crate) fn make_round(&mut self, locks: &[Names]) -> Result<()> {
        self.rest = LEAST_REST.max(REST_PER_LOCK.mul_f64(locks.len() as f64));
        let unblocked = locks.iter().filter(|names| !self.blocked.contains_key(names.channel()));
        let pings = Vec::from_iter(unblocked.map(|names| (names, Reach::Channel)));
        self.allow_step();
        let all = self.observer.ping_by(OPEN_PINGS, &pings, PONG_WAIT)?;
        let all = pings.iter().map(|(names, _)| *names).zip(all);
        let (open, answers): (Vec<_>, Vec<_>) = all.filter(|(_, one)| !one.is_complete()).unzip();
        if open.is_empty() {
            return Ok(());
        }
        self.allow_step();
        let members = self.observer.connections(&open)?.members;
        let mut on_trial = self.clients_on_trial();
        for ((names, answers), mut suspects) in open.into_iter().zip(answers).zip(members) {
            suspects.retain(|one| answers.misses(one));
            self.blocked.insert(names.channel().into(), Blocked::new(names, &answers, &suspects));
            suspects.retain(|one| on_trial.insert(one.client));
            if !suspects.is_empty() {
                let probe = self.probe(names, suspects)?;
                self.trials.push(Trial {
                    names: names.clone(),
                    probe,
                    repeats: Vec::new(),
                    ticks: 0,
                    heard_for: Duration::ZERO,
                });
            }
        }
        self.drop_suspects(|_| false);
        Ok(())
    }

    /// Reaps the connections whose time runs out, until the next round is due or no trial is left.
    pub(crate) fn hold_trials(&mut self, report: &dyn Fn(ReapedConnection)) -> Result<()> {
        for _ in 0..HEARINGS {
            if !self.has_trials() {
                return Ok(());
            }
            for _ in 0..(self.rest / HEARINGS).div_duration_f64(TICK).round() as u32 {
                self.tick()?;
            }
            let overdue = self.overdue()?;
            if !overdue.is_empty() {
                self.reap(&overdue, report)?;
                self.drop_suspects(|client| overdue.contains_key(&client));
            }
        }
        self.drop_departed()
    }

    fn allow_step(&mut self) {
        self.observer.allow(self.server_time);
    }

    /// Reads pongs for this time, and until the server has replied to all pings.
    fn listen(&mut self, span: Duration) -> Result<()> {
        let until = self.observer.now() + span;
        self.observer.allow(span + self.server_time);
        while self.observer.next_of_pings(until)?.is_some() {}
        self.allow_step();
        Ok(())
    }

    /// Pings suspects. One that is not on the lock channel at that moment owes no answer.
    fn probe(&mut self, names: &Names, suspects: Vec<Suspect>) -> Result<SuspectProbe> {
        let probe = self.observer.probe(names, suspects, Suspect::has_presence);
        if (probe.ping as usize).is_multiple_of(AT_ONCE) {
            self.listen(Duration::ZERO)?;
        }
        Ok(probe)
    }

    /// Listens for one tick, and repeats the pings that are due then.
    fn tick(&mut self) -> Result<()> {
        let begun = self.observer.now();
        self.listen(TICK)?;
        if let Some(Trial { names, .. }) = self.trials.first() {
            // Any reply will do. Without one, the ticks would go on while the server stalls.
            self.observer.send(names, |commands| commands.count_as_question(names.line()));
            self.observer.count()?;
        }
        let took = (self.observer.now() - begun).min(TICK * 3 / 2);
        self.drop_suspects(|_| false);
        for at in 0..self.trials.len() {
            let trial = &mut self.trials[at];
            trial.ticks += 1;
            trial.heard_for += took;
            if trial.ticks.is_power_of_two() {
                let names = trial.names.clone();
                let suspects = trial.probe.suspects.clone();
                let repeat = self.probe(&names, suspects)?;
                self.trials[at].repeats.push(repeat);
            }
        }
        self.listen(Duration::ZERO)
    }

    fn clients_on_trial(&self) -> BTreeSet<u64> {
        self.trials.iter().flat_map(|trial| &trial.probe.suspects).map(|one| one.client).collect()
    }

    /// Ends the trials of the connections that have answered, and of those that `is_done` selects.
    fn drop_suspects(&mut self, is_done: impl Fn(u64) -> bool) {
        self.trials.retain_mut(|Trial { probe, repeats, .. }| {
            let pings = repeats.iter().map(|repeat| repeat.ping).chain([probe.ping]);
            for ping in pings.clone() {
                let answers = self.observer.pings.answers(ping);
                let is_silent = |one: &Suspect| !answers.is_delivered() || answers.misses(one);
                probe.suspects.retain(|one| is_silent(one) && !is_done(one.client));
            }
            if probe.suspects.is_empty() {
                for ping in pings {
                    self.observer.close(ping);
                }
            }
            !probe.suspects.is_empty()
        });
        let on_trial = self.clients_on_trial();
        self.blocked.retain(|_, lock| {
            lock.silent.retain(|client| on_trial.contains(client));
            !lock.silent.is_empty()
        });
    }

    /// Ends the trials of the connections that are no members any more.
    fn drop_departed(&mut self) -> Result<()> {
        if !self.has_trials() {
            return Ok(());
        }
        self.allow_step();
        let locks = Vec::from_iter(self.trials.iter().map(|trial| &trial.names));
        let members = self.observer.connections(&locks)?.members;
        for (trial, members) in self.trials.iter_mut().zip(members) {
            trial.probe.suspects.retain(|one| members.contains(one));
        }
        self.drop_suspects(|_| false);
        self.allow_step();
        Ok(())
    }

    /// Returns the connections whose time is over, each with the start of its silence.
    fn overdue(&mut self) -> Result<BTreeMap<u64, Instant>> {
        let now = self.observer.now();
        let mut overdue = BTreeMap::new();
        for Trial { probe, heard_for, .. } in &self.trials {
            let since = self.observer.pings.answers(probe.ping).delivered_at.unwrap_or(now);
            for suspect in &probe.suspects {
                let allowed = suspect.allowed_silence().max(self.least_silence);
                if since + allowed <= now && allowed <= *heard_for {
                    self.observer.check_echo(probe)?;
                    overdue.insert(suspect.client, since);
                }
            }
        }
        if !overdue.is_empty() {
            let awaited = self.awaited()?;
            overdue
                .retain(|client, since| awaited.contains(client) || *since + WITHOUT_WAITER <= now);
        }
        Ok(overdue)
    }

    /// Returns the connections on trial that have a lock with a waiter.
    fn awaited(&mut self) -> Result<BTreeSet<u64>> {
        let mut awaited = BTreeSet::new();
        for batch in Vec::from_iter(self.blocked.values()).chunks(AT_ONCE) {
            self.observer.allow(self.server_time);
            for Blocked { names, .. } in batch {
                self.observer.send(names, |commands| {
                    commands.count_as_question(names.channel().into());
                    commands.count_as_question(names.mode_channel(Mode::Shared));
                    commands.count_as_question(names.line());
                });
            }
            for Blocked { silent, foreign_readers, .. } in batch {
                let counts =
                    [self.observer.count()?, self.observer.count()?, self.observer.count()?];
                let [Some(members), Some(readers), Some(in_line)] = counts else { continue };
                let readers = readers + foreign_readers;
                // Readers do not wait for each other.
                if in_line > 0 || members > readers.max(silent.len() as u64) {
                    awaited.extend(silent);
                }
            }
        }
        Ok(awaited)
    }

    /// Gives overdue connections a last ping, and ends those that miss it too. A healthy member can
    /// miss a single ping: while it leaves the lock, or if a proxy drops its pong.
    fn reap(
        &mut self,
        overdue: &BTreeMap<u64, Instant>,
        report: &dyn Fn(ReapedConnection),
    ) -> Result<()> {
        let mut locks = Vec::new();
        let mut probes = Vec::new();
        for at in 0..self.trials.len() {
            let mut suspects = self.trials[at].probe.suspects.clone();
            suspects.retain(|one| overdue.contains_key(&one.client));
            if !suspects.is_empty() {
                let names = self.trials[at].names.clone();
                probes.push(self.probe(&names, suspects)?);
                locks.push(names);
            }
        }
        // The members' time begins only when a server that has stalled goes on.
        self.listen(Duration::ZERO)?;
        self.listen(PONG_WAIT)?;
        let connections = self.observer.connections(&Vec::from_iter(&locks))?;
        self.drop_suspects(|_| false);
        // A time in which messages were lost must not count as a member's silence.
        for probe in self.trials.iter().flat_map(|trial| &trial.repeats).chain(&probes) {
            self.observer.check_echo(probe)?;
        }
        let mut silent = BTreeSet::new();
        for (probe, members) in probes.iter().zip(&connections.members) {
            let answers = self.observer.close(probe.ping);
            let is_silent = |one: &&Suspect| answers.misses(one) && members.contains(one);
            silent.extend(probe.suspects.iter().filter(is_silent).map(|one| one.client));
        }
        self.allow_step();
        let ended = self.observer.kill(&locks[0], &(&silent & &self.clients_on_trial()))?;
        for connection in connections.select(|line| ended.contains(&line.client)) {
            let own =
                self.blocked.iter().filter(|(_, lock)| lock.silent.contains(&connection.client));
            let locks = own.map(|(channel, _)| channel.clone()).collect();
            let silence = self.observer.now() - overdue[&connection.client];
            report(ReapedConnection { connection, locks, silence });
        }
        Ok(())
    }
}
