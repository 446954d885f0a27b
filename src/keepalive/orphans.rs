//! Removes reservations whose connection has ended before it could do that, and periods whose job has not started. Otherwise
//! the next holder would have to wait until they expire.

use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::late_threads::spawn_when_possible;
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::protocol::Names;
use crate::resp::{Answer, Commands, Frame};
use crate::routing::Target;
use crate::server::Dialogue;
use crate::session::Orphan;

/// The time between two tries.
const PAUSE: Duration = Duration::from_millis(50);

/// How long the server has for a try. The time doubles up to the second value, for servers that are far away.
const PATIENCE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));

/// How many entries one connection removes.
const AT_ONCE: usize = 256;

/// For how long the thread tries to remove a period.
const PERIOD_PATIENCE: Duration = Duration::from_secs(60);

/// The entries that a client has to remove. A thread does that as long as there are any.
pub(crate) struct Orphans {
    target: Arc<Target>,
    /// `None` while no thread runs or is about to start.
    waiting: Mutex<Option<Vec<Removal>>>,
}

struct Removal {
    names: Arc<Names>,
    entry: Orphan,
    /// When it gives up.
    expires: Instant,
    done: Done,
}

type Done = Box<dyn FnOnce(&Orphan, Result<()>) + Send>;

impl Orphans {
    pub(super) fn new(target: &Arc<Target>) -> Arc<Self> {
        Arc::new(Self { target: target.clone(), waiting: Mutex::default() })
    }

    /// Removes an entry as soon as the server can be reached. Calls `done` when it is removed, or with the reason to give up.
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
        let mut waiting = lock(&self.waiting);
        if waiting.is_none() {
            let own = self.clone();
            spawn_when_possible("portalock-free", move || own.run());
        }
        waiting.get_or_insert_default().push(removal);
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.waiting).is_none()
    }

    fn run(&self) {
        let mut patience = PATIENCE.0;
        while let Some(batch) = self.next_batch() {
            let outcomes = self.target.access().try_in(|| self.remove(&batch, patience));
            let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); batch.len()]);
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
                self.target.cluster().into_iter().for_each(|cluster| cluster.distrust());
                patience = (patience * 2).min(PATIENCE.1);
                lock(&self.waiting).get_or_insert_default().extend(later);
                std::thread::sleep(PAUSE);
            }
        }
    }

    /// Takes the first entry, and others that are at the same server.
    fn next_batch(&self) -> Option<Vec<Removal>> {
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
    fn remove(&self, batch: &[Removal], patience: Duration) -> Result<Vec<Result<()>>> {
        let Some(Removal { names, .. }) = batch.first() else { return Ok(Vec::new()) };
        let mut addresses = self.target.addresses(names.slot())?;
        self.target.sort(&mut addresses);
        let address = addresses.first().ok_or_else(|| self.target.not_found_in_time())?;
        let server = self.target.at(address);
        let talk = || {
            let mut dialogue = Dialogue::open(&server, address, Instant::now() + patience)?;
            dialogue.observe(names);
            let mut commands = Commands::of(names);
            for Removal { names, entry, .. } in batch {
                match entry {
                    Orphan::Reservation(entry) => commands.unreserve_orphan(names, entry),
                    Orphan::Period { sender, .. } => commands.remove_period(names, *sender),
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

impl Removal {
    fn stays(&self, why: &dyn Display) {
        let what = match self.entry {
            Orphan::Reservation(_) => "a reservation",
            Orphan::Period { .. } => "the period of a job that has not started",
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
