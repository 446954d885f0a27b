//! An election: the leader is the holder of a lock, and the other candidates wait for it.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::{self, ThreadId};
use std::time::Duration;

use crate::api::{Client, Lock};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::Loss;
use crate::base::mutex::lock;
use crate::base::options::{LockOptions, Wait};
use crate::keepalive::spawn;
use crate::protocol::Mode;

/// How long the server has to confirm a resignation.
const RELEASE: Duration = Duration::from_secs(2);

/// What a candidate is told.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Term {
    /// It is the leader now.
    Began {
        /// The fencing token, with the option `fencing`.
        token: Option<u64>,
    },
    /// It has lost the lead, and has its grace to stop. It campaigns again when the callback has returned.
    Lost(Loss),
    /// Its term ends because it resigns. It still leads until the callback has returned.
    Resigned,
    /// The campaign has ended with this error, for example a timeout or a refused login.
    Failed(Error),
}

/// A candidate in an election. Dropping it resigns. All threads can use it.
#[derive(Debug)]
pub struct Election {
    lock: Arc<Lock>,
    inbox: Sender<Message>,
    thread: Arc<OnceLock<ThreadId>>,
    /// Its sender is dropped at the end of the thread.
    ended: Mutex<Receiver<()>>,
}

enum Message {
    Acquired(Result<()>),
    Lost(Loss),
    Resign,
}

impl Client {
    /// Campaigns for the lead, which is the lock with this name, and returns at once. After each loss it campaigns
    /// again. `wait` limits each campaign; usually it is [`Wait::Forever`]. The label of the options is what
    /// [watchers](Self::watch_leader) see.
    ///
    /// `tell` runs on a thread of the election. It should return soon: the end of a term is told only after that.
    ///
    /// # Errors
    /// * `Invalid`: the mode of the options is shared.
    /// * As [`lock`](Self::lock).
    pub fn campaign(
        &self,
        name: &str,
        options: LockOptions,
        wait: Wait,
        tell: impl FnMut(&Term) + Send + 'static,
    ) -> Result<Election> {
        if options.mode == Mode::Shared {
            return Err(Error::new(Status::Invalid, "an election has no shared mode"));
        }
        // The program has no handle of this lock, so its events stay out of the queue.
        let lock = Arc::new(self.without_events().lock(name, options)?);
        let ((inbox, messages), (end, ended)) = (channel(), channel());
        let losses = inbox.clone();
        lock.on_lost(Some(Box::new(move |loss| drop(losses.send(Message::Lost(loss.clone()))))));
        let thread = Arc::new(OnceLock::new());
        let (candidate, own) =
            (Candidate { lock: lock.clone(), inbox: inbox.clone(), wait }, thread.clone());
        let work = move || {
            let _ = own.set(thread::current().id());
            candidate.run(&messages, tell);
            drop::<Sender<()>>(end);
        };
        spawn("portalock-elect", work).map_err(|error| {
            Error::new(Status::Internal, format!("no thread for the election: {error}"))
        })?;
        Ok(Election { lock, inbox, thread, ended: Mutex::new(ended) })
    }
}

impl Election {
    /// Returns whether it leads, like [`Lock::is_held`].
    pub fn is_leader(&self) -> bool {
        self.lock.is_held()
    }

    /// Ends the campaign, and the term if there is one. Waits until the callback has been told and the lock is
    /// released, unless the call comes from that callback.
    pub fn resign(&self) {
        if self.lock.check_process().is_err() {
            return;
        }
        let _ = self.inbox.send(Message::Resign);
        if self.thread.get() != Some(&thread::current().id()) {
            let _ = lock(&self.ended).recv();
        }
    }
}

impl Drop for Election {
    fn drop(&mut self) {
        self.resign();
    }
}

struct Candidate {
    lock: Arc<Lock>,
    inbox: Sender<Message>,
    wait: Wait,
}

impl Candidate {
    fn run(self, messages: &Receiver<Message>, mut tell: impl FnMut(&Term)) {
        let mut leads = false;
        self.campaign();
        while let Ok(message) = messages.recv() {
            match message {
                Message::Acquired(Ok(())) => {
                    leads = true;
                    tell(&Term::Began { token: self.lock.fencing_token() });
                }
                Message::Acquired(Err(error)) => return tell(&Term::Failed(error)),
                Message::Lost(loss) => {
                    leads = false;
                    tell(&Term::Lost(loss));
                    self.campaign();
                }
                Message::Resign => break,
            }
        }
        if leads {
            tell(&Term::Resigned);
            let _ = self.lock.release_wait(RELEASE);
        }
    }

    fn campaign(&self) {
        let inbox = self.inbox.clone();
        let done = move |outcome: &Result<()>| drop(inbox.send(Message::Acquired(outcome.clone())));
        if let Err(error) = self.lock.start_acquire(None, self.wait, Some(Box::new(done))) {
            let _ = self.inbox.send(Message::Acquired(Err(error)));
        }
    }
}

impl Drop for Candidate {
    /// Also after a panic of the callback.
    fn drop(&mut self) {
        self.lock.close();
    }
}
