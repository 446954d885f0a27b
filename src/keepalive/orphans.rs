//! Removes reservations whose connection has ended before it could do that. Otherwise the next holder would have to wait
//! until they expire.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::thread::spawn;
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::protocol::{Entry, Names};
use crate::resp::{Answer, Commands, Dialogue, Frame};
use crate::topology::Target;

/// The time between two tries.
const PAUSE: Duration = Duration::from_millis(50);

/// How long the server has for a try. The time doubles up to the second value, for servers that are far away.
const PATIENCE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));

/// How many entries one connection removes.
const AT_ONCE: usize = 256;

/// The reservations that a client has to remove. A thread does that as long as there are any.
pub(crate) struct Orphans {
    target: Arc<Target>,
    /// `None` while there is no thread.
    waiting: Mutex<Option<Vec<Orphan>>>,
}

struct Orphan {
    names: Arc<Names>,
    entry: Entry,
    expires: Instant,
    done: Box<dyn FnOnce() + Send>,
}

impl Orphans {
    pub(super) fn new(target: &Arc<Target>) -> Arc<Self> {
        Arc::new(Self { target: target.clone(), waiting: Mutex::default() })
    }

    /// Removes an entry as soon as the server can be reached. Calls `done` when it is removed or has expired.
    pub(crate) fn add(
        self: &Arc<Self>,
        names: Arc<Names>,
        entry: Entry,
        done: impl FnOnce() + Send + 'static,
    ) {
        let mut waiting = lock(&self.waiting);
        if waiting.is_none() {
            let own = self.clone();
            if let Err(error) = spawn("portalock-free", move || own.run()) {
                return log::warn!(
                    "a reservation has to expire, because there is no thread: {error}"
                );
            }
        }
        let expires = Instant::now() + entry.life;
        waiting.get_or_insert_default().push(Orphan {
            names,
            entry,
            expires,
            done: Box::new(done),
        });
    }

    fn run(&self) {
        let mut patience = PATIENCE.0;
        while let Some(mut batch) = self.next_batch() {
            match self.target.access().try_in(|| self.remove(&batch, patience)) {
                Ok(()) => {}
                Err(error) if error.is_retryable() => {
                    self.target.cluster().into_iter().for_each(|cluster| cluster.distrust());
                    patience = (patience * 2).min(PATIENCE.1);
                    let later: Vec<_> =
                        batch.extract_if(.., |one| Instant::now() < one.expires).collect();
                    lock(&self.waiting).get_or_insert_default().extend(later);
                    std::thread::sleep(PAUSE);
                }
                Err(error) => {
                    log::warn!("a reservation cannot be removed, and has to expire: {error}")
                }
            }
            batch.into_iter().for_each(|orphan| (orphan.done)());
        }
    }

    /// Takes the first entry, and others that are at the same server.
    fn next_batch(&self) -> Option<Vec<Orphan>> {
        let mut waiting = lock(&self.waiting);
        let mut all = waiting.take()?;
        let slot = all.first()?.names.slot();
        let batch = all.extract_if(.., |one| one.names.slot() == slot).take(AT_ONCE).collect();
        *waiting = Some(all);
        Some(batch)
    }

    fn remove(&self, batch: &[Orphan], patience: Duration) -> Result<()> {
        let Some(Orphan { names, .. }) = batch.first() else { return Ok(()) };
        let mut addresses = self.target.addresses(names.slot())?;
        self.target.sort(&mut addresses);
        let Some(address) = addresses.first() else { return Ok(()) };
        let server = self.target.at(address);
        let talk = || {
            let mut dialogue = Dialogue::open(&server, address, Instant::now() + patience)?;
            dialogue.observe(names);
            let mut commands = Commands::of(names);
            batch.iter().for_each(|orphan| commands.unreserve_orphan(&orphan.names, &orphan.entry));
            dialogue.send(commands);
            batch.iter().try_for_each(|_| await_removal(&mut dialogue))
        };
        talk().inspect_err(|_| self.target.missed(address))
    }
}

fn await_removal(dialogue: &mut Dialogue) -> Result<()> {
    loop {
        if let Frame::Answer(Answer::Unreserved(_, outcome)) =
            dialogue.next()?.ok_or_else(|| dialogue.silence())?
        {
            let is_denied = |words: &str| words.starts_with("NOPERM");
            return outcome.map_err(|words| {
                Error::new(if is_denied(&words) { Status::Denied } else { Status::Server }, words)
            });
        }
    }
}
