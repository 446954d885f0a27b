//! The thread that runs the application's callbacks. A slow callback does not delay the checks of held locks.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, ThreadId};

use super::awaiting::Awaiting;
use super::thread::spawn;
use crate::base::error::{Error, Result, Status};
use crate::base::fork::PerProcess;

type Job = Box<dyn FnOnce() + Send>;

static JOBS: PerProcess<Sender<Job>> = PerProcess::new();

/// The thread that runs the jobs.
static THREAD: PerProcess<ThreadId> = PerProcess::new();

/// Begins to wait for a callback that is running. `None` if that callback waits for the calling thread, or runs on it.
pub(crate) fn await_dispatch() -> Option<Awaiting> {
    let none = || Err(Error::new(Status::Internal, "no callback has run"));
    Awaiting::begin(*THREAD.get_or_make(|_| true, none).ok()?.0)
}

/// Runs a job on the dispatch thread. The first job starts the thread.
pub(crate) fn dispatch(job: Job) {
    let unsent = match JOBS.get_or_make(|_| true, start) {
        Ok((jobs, _)) => jobs.send(job).err().map(|_| "the thread is gone".to_owned()),
        Err(error) => Some(error.to_string()),
    };
    if let Some(why) = unsent {
        log::error!("a callback is not called: {why}");
    }
}

fn start() -> Result<Sender<Job>> {
    let (sender, receiver) = channel::<Job>();
    let work = move || {
        // Ends when the sender is dropped. That happens at once if two threads have started one at the same time.
        for job in receiver {
            let _ = THREAD.get_or_make(|_| true, || Ok(thread::current().id()));
            if catch_unwind(AssertUnwindSafe(job)).is_err() {
                log::error!("a callback panicked");
            }
        }
    };
    spawn("portalock-call", work).map_err(|error| {
        Error::new(Status::Internal, format!("no thread for callbacks: {error}"))
    })?;
    Ok(sender)
}
