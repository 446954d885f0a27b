//! The part of a held lock's state that says how far its holder is on the way back.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::base::loss::Loss;
use crate::protocol::HolderId;
use crate::transport::Address;

/// The time between two tries. The first one begins at once.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// The time in which a holder has no connection. Dropping it ends the return.
pub(super) struct Absence {
    pub(super) task: Arc<dyn Returner>,
    pub(super) since: Instant,
    pub(super) progress: Progress,
    /// Why the connection has ended, and why the latest try has failed.
    cause: Loss,
    failure: Option<String>,
}

/// Brings a holder back.
pub(super) trait Returner: Send + Sync {
    /// Schedules a look at the state on another thread. Called while the state is locked.
    fn wake(&self);
    /// Gives the lock back instead. The state must not be locked.
    fn release(&self);
}

pub(super) enum Progress {
    /// The next try begins at this time.
    Pause(Instant),
    /// A thread looks up the addresses, or a connection is being tried.
    Trying,
    Found(Vec<Address>),
    /// The server has confirmed the hold to the member with this id.
    Back(HolderId),
}

impl Absence {
    pub(super) fn new(task: Arc<dyn Returner>, cause: Loss) -> Self {
        task.wake();
        let now = Instant::now();
        Self { task, since: now, progress: Progress::Pause(now), cause, failure: None }
    }

    pub(super) fn goes_on(&mut self, progress: Progress) {
        self.progress = progress;
        self.task.wake();
    }

    /// Notes that the latest try has failed.
    pub(super) fn has_failed(&mut self, why: String) {
        self.failure = Some(why);
        self.goes_on(Progress::Pause(Instant::now() + PAUSE));
    }

    /// The loss if the holder does not get back in time.
    pub(super) fn loss(&self) -> Loss {
        let Loss { reason, message } = &self.cause;
        let failure = self.failure.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        let message = format!(
            "{message}; no master has confirmed the lock within the session timeout{failure}"
        );
        Loss { reason: *reason, message }
    }
}

impl Drop for Absence {
    fn drop(&mut self) {
        self.task.wake();
    }
}
