//! Which thread waits for the callback of which other one. Callbacks may call every function, so such waits can form a
//! circle.

use std::collections::HashMap;
use std::sync::Mutex;
use std::thread::{self, ThreadId};

use crate::base::fork::PerProcess;
use crate::base::mutex::lock;

type Waits = Mutex<HashMap<ThreadId, ThreadId>>;

static WAITS: PerProcess<Waits> = PerProcess::new();

/// The wait of this thread for another one, until it is dropped.
pub(crate) struct Awaiting(&'static Waits);

impl Awaiting {
    /// `None` if the wait would never end: `other` is this thread, or waits for it, directly or through others.
    pub(crate) fn begin(other: ThreadId) -> Option<Self> {
        let (waits, _) = WAITS.get_or_make(|_| true, || Ok(Waits::default())).ok()?;
        let (own, mut known) = (thread::current().id(), lock(waits));
        if std::iter::successors(Some(&other), |thread| known.get(thread)).any(|it| *it == own) {
            return None;
        }
        known.insert(own, other);
        Some(Self(waits))
    }
}

impl Drop for Awaiting {
    fn drop(&mut self) {
        lock(self.0).remove(&thread::current().id());
    }
}
