//! An election: the leader is the holder of a lock, and the other candidates wait for it.

use std::sync::Arc;
use std::time::Duration;

use crate::api::{Client, EventKind, Lock};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::Loss;
use crate::base::oneshot::Oneshot;
use crate::base::options::{LockOptions, Wait};
use crate::base::threads::ThreadId;
use crate::protocol::Mode;
use crate::runtime::{Awaiting, KeepAlive, spawn};

/// How long the server has to confirm a resignation.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// A notification that a campaign sends to its callback. A *term* is one process's uninterrupted
/// time as the leader.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Term {
    /// A term has begun: this process is now the leader.
    Began {
        /// The fencing token, with the option `fencing`.
        token: Option<u64>,
    },
    /// The leader has lost the lock, and has its grace period to stop. It campaigns again when the
    /// callback has returned.
    Lost(Loss),
    /// The term is ending because the leader resigns. It remains the leader until the callback has
    /// returned.
    Resigned,
    /// The campaign has ended with this error, for example a timeout or a refused login.
    Failed(Error),
}

/// This process's campaign in a leader election, during which it is either the leader or a standby.
/// It is thread-safe, and dropping it resigns.
#[derive(Debug)]
pub struct Election {
    lock: Arc<Lock>,
    /// A clone of the client with an event queue of its own, which only the election's thread
    /// reads.
    client: Client,
    thread: ThreadId,
    /// Becomes ready when the election's thread ends.
    ended: Arc<Oneshot<()>>,
}

impl Client {
    /// Starts a campaign to become the leader, which is the holder of the lock with this name, and
    /// returns at once. After each loss, the campaign waits for the lock again. `wait` limits each
    /// of these waits, and is usually [`Wait::Forever`]. A [leader watch](Self::watch_leader) sees
    /// the label that is set in the options.
    ///
    /// The callback `tell` runs on the election's own thread. It should return quickly, because it
    /// cannot be notified of the end of a term until its previous call has returned.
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
        // Use a separate event queue. A callback would have to wait for the callbacks of all other
        // locks, and the program's own queue must not get events of a lock that the program does
        // not know.
        let client = self.without_events();
        let lock = Arc::new(client.lock(name, options)?);
        client.event_descriptor()?;
        // Start the keep-alive thread now, so that a lack of threads fails this call and not the
        // campaign later.
        KeepAlive::get()?;
        let ((end, ended), (start, started)) = (Oneshot::with_sender(), Oneshot::with_sender());
        let candidate = Candidate { lock: lock.clone(), client: client.clone(), wait };
        let work = move || {
            start.send(ThreadId::current());
            candidate.run(tell);
            drop(end);
        };
        let no_thread = |why: &dyn std::fmt::Display| {
            Error::new(Status::Internal, format!("cannot start a thread for the election: {why}"))
        };
        spawn("portalock-elect", work).map_err(|error| no_thread(&error))?;
        let thread = started.wait().ok_or_else(|| no_thread(&"it has ended"))?;
        Ok(Election { lock, client, thread, ended })
    }
}

impl Election {
    /// Returns whether this process is the leader, like [`Lock::is_held`].
    pub fn is_leader(&self) -> bool {
        self.lock.is_held()
    }

    /// Ends the campaign, and releases the lock if this process is the leader. The call waits until
    /// the election's callback has been notified and the lock is released. To avoid a deadlock, it
    /// does not wait if it is called from that callback, or from another callback that the
    /// election's callback is waiting for.
    pub fn resign(&self) {
        if self.lock.check_process().is_err() {
            return;
        }
        if let Some(events) = self.client.events.get() {
            let kind = EventKind::Acquired(Err(Error::new(Status::Cancelled, "it resigns")));
            events.push_without_lock(kind);
        }
        if let Some(_awaiting) = Awaiting::begin(self.thread) {
            self.ended.wait();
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
    client: Client,
    wait: Wait,
}

impl Candidate {
    fn run(self, mut tell: impl FnMut(&Term)) {
        let mut leads = false;
        let mut news = self.campaign();
        loop {
            news = match news {
                Ok(EventKind::Acquired(Ok(()))) => {
                    let token = self.lock.fencing_token();
                    // The lock may have been lost again since the grant. Then the program is not
                    // told that it leads, and the period of `hold_at_least` is removed, because no
                    // work was done under the lock.
                    if self.lock.holder_id().is_some() {
                        leads = true;
                        tell(&Term::Began { token });
                    } else {
                        self.lock.remove_periods();
                    }
                    self.next()
                }
                Ok(EventKind::Lost(loss)) => {
                    if std::mem::take(&mut leads) {
                        tell(&Term::Lost(loss));
                    }
                    self.lock.note_lost_term();
                    self.campaign()
                }
                Ok(EventKind::Acquired(Err(error))) | Err(error) => {
                    if error.status() == Status::Cancelled {
                        break;
                    }
                    return tell(&Term::Failed(error));
                }
                Ok(_) => self.next(),
            };
        }
        if leads {
            tell(&Term::Resigned);
            let _ = self.lock.release_wait(RESIGN_TIMEOUT);
        } else {
            // The lock may have been granted just as the candidate resigned. Then end the period
            // that began with the grant, or it would keep other candidates out although this one
            // has never led.
            self.lock.close_unused();
        }
    }

    /// Begins a campaign, and waits for the next event.
    fn campaign(&self) -> Result<EventKind> {
        self.lock.start_acquire(None, self.wait, None)?;
        self.next()
    }

    /// Waits for the next event. A resignation comes as a cancelled acquire.
    fn next(&self) -> Result<EventKind> {
        loop {
            if let Some(event) = self.client.next_event(None)? {
                return Ok(event.kind);
            }
        }
    }
}

impl Drop for Candidate {
    /// Closes the lock when the thread ends, even if the callback has panicked.
    fn drop(&mut self) {
        self.lock.close();
    }
}
