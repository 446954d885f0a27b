//! The thread that runs the application's callbacks. A slow callback does not delay the checks of held locks.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, ThreadId};

use super::awaiting::Awaiting;
use super::late_threads::spawn_when_possible;
use crate::base::error::{Error, Result, Status};
use crate::base::fork::PerProcess;

type Job = Box<dyn FnOnce() + Send>;

static JOBS: PerProcess<Sender<Job>> = PerProcess::new();

/// The thread that runs the jobs.
static THREAD: PerProcess<ThreadId> = PerProcess::new();

/// Records that the calling thread waits for a running callback. Returns `None` if that would deadlock, because the callback
/// waits for the calling thread or runs on it.
pub(crate) fn await_dispatch() -> Option<Awaiting> {
    let none = || Err(Error::new(Status::Internal, "no callback has run"));
    Awaiting::begin(*THREAD.get_or_make(|_| true, none).ok()?.0)
}

/// Starts the dispatch thread ahead of its first job. By the time a lock is lost, the process may be unable to start threads.
pub(crate) fn prepare_dispatch() {
    let _ = jobs();
}

/// Runs a job on the dispatch thread. If that thread cannot start yet, the jobs wait for it in order.
pub(crate) fn dispatch(job: Job) {
    if !jobs().is_ok_and(|jobs| jobs.send(job).is_ok()) {
        log::error!("a callback is not called: its thread is gone");
    }
}

fn jobs() -> Result<&'static Sender<Job>> {
    let mut receiver = None;
    let make = || {
        let (sender, jobs) = channel();
        receiver = Some(jobs);
        Ok(sender)
    };
    let (sender, is_new) = JOBS.get_or_make(|_| true, make)?;
    if is_new && let Some(jobs) = receiver {
        spawn_when_possible("portalock-call", move || run(jobs));
    }
    Ok(sender)
}

fn run(jobs: Receiver<Job>) {
    let _ = THREAD.get_or_make(|_| true, || Ok(thread::current().id()));
    for job in jobs {
        if catch_unwind(AssertUnwindSafe(job)).is_err() {
            log::error!("a callback panicked");
        }
    }
}
