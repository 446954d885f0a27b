//! Records which thread waits for a callback on which other thread. Callbacks may call every
//! function of the library, so such waits could form a circle and deadlock.

use std::collections::HashMap;
use std::sync::Mutex;

use crate::base::fork::PerProcess;
use crate::base::mutex::lock;
use crate::base::threads::ThreadId;

type Waits = Mutex<HashMap<ThreadId, ThreadId>>;

static WAITS: PerProcess<Waits> = PerProcess::new();

/// Records that this thread waits for another one, until the value is dropped.
pub(crate) struct Awaiting(&'static Waits);

impl Awaiting {
    /// Records a wait for `other`. Returns `None` if the wait would deadlock: `other` is this
    /// thread, or waits for it, directly or through others.
    pub(crate) fn begin(other: ThreadId) -> Option<Self> {
        let (waits, _) = WAITS.get_or_make(|| Ok(Waits::default())).ok()?;
        let (own, mut known) = (ThreadId::current(), lock(waits));
        if std::iter::successors(Some(&other), |thread| known.get(thread)).any(|it| *it == own) {
            return None;
        }
        known.insert(own, other);
        Some(Self(waits))
    }
}

impl Drop for Awaiting {
    fn drop(&mut self) {
        lock(self.0).remove(&ThreadId::current());
    }
}
