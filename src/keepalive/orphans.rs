//! Removes reservations whose connection has ended before it could do that, and periods whose job has not started. Otherwise
//! the next holder would have to wait until they expire.

use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::late_threads::spawn_when_possible;
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::protocol::{Entry, HolderId, Names};
use crate::resp::{Answer, Commands, Dialogue, Frame};
use crate::topology::Target;

/// The time between two tries.
const PAUSE: Duration = Duration::from_millis(50);

/// How long the server has for a try. The time doubles up to the second value, for servers that are far away.
const PATIENCE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));

/// How many entries one connection removes.
const AT_ONCE: usize = 256;

/// For how long a caller waits for the removal of a period, and for how long the thread tries.
const PERIOD_WAIT: Duration = Duration::from_secs(2);
const PERIOD_PATIENCE: Duration = Duration::from_secs(60);

/// The entries that a client has to remove. A thread does that as long as there are any.
pub(crate) struct Orphans {
    target: Arc<Target>,
    /// `None` while no thread runs or is about to start.
    waiting: Mutex<Option<Vec<Orphan>>>,
    /// Each period that is not removed yet has a clone.
    periods: Arc<()>,
}

struct Orphan {
    names: Arc<Names>,
    entry: Kind,
    /// When it gives up.
    expires: Instant,
    done: Box<dyn FnOnce() + Send>,
}

enum Kind {
    Reservation(Entry),
    /// That of the writer with this id.
    Period(HolderId),
}

impl Orphans {
    pub(super) fn new(target: &Arc<Target>) -> Arc<Self> {
        Arc::new(Self {
            target: target.clone(),
            waiting: Mutex::default(),
            periods: Arc::default(),
        })
    }

    /// Removes an entry as soon as the server can be reached. Calls `done` when it is removed or has expired.
    pub(crate) fn add(
        self: &Arc<Self>,
        names: Arc<Names>,
        entry: Entry,
        done: impl FnOnce() + Send + 'static,
    ) {
        let expires = Instant::now() + entry.life;
        self.push(Orphan { names, entry: Kind::Reservation(entry), expires, done: Box::new(done) });
    }

    /// Removes the period that a writer has sent, if the server can be reached soon.
    pub(crate) fn add_period(self: &Arc<Self>, names: Arc<Names>, sender: HolderId, ends: Instant) {
        let expires = ends.min(Instant::now() + PERIOD_PATIENCE);
        let pending = self.periods.clone();
        let done = Box::new(move || drop(pending));
        self.push(Orphan { names, entry: Kind::Period(sender), expires, done });
    }

    /// Waits a short time for the removal of all periods. A process that ends would take the thread along.
    pub(crate) fn await_periods(&self) {
        let until = Instant::now() + PERIOD_WAIT;
        while Arc::strong_count(&self.periods) > 1 {
            if until < Instant::now() {
                return log::warn!(
                    "the period of a job that has not started is not removed yet, and stays if this process ends"
                );
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    fn push(self: &Arc<Self>, orphan: Orphan) {
        let mut waiting = lock(&self.waiting);
        if waiting.is_none() {
            let own = self.clone();
            spawn_when_possible("portalock-free", move || own.run());
        }
        waiting.get_or_insert_default().push(orphan);
    }

    fn run(&self) {
        let mut patience = PATIENCE.0;
        while let Some(batch) = self.next_batch() {
            let outcomes = self.target.access().try_in(|| self.remove(&batch, patience));
            let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); batch.len()]);
            let mut later = Vec::new();
            for (orphan, outcome) in batch.into_iter().zip(outcomes) {
                match outcome {
                    Err(error) if error.is_retryable() && Instant::now() < orphan.expires => {
                        later.push(orphan);
                        continue;
                    }
                    Err(error)
                        if !error.is_retryable() || matches!(orphan.entry, Kind::Period(_)) =>
                    {
                        orphan.stays(&error)
                    }
                    _ => {}
                }
                (orphan.done)();
            }
            if !later.is_empty() {
                self.target.cluster().into_iter().for_each(|cluster| cluster.distrust());
                patience = (patience * 2).min(PATIENCE.1);
                lock(&self.waiting).get_or_insert_default().extend(later);
                std::thread::sleep(PAUSE);
            }
        }
    }

    /// Takes the first entry, and others that are at the same server.
    fn next_batch(&self) -> Option<Vec<Orphan>> {
        let mut waiting = lock(&self.waiting);
        let mut all = waiting.take()?;
        let slot = all.first()?.names.slot();
        let slots =
            self.target.cluster().zip(slot).map(|(cluster, slot)| cluster.slots_beside(slot));
        let is_there = |slot| slots.iter().flatten().any(|slots| slots.contains(&slot));
        let batch =
            all.extract_if(.., |one| one.names.slot().is_none_or(is_there)).take(AT_ONCE).collect();
        *waiting = Some(all);
        Some(batch)
    }

    /// Returns the outcome for each entry. A slot that is moving must not hold up the others of its node.
    fn remove(&self, batch: &[Orphan], patience: Duration) -> Result<Vec<Result<()>>> {
        let Some(Orphan { names, .. }) = batch.first() else { return Ok(Vec::new()) };
        let mut addresses = self.target.addresses(names.slot())?;
        self.target.sort(&mut addresses);
        let address = addresses.first().ok_or_else(|| self.target.not_found_in_time())?;
        let server = self.target.at(address);
        let talk = || {
            let mut dialogue = Dialogue::open(&server, address, Instant::now() + patience)?;
            dialogue.observe(names);
            let mut commands = Commands::of(names);
            for Orphan { names, entry, .. } in batch {
                match entry {
                    Kind::Reservation(entry) => commands.unreserve_orphan(names, entry),
                    Kind::Period(sender) => commands.remove_period(names, *sender),
                }
            }
            dialogue.send(commands);
            batch.iter().map(|_| await_removal(&mut dialogue)).collect::<Result<Vec<_>>>()
        };
        let outcomes = talk();
        if !outcomes.as_ref().is_ok_and(|outcomes| outcomes.iter().all(Result::is_ok)) {
            self.target.missed(address);
        }
        outcomes
    }
}

impl Orphan {
    fn stays(&self, why: &dyn Display) {
        let what = match self.entry {
            Kind::Reservation(_) => "a reservation",
            Kind::Period(_) => "the period of a job that has not started",
        };
        log::warn!(channel = self.names.channel(); "{what} cannot be removed, and has to expire: {why}");
    }
}

/// The outer error is that of the connection, the inner one the refusal of this removal.
fn await_removal(dialogue: &mut Dialogue) -> Result<Result<()>> {
    loop {
        if let Frame::Answer(Answer::Unreserved(_, outcome)) =
            dialogue.next()?.ok_or_else(|| dialogue.silence())?
        {
            let is_denied = |words: &str| words.starts_with("NOPERM");
            return Ok(outcome.map_err(|words| {
                Error::new(if is_denied(&words) { Status::Denied } else { Status::Server }, words)
            }));
        }
    }
}
