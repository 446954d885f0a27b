//! Ends the connections of members that do not answer, at an operator's request.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::answers::Answers;
use super::ask::Observer;
use super::find::inner_locks;
use super::ping::Reach;
use super::silence::{Connections, denied};
use crate::api::Client;
use crate::base::error::{Error, Result, Status};
use crate::protocol::shape::{Shape, slots_under};
use crate::protocol::{Names, Suspect};
use crate::redis::resp::{Answer, rule};

/// A reap or an eviction outlasts its caller's timeout for a member's session timeout plus grace
/// only if they are at most this long.
pub(super) const LONGEST_REAP: Duration = Duration::from_secs(60);

/// The result of [`reap_silent`](crate::Client::reap_silent).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reaped {
    /// How many holders and waiters answered.
    pub alive: usize,
    /// How many connections of unresponsive holders and waiters were killed.
    pub killed: usize,
}

impl Client {
    /// Reaps the unresponsive (silent) holders and waiters of a lock or a semaphore: it
    /// disconnects, with `CLIENT KILL`, those that do not answer a ping within four fifths of
    /// `timeout`. It kills only connections whose name exactly matches that of such a holder or
    /// waiter.
    ///
    /// An unresponsive client whose session timeout plus grace period is longer gets that longer
    /// time to answer, and the call takes correspondingly longer.
    ///
    /// # Errors
    /// * `Unclear`: an unresponsive client's session timeout plus grace period exceeds both a
    ///   minute and `timeout`, or the call's own messages do not come back. No connection was
    ///   killed.
    /// * `Denied`: the user has no permission to list or to kill connections.
    /// * Any other status says why the server cannot be used.
    pub fn reap_silent(&self, name: &str, timeout: Duration) -> Result<Reaped> {
        let plain = self.names_of(name)?;
        let done = self.observe_once(&plain, timeout, |observer| observer.reap(&plain, timeout))?;
        self.pool.counters().reaped(done.killed as u64);
        Ok(done)
    }
}

/// A ping of one lock, and the connections that were its members before the ping and have not yet
/// answered or left.
pub(super) struct SuspectProbe {
    pub(super) ping: u32,
    pub(super) suspects: Vec<Suspect>,
}

/// Fails if a suspect may be silent for so long that the caller has to ask for that wait.
fn check_announced_times(probes: &[SuspectProbe], allowed: Duration) -> Result<()> {
    let suspects = probes.iter().flat_map(|probe| &probe.suspects);
    let longest = suspects.filter_map(Suspect::announced).max().unwrap_or_default();
    if longest <= allowed.max(LONGEST_REAP) {
        return Ok(());
    }
    let seconds = longest.as_millis().div_ceil(1_000);
    // Go passes on only nine tenths of the time until a context's deadline.
    let advised = seconds * 10 / 9 + 2;
    let text = format!(
        "an unresponsive client may keep working for {seconds} s; to wait for that long and then \
         disconnect it, pass a timeout of {advised} s"
    );
    Err(Error::new(Status::Unclear, text))
}

impl Observer<'_> {
    /// Reaps the silent members of the lock with this name, and those of its slots if it has any.
    /// `allowed` is the caller's whole timeout.
    pub(crate) fn reap(&mut self, plain: &Names, allowed: Duration) -> Result<Reaped> {
        // List one client, so that a user without `CLIENT LIST` gets an error now, and not only
        // once a member is silent.
        let mut commands = self.server.commands(plain)?;
        commands.list_clients_by_id(&[1]);
        self.server.send(commands);
        let inner = inner_locks(plain, None);
        self.ask_subscribed(plain, &inner);
        self.client_list()?;
        let shape = self.subscribed(&inner)?.shape();
        self.reap_shape(plain, shape, allowed)
    }

    pub(super) fn reap_shape(
        &mut self,
        plain: &Names,
        shape: Shape,
        allowed: Duration,
    ) -> Result<Reaped> {
        let (slots, timeout) =
            (slots_under(plain, shape.slots()).map_err(Error::invalid)?, self.time_left());
        let locks =
            Vec::from_iter([plain].into_iter().chain(&slots).map(|names| (names, Reach::Line)));
        // Ping first, and list connections only if answers are missing. The list is expensive for
        // the server, and usually all members answer.
        let mut all = self.ping_all(&locks, timeout / 20)?;
        let (open, answers): (Vec<_>, Vec<_>) = locks
            .iter()
            .map(|(names, _)| *names)
            .zip(&mut all)
            .filter(|(_, one)| !one.is_complete())
            .unzip();
        let mut killed = 0;
        if !open.is_empty() {
            let mut probes = self.begin_probes(&open)?;
            self.await_verdict(&open, &mut probes, timeout, allowed)?;
            probes.iter().try_for_each(|probe| self.check_echo(probe))?;
            let silent = probes.iter().flat_map(|probe| &probe.suspects);
            killed = self.kill(plain, &silent.map(|suspect| suspect.client).collect())?.len();
            for (answers, probe) in answers.into_iter().zip(probes) {
                *answers = self.close(probe.ping);
            }
        }
        // Count each live client once. `all[0]` has the answers at the lock with the name itself,
        // and the rest those at the slots. A semaphore's waiters answer at several locks, so count
        // only holders at the slots. For a job whose concurrency is limited, skip slot 0: its
        // holder also holds the lock with the name itself, and is counted there.
        let slots = (0..).zip(&all[1..]).filter(|(slot, _)| !shape.holds_plain_with(*slot));
        let permits = slots.map(|(_, answers)| answers).flat_map(Answers::holders).count();
        Ok(Reaped { alive: all[0].pongs.len() + permits, killed })
    }

    /// Lists the members of each lock, and then pings them.
    fn begin_probes(&mut self, locks: &[&Names]) -> Result<Vec<SuspectProbe>> {
        let Connections { members, .. } = self.connections(locks)?;
        // A shared connection keeps its name when it leaves the lock. So check that it is on the
        // lock channel at the ping, or it could be killed for not answering a ping that it never
        // got.
        let begin =
            |(names, suspects): (&&Names, _)| self.probe(names, suspects, Suspect::is_shared);
        Ok(locks.iter().zip(members).map(begin).collect())
    }

    /// Pings suspects. Those that `is_watched` selects owe an answer only on the lock channel.
    pub(super) fn probe(
        &mut self,
        names: &Names,
        suspects: Vec<Suspect>,
        is_watched: fn(&Suspect) -> bool,
    ) -> SuspectProbe {
        let watched = suspects.iter().filter(|one| is_watched(one)).filter_map(Suspect::id);
        let ping = self.with_pings(|pings| pings.ping(names, Reach::Line, Some(watched.collect())));
        SuspectProbe { ping, suspects }
    }

    /// Fails if the suspects may only seem silent, because no message reaches the observer.
    pub(super) fn check_echo(&self, probe: &SuspectProbe) -> Result<()> {
        if probe.suspects.is_empty() || self.pings.answers(probe.ping).is_echoed {
            return Ok(());
        }
        let text = "it is unclear which clients are unresponsive, because this client's own \
                    messages do not come back; a proxy may drop them, or the user may not publish \
                    them";
        Err(Error::new(Status::Unclear, text))
    }

    /// Waits for answers, and leaves in `probes` only the connections to reap. Those have been
    /// silent for four fifths of `timeout`, and for the session timeout plus grace that they
    /// announce.
    fn await_verdict(
        &mut self,
        locks: &[&Names],
        probes: &mut [SuspectProbe],
        timeout: Duration,
        allowed: Duration,
    ) -> Result<()> {
        let listened_until = self.now() + timeout.mul_f32(0.8);
        self.clear_suspects(locks, probes, listened_until, timeout)?;
        check_announced_times(probes, allowed)?;
        let mut until = listened_until;
        for probe in &*probes {
            let delivered_at = self.pings.answers(probe.ping).delivered_at.unwrap_or(self.now());
            for suspect in &probe.suspects {
                until = until.max(delivered_at + suspect.allowed_silence());
            }
        }
        if until > listened_until {
            self.clear_suspects(locks, probes, until, timeout)?;
        }
        Ok(())
    }

    /// Listens for pongs until `until`, and removes the suspects that have answered or left. The
    /// server's own replies may take `timeout` longer.
    fn clear_suspects(
        &mut self,
        locks: &[&Names],
        probes: &mut [SuspectProbe],
        until: Instant,
        timeout: Duration,
    ) -> Result<()> {
        self.server.set_deadline(until + timeout);
        let is_open =
            |this: &Self| probes.iter().any(|one| !this.pings.answers(one.ping).is_complete());
        while is_open(self) && self.next_of_pings(until)?.is_some() {}
        // The server sends this list after all answers that it has received by now. So answers that
        // were late because the server itself was stalled still count.
        let members = if is_open(self) { self.connections(locks)?.members } else { Vec::new() };
        for (at, SuspectProbe { ping, suspects }) in probes.iter_mut().enumerate() {
            suspects
                .retain(|one| self.pings.answers(*ping).misses(one) && members[at].contains(one));
        }
        Ok(())
    }

    /// Returns the connections that were still there to be ended.
    pub(super) fn kill(&mut self, names: &Names, clients: &BTreeSet<u64>) -> Result<BTreeSet<u64>> {
        let mut commands = self.server.commands(names)?;
        for client in clients {
            commands.kill(*client);
        }
        self.server.send(commands);
        let mut killed = BTreeSet::new();
        for client in clients {
            let reply =
                self.answer(
                    |answer| if let Answer::Killed(reply) = answer { Some(reply) } else { None },
                )?;
            if reply.map_err(|words| denied("end connections", &words, rule::KILL))? > 0 {
                killed.insert(*client);
            }
        }
        Ok(killed)
    }
}
