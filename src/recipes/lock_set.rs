//! A lock set: several locks, all or none.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::api::{Client, Lock};
use crate::base::error::{Error, Result, Status};
use crate::base::options::LockOptions;
use crate::lock::driver::{Granted, Limit, Parts, Plan, Recipe};
use crate::protocol::{Mode, Names};

/// The most names that a lock set can have.
pub const MAX_SET_NAMES: usize = 256;

/// Up to so many names have a connection each, as single locks do: portalocker cannot reap a shared connection.
const FEW_NAMES: usize = 4;
/// How many locks a set asks for at once after a wait. It gives them up again if it has to wait for an earlier one.
const AFTER_WAIT: usize = 4;
/// The pause before a set that has let go of its locks begins again.
const PAUSE: Duration = Duration::from_millis(250);
/// The pause before a set that does not wait asks again for a lock that a rival may be about to give up.
const ASK_AGAIN: Duration = Duration::from_millis(20);

impl Client {
    /// Makes a lock object that holds all these locks or none. Sends nothing to the server. A repeated name counts
    /// once, in the stronger mode. Each lock gets the options, and the timeout of an acquire is for all together.
    ///
    /// Sets never deadlock with each other, and do not starve. The loss of one lock is the loss of the set; the
    /// others stay taken during the grace. The name of the object is the first name in the order of their bytes.
    ///
    /// Sets of more than four names share a connection, as with
    /// [`shared_connection`](crate::ClientOptions::shared_connection).
    ///
    /// # Errors
    /// * `Invalid`: there is no name, or more than [`MAX_SET_NAMES`], or the mode of the options is shared.
    /// * As [`lock`](Self::lock).
    pub fn lock_set<N: AsRef<str>>(
        &self,
        locks: impl IntoIterator<Item = (N, Mode)>,
        options: LockOptions,
    ) -> Result<Lock> {
        self.check_process()?;
        let invalid = |text: String| Err(Error::new(Status::Invalid, text));
        options.check()?;
        if options.mode == Mode::Shared {
            return invalid("a lock set has a mode for each name, not in its options".into());
        }
        // All clients take the locks in this order. So no waits form a circle.
        let mut modes = BTreeMap::new();
        for (name, mode) in locks {
            // Before the copy, which takes long for huge names.
            self.names_of(name.as_ref())?;
            let known = modes.entry(name.as_ref().to_owned()).or_insert(mode);
            if mode == Mode::Exclusive {
                *known = mode;
            }
            if modes.len() > MAX_SET_NAMES {
                return invalid(format!("a lock set has at most {MAX_SET_NAMES} names"));
            }
        }
        let Some(first) = modes.keys().next() else {
            return invalid("a lock set needs at least one name".into());
        };
        let part = |(name, mode): (&String, &Mode)| Ok((self.names_of(name)?, *mode));
        let plan = plan(modes.iter().map(part).collect::<Result<_>>()?, options.clone());
        let pool = if modes.len() > FEW_NAMES {
            self.sharing_pool()
        } else {
            self.pool_for(modes.len(), &options)
        };
        self.composite(pool, first, options, plan, modes.len())
    }
}

/// Returns the plan of a set. Its locks are in the order of their names.
pub fn plan(locks: Vec<(Names, Mode)>, options: LockOptions) -> Plan {
    let recipe = InOrder {
        count: locks.len(),
        patience: options.unavailable_timeout,
        fails_when_locked: options.fail_when_locked,
        step: Step::Start,
        insists_until: None,
    };
    Plan::new(recipe, move |part| {
        let (names, mode) = &locks[part];
        Ok((names.clone(), options.clone().mode(*mode).clone()))
    })
}

/// Asks for many locks at once. But as soon as it has to wait for one, it keeps only those before it.
struct InOrder {
    /// The number of its locks.
    count: usize,
    /// How long it keeps later locks while one is undecided, and how long after the timeout it still takes free ones.
    patience: Duration,
    fails_when_locked: bool,
    step: Step,
    /// A set that does not wait may have made a rival fail, by a lock that it had out of turn. Then one of them has to win. So
    /// it asks again until this time, by which the rival has let go.
    insists_until: Option<Instant>,
}

enum Step {
    Start,
    Taking(Batch),
    /// It holds nothing until the lock with this number can use its server again.
    Stalled(usize),
    /// It holds the locks before the one with this number, and asks for that again at this time.
    Insisting(usize, Instant),
    /// It begins again at this time.
    Resting(Instant),
}

/// The locks that the set asks for at once. It holds all locks before them.
struct Batch {
    range: Range<usize>,
    /// The first lock that it does not hold, and since when that is the first.
    next: usize,
    since: Instant,
    /// How many locks the next batch has. After a wait the batches grow slowly, so that few joins are in vain.
    next_size: usize,
}

impl Recipe for InOrder {
    fn restart(&mut self, _: &mut dyn Parts) {
        (self.step, self.insists_until) = (Step::Start, None);
    }

    fn advance(&mut self, parts: &mut dyn Parts, limit: Limit) -> Result<Option<Granted>> {
        loop {
            let now = parts.now();
            self.step = match &mut self.step {
                Step::Start => {
                    (0..self.count).for_each(|part| _ = parts.take_met(part));
                    // Two equal sets that do not wait must not take one half each, and both fail.
                    let is_try = self.fails_when_locked || matches!(limit, Limit::Once);
                    let size = if is_try { 1 } else { self.count };
                    Step::Taking(Batch::new(0..size, self.count, now))
                }
                Step::Taking(batch) => match batch.take(parts, limit, self.patience) {
                    Ok(Some(stalled)) => Step::Stalled(stalled),
                    Ok(None) if batch.next == self.count => return Ok(Some(Granted::default())),
                    Ok(None) if batch.next < batch.range.end => return Ok(None),
                    Ok(None) => {
                        Step::Taking(batch.following(self.count, limit, self.patience, now)?)
                    }
                    Err(error) => {
                        let at = batch.next;
                        batch.cut(parts, at + 1);
                        if self.insists_until.is_none()
                            && (at + 1..self.count).any(|part| parts.take_met(part))
                        {
                            self.insists_until =
                                Some(limit.bounded(now + batch.rivals_time(self.patience, now)));
                        }
                        if error.status() != Status::Locked || self.insists_until < Some(now) {
                            return Err(error);
                        }
                        Step::Insisting(at, now + ASK_AGAIN)
                    }
                },
                &mut Step::Insisting(at, until) if parts.is_due(until) => {
                    Step::Taking(Batch::new(at..at + 1, 1, now))
                }
                &mut Step::Stalled(at) => {
                    if !limit.acquire(parts, at)? && parts.progress(at).is_stalled {
                        return Ok(None);
                    }
                    parts.give_up(at);
                    Step::Resting(limit.bounded(now + PAUSE))
                }
                Step::Resting(until) if parts.is_due(*until) => Step::Start,
                Step::Resting(_) | Step::Insisting(..) => return Ok(None),
            };
        }
    }
}

impl Batch {
    fn new(range: Range<usize>, next_size: usize, now: Instant) -> Self {
        Self { next: range.start, range, since: now, next_size }
    }

    /// The time in which the rival that has just refused the next lock lets go, if it fails too. Its answer has shown how far
    /// away it is.
    fn rivals_time(&self, patience: Duration, now: Instant) -> Duration {
        patience.min(ASK_AGAIN * 5 + now.saturating_duration_since(self.since) * 3)
    }

    /// The batch after this one, which is complete.
    fn following(
        &self,
        count: usize,
        limit: Limit,
        overtime: Duration,
        now: Instant,
    ) -> Result<Self> {
        if matches!(limit, Limit::Until(end) if end + overtime < now) {
            let text =
                format!("the time is up after {} of the {count} locks of the set", self.next);
            return Err(Error::new(Status::Timeout, text));
        }
        Ok(Self::new(self.next..count.min(self.next + self.next_size), self.next_size * 2, now))
    }

    /// Goes on with each lock. If one cannot use its server, lets go of all others and returns its number.
    fn take(
        &mut self,
        parts: &mut dyn Parts,
        limit: Limit,
        patience: Duration,
    ) -> Result<Option<usize>> {
        let mut at = self.next;
        while at < self.range.end {
            let (outcome, part) = (limit.acquire(parts, at), parts.progress(at));
            let is_next = at == self.next;
            match outcome {
                Ok(true) if is_next => (self.next, self.since) = (at + 1, parts.now()),
                Ok(true) => {}
                Ok(false) if part.is_stalled && at > 0 => {
                    parts.give_up_from(at + 1);
                    (0..at).rev().for_each(|other| parts.give_up(other));
                    return Ok(Some(at));
                }
                Ok(false) if part.is_queued || part.is_stalled => self.cut(parts, at + 1),
                // A member may be silent.
                Ok(false) if is_next && parts.is_due(self.since + patience) => {
                    self.range.start = at;
                    self.cut(parts, at + 1);
                }
                // The others would all look up the server, too.
                Ok(false) if parts.connection(at).is_none() => break,
                Ok(false) => {}
                Err(error)
                    if is_next && (at == self.range.start || limit.has_expired(parts.now())) =>
                {
                    return Err(error);
                }
                // It has another attempt when its turn has come. A rival may have asked for it out of turn, too.
                Err(_) => {
                    // Whoever has refused this lock has also refused those that met it.
                    parts.take_met(at);
                    self.cut(parts, at);
                }
            }
            at += 1;
        }
        Ok(None)
    }

    /// Gives up the locks from `end` on.
    fn cut(&mut self, parts: &mut dyn Parts, end: usize) {
        (end..self.range.end).rev().for_each(|part| parts.give_up(part));
        (self.range.end, self.next_size) = (end, AFTER_WAIT);
    }
}
