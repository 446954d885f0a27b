//! Removes reservations whose connection has ended before it could do that, and periods whose job
//! has not started. Otherwise the next holder would have to wait until they expire. While there is
//! such work, a client has one thread for each server, four at most.

use std::cell::RefCell;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::connector::{Connector, Via};
use crate::base::backoff::Backoff;
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::base::threads::sleep;
use crate::connection::session::Orphan;
use crate::protocol::Names;
use crate::redis::resp::{Answer, Commands, Frame, Reason};
use crate::redis::server::BlockingConnection;
use crate::runtime::spawn_when_possible;

/// The time between two tries. It does not grow: when the server is back, the entry makes a free
/// lock look taken until the next try, and a period stays if the program ends before that.
const PAUSE: Duration = Duration::from_millis(50);

/// The time limit for one try. It doubles after each failure, up to the second value, for servers
/// that are far away.
const REMOVAL_WAIT: Backoff = Backoff::from_millis(250, 2_000);

/// How many entries one connection removes.
const AT_ONCE: usize = 256;

/// For how long the thread tries to remove a period.
const PERIOD_PATIENCE: Duration = Duration::from_secs(60);

/// How many nodes of a cluster get a queue and a thread of their own. Removals for further nodes
/// join the queue whose tries have failed least often.
const THREADS: usize = 4;

/// The entries that a client has to remove. Each server has a queue, so that a stalled one does not
/// hold up the others.
pub(crate) struct Orphans {
    connector: Connector,
    /// One queue of removals for each thread that runs or is about to start. Unused places are
    /// `None`.
    queues: Mutex<[Option<RemovalQueue>; THREADS]>,
}

struct RemovalQueue {
    /// The cluster slots of the server that the queue's thread works on. New removals in these
    /// slots join this queue.
    slots: Vec<RangeInclusive<u16>>,
    waiting: Vec<Removal>,
    patience: Backoff,
}

struct Removal {
    names: Arc<Names>,
    entry: Orphan,
    /// When to stop trying.
    expires: Instant,
    done: Done,
}

type Done = Box<dyn FnOnce(&Orphan, Result<()>) + Send>;

impl Orphans {
    pub(super) fn new(connector: &Connector) -> Arc<Self> {
        Arc::new(Self { connector: connector.clone(), queues: Mutex::default() })
    }

    /// Removes an entry as soon as the server can be reached. Calls `done` when it is removed, or
    /// with the reason to give up.
    pub(crate) fn add(
        self: &Arc<Self>,
        names: Arc<Names>,
        entry: Orphan,
        done: impl FnOnce(&Orphan, Result<()>) + Send + 'static,
    ) {
        let expires = match &entry {
            Orphan::Reservation(entry) => Instant::now() + entry.life,
            Orphan::Period { ends, .. } => (Instant::now() + PERIOD_PATIENCE).min(*ends),
        };
        let removal = Removal { names, entry, expires, done: Box::new(done) };
        let mut queues = lock(&self.queues);
        let is_own = |queue: &RemovalQueue| removal.is_in(&queue.slots);
        let own = queues.iter().position(|queue| queue.as_ref().is_some_and(is_own));
        let patience = |at: &usize| queues[*at].as_ref().map(|queue| queue.patience.delay);
        let at = own.or_else(|| (0..THREADS).min_by_key(patience)).unwrap_or(0);
        let queue = queues[at].get_or_insert_with(|| {
            let orphans = self.clone();
            spawn_when_possible("portalock-free", move || orphans.run(at));
            RemovalQueue {
                slots: self.slots_beside(&removal),
                waiting: Vec::new(),
                patience: REMOVAL_WAIT,
            }
        });
        queue.waiting.push(removal);
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.queues).iter().all(Option::is_none)
    }

    fn slots_beside(&self, removal: &Removal) -> Vec<RangeInclusive<u16>> {
        removal
            .names
            .slot()
            .and_then(|slot| self.connector.target.slots_beside(slot))
            .unwrap_or_default()
    }

    fn run(&self, at: usize) {
        while let Some((batch, patience)) = self.next_batch(at) {
            let outcomes = self.remove(&batch, patience);
            let mut later = Vec::new();
            for (removal, outcome) in batch.into_iter().zip(outcomes) {
                match &outcome {
                    Err(error) if error.is_retryable() && Instant::now() < removal.expires => {
                        later.push(removal);
                        continue;
                    }
                    Err(error)
                        if !error.is_retryable()
                            || matches!(removal.entry, Orphan::Period { .. }) =>
                    {
                        removal.stays(error)
                    }
                    _ => {}
                }
                (removal.done)(&removal.entry, outcome);
            }
            if !later.is_empty() {
                if let Some(queue) = &mut lock(&self.queues)[at] {
                    queue.patience.advance();
                    queue.waiting.extend(later);
                }
                sleep(PAUSE);
            }
        }
    }

    /// Takes the first removal of a queue, and others for the same server. Also returns the time
    /// limit for this try.
    fn next_batch(&self, at: usize) -> Option<(Vec<Removal>, Duration)> {
        let mut queues = lock(&self.queues);
        queues[at].take_if(|queue| queue.waiting.is_empty());
        let RemovalQueue { slots, waiting, patience } = queues[at].as_mut()?;
        *slots = self.slots_beside(waiting.first()?);
        Some((
            waiting.extract_if(.., |one| one.is_in(slots)).take(AT_ONCE).collect(),
            patience.delay,
        ))
    }

    /// Removes the entries, and returns a separate outcome for each. So if a node refuses one entry
    /// because its cluster slot is moving, the other entries still count as removed.
    fn remove(&self, batch: &[Removal], patience: Duration) -> Vec<Result<()>> {
        let Some(Removal { names, .. }) = batch.first() else { return Vec::new() };
        let outcomes = RefCell::new(Vec::new());
        let talk = |blocking: &mut BlockingConnection| {
            blocking.observe(names);
            let mut commands = Commands::of(names);
            for Removal { names, entry, .. } in batch {
                match entry {
                    Orphan::Reservation(entry) => commands.unreserve_orphan(names, entry),
                    Orphan::Period { sender, .. } => commands.remove_period(names, *sender),
                }
            }
            blocking.send(commands);
            outcomes.replace(batch.iter().map(|_| await_removal(blocking)).collect::<Result<_>>()?);
            // Pass a refusal on to the connector, which then doubts that this server is still the
            // master.
            outcomes.borrow().iter().try_for_each(Result::clone)
        };
        let via = Via::Background { patience, login: None };
        let overall = self.connector.run(names.slot(), via, &talk);
        let mut outcomes = outcomes.into_inner();
        outcomes.resize(batch.len(), overall);
        outcomes
    }
}

impl Removal {
    fn is_in(&self, slots: &[RangeInclusive<u16>]) -> bool {
        self.names.slot().is_none_or(|slot| slots.iter().any(|range| range.contains(&slot)))
    }

    fn stays(&self, why: &dyn Display) {
        let what = match self.entry {
            Orphan::Reservation(_) => "a reservation",
            Orphan::Period { .. } => "the hold period of a lock that was given up unused",
        };
        log::warn!(channel = self.names.channel(); "{what} cannot be removed, and has to expire: {why}");
    }
}

/// Waits for the reply to the removal of an entry. The outer `Result` is an error if the connection
/// fails, and the inner one if the server refuses the removal.
fn await_removal(blocking: &mut BlockingConnection) -> Result<Result<()>> {
    loop {
        if let Frame::Answer(Answer::Unreserved(_, outcome)) =
            blocking.next()?.ok_or_else(|| blocking.silence())?
        {
            return Ok(outcome.map_err(|refusal| {
                let is_denied = matches!(refusal.reason, Reason::Forbidden(_));
                Error::new(
                    if is_denied { Status::Denied } else { Status::Server },
                    refusal.to_string(),
                )
            }));
        }
    }
}
