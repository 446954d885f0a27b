//! The recovery pause of locks without `reconnect`. A new master knows nothing of the holders at the
//! old one, which may work until the end of their grace. So a client that can tell that the master
//! was replaced grants nothing for the longest session timeout plus grace that it knows, and no
//! client grants a lock in a server's first half second. `docs/internals/safety.md`, section 5, has
//! the argument.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::base::options::GRACE;
use crate::base::pruning::prune_if_full;
use crate::protocol::{MasterId, Mutant, drift_in};
use crate::redis::server::Master;

/// For how long after its holders must have stopped a client remembers a master or a rival. Later,
/// a replacement is most likely long past, and a pause would only make an acquire fail.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);
/// How many earlier masters at the same address a client remembers.
const MOST_EARLIER: usize = 64;

/// The time in which a client grants no lock at a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryPause {
    /// When the client may ask again.
    pub ends: Instant,
    /// Whether the only reason is that the server has just started. It may never have run before,
    /// so such a pause is neither reported nor counted against a timeout.
    pub is_of_start: bool,
}

/// How the end of a connection has affected a lock. Later variants give more reason to suspect a
/// new master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Break {
    #[default]
    None,
    /// It has ended a hold, or an attempt that had not waited yet.
    Other,
    /// It has ended a wait.
    OfWait,
}

/// Shows for as long as it exists that a wait or a hold goes on at a master.
#[derive(Clone, Debug, Default)]
pub(super) struct Use(Arc<()>);

/// The lock that a call of [`Masters`] is about.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    /// The hash slot, in a cluster.
    pub(crate) slot: Option<u16>,
    /// The name of the lock. The parts of a semaphore have one name, because they have the same
    /// rivals.
    pub(crate) name: &'a str,
}

/// The [`Masters`] of a client, which all its locks and connections use.
pub trait SharedMasters: Debug + Send + Sync {
    /// Gives exclusive access to them.
    fn access(&self, access: &mut dyn FnMut(&mut Masters));
}

/// What a client remembers of its masters, and of the rivals that need a longer pause than it does.
#[derive(Debug, Default)]
pub struct Masters {
    slots: BTreeMap<Option<u16>, History>,
    rivals: HashMap<Box<str>, Rival>,
}

/// The masters of one hash slot, or of all locks outside a cluster.
#[derive(Debug)]
struct History {
    master: Master,
    /// When `master` last served the client.
    served: Instant,
    /// Has a copy for each wait or hold at `master`.
    uses: Use,
    /// The worst break since a master last answered a join.
    broken: Break,
    /// The masters before `master`, as long as the address was the same, the latest first.
    earlier: Vec<MasterId>,
    replacement: Option<Replacement>,
}

#[derive(Clone, Copy, Debug)]
struct Replacement {
    /// When the old master last served the client.
    served: Instant,
    /// Whether a wait or a hold still went on there when the client noticed.
    was_in_use: bool,
    /// The latest time at which the new one can have begun.
    by: Instant,
    noticed: Instant,
}

#[derive(Debug)]
struct Rival {
    /// Its session timeout plus grace.
    time: Duration,
    first_met: Instant,
    last_met: Instant,
}

impl Masters {
    /// Notes that `master` has answered a join, and returns the pause that forbids a grant, if there
    /// is one. `own` is the session timeout plus grace of the lock object. The attempt has to keep
    /// the [`Use`].
    pub(super) fn meet(
        &mut self,
        subject: Subject<'_>,
        master: &Master,
        own: Duration,
        now: Instant,
    ) -> (Use, Option<RecoveryPause>) {
        let Self { slots, rivals } = self;
        let history = slots.entry(subject.slot).or_insert_with(|| History::new(*master, now));
        history.meet(master, now);

        // A holder that hears of a restart at once stops within its grace. A first start looks
        // exactly like a restart, so this pause has to stay short.
        let started = history.master.started.filter(|_| !Mutant::GrantAtStart.is_on());
        let of_start = started.map(|at| at + GRACE + drift_in(GRACE) * 2);
        let of_replacement = history.replaced_holders_stop(own, || rivals.get(subject.name));
        let ends = of_start.max(of_replacement).filter(|ends| now < *ends);
        let is_of_start = of_start > of_replacement;
        (history.uses.clone(), ends.map(|ends| RecoveryPause { ends, is_of_start }))
    }

    /// Notes that another member of the lock has announced this session timeout plus grace.
    pub(super) fn meet_rival(&mut self, subject: Subject<'_>, time: Duration, now: Instant) {
        let rivals = &mut self.rivals;
        match rivals.get_mut(subject.name).filter(|known| known.is_remembered(now)) {
            Some(known) if time == known.time => known.last_met = now,
            Some(known) if time < known.time => {}
            _ => {
                prune_if_full(rivals, |rival| rival.is_remembered(now));
                rivals.insert(subject.name.into(), Rival { time, first_met: now, last_met: now });
            }
        }
    }

    /// Notes the end of a wait or a hold that has lasted from `since`. A waiter behind others does
    /// not hear the holder again, so a rival that was known then counts as met now.
    pub(crate) fn note_use(&mut self, subject: Subject<'_>, since: Instant, now: Instant) {
        let Self { slots, rivals } = self;
        if let Some(history) = slots.get_mut(&subject.slot) {
            history.served = history.served.max(now);
        }
        if let Some(rival) = rivals.get_mut(subject.name).filter(|rival| since <= rival.last_met) {
            rival.last_met = now;
        }
    }

    /// Notes that a connection for this hash slot has ended or failed.
    pub(crate) fn note_break(&mut self, slot: Option<u16>, kind: Break) {
        if let Some(history) = self.slots.get_mut(&slot) {
            history.broken = history.broken.max(kind);
        }
    }
}

impl History {
    fn new(master: Master, now: Instant) -> Self {
        let (uses, broken, earlier) = Default::default();
        Self { master, served: now, uses, broken, earlier, replacement: None }
    }

    fn meet(&mut self, master: &Master, now: Instant) {
        let (old, new, broken) = (self.master.id, master.id, std::mem::take(&mut self.broken));
        if new.differs_from(old) {
            // A proxy may send the `INFO` of each connection to another shard. So at one address,
            // a known master is new only after a break, or the pauses would never end.
            let is_known = self.earlier.iter().any(|its| !its.differs_from(new));
            if !is_known || broken != Break::None || !new.has_address_of(old) {
                self.replace(self.beginning_of(master).unwrap_or(now), now);
            }
            self.earlier.retain(|its| its.has_address_of(new) && its.differs_from(new));
            self.earlier.insert(0, old);
            self.earlier.truncate(MOST_EARLIER);
            self.master = *master;
        } else {
            // Without run ids, a waiter cannot tell a restart from any other end of its connection.
            let may_hide_restart = broken == Break::OfWait && !new.shows_restart_since(old);
            if may_hide_restart && !Mutant::IgnoreBrokenWait.is_on() {
                self.replace(now, now);
            }
            self.master.learn_from(master);
        }
        self.served = now;
    }

    fn replace(&mut self, by: Instant, noticed: Instant) {
        let was_in_use = Arc::strong_count(&std::mem::take(&mut self.uses).0) > 1;
        if !Mutant::IgnoreReplacement.is_on() {
            self.replacement = Some(Replacement { served: self.served, was_in_use, by, noticed });
        }
    }

    /// When this new master has replaced the known one, if its start or its promotion tells that. A
    /// server at another address was a replica first, so its start tells nothing.
    fn beginning_of(&self, new: &Master) -> Option<Instant> {
        let started = new.started.filter(|_| new.id.has_address_of(self.master.id));
        started.max(new.promoted).filter(|at| *at > self.served)
    }

    /// By when the holders of a replaced master have stopped, as far as the client knows of one.
    fn replaced_holders_stop<'a>(
        &self,
        own: Duration,
        rival: impl FnOnce() -> Option<&'a Rival>,
    ) -> Option<Instant> {
        let after = |at: Instant, time: Duration| at + time + drift_in(time);
        let promoted = self.master.promoted.filter(|_| !Mutant::IgnorePromotion.is_on());
        let of_replacement = self.replacement.and_then(|replacement| {
            let Replacement { served, was_in_use, by, noticed } = replacement;
            // A rival that was first met at the new master has held nothing at the old one.
            let was_there =
                |rival: &&Rival| rival.first_met < noticed && rival.is_remembered(served);
            let rival = rival().filter(was_there).filter(|_| !Mutant::PauseIgnoresRivals.is_on());
            let longest = rival.map_or(own, |rival| own.max(rival.time));
            (was_in_use || noticed < served + longest + REMEMBERED_FOR).then(|| after(by, longest))
        });
        of_replacement.max(promoted.map(|at| after(at, own)))
    }
}

impl Rival {
    fn is_remembered(&self, at: Instant) -> bool {
        at < self.last_met + self.time + REMEMBERED_FOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Duration = Duration::from_secs(4);

    /// Returns whether a client pauses if it finds another master so long after its last join.
    fn pauses(after: Duration, still_holds: bool) -> bool {
        let (mut masters, now) = (Masters::default(), Instant::now());
        let mut meet = |run, at| {
            let id = MasterId { run: Some(run), address: 0, epoch: None };
            let master = Master { id, started: None, promoted: None };
            masters.meet(Subject { slot: None, name: "job" }, &master, OWN, at)
        };
        let _hold = still_holds.then_some(meet(1, now));
        meet(2, now + after).1.is_some()
    }

    #[test]
    fn a_master_is_remembered_for_a_minute_or_while_it_is_in_use() {
        assert!(pauses(REMEMBERED_FOR, false));
        assert!(!pauses(REMEMBERED_FOR * 2, false));
        assert!(pauses(REMEMBERED_FOR * 2, true));
    }
}
