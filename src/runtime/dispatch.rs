//! The thread that runs the application's callbacks. A slow callback does not delay the checks of
//! held locks.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use super::awaiting::Awaiting;
use super::retries::spawn_when_possible;
use crate::base::error::{Error, Result, Status};
use crate::base::fork::PerProcess;
use crate::base::mutex::lock;
use crate::base::oneshot::{self, Oneshot};
use crate::base::threads::ThreadId;

/// The limit of [`Dispatched::await_briefly`]. The header states this number.
const CALLBACK_WAIT: Duration = Duration::from_millis(100);

struct Job {
    work: Box<dyn FnOnce() + Send>,
    end: oneshot::Sender<()>,
}

/// The jobs that wait for the thread. A channel would register a thread-local destructor, which
/// waits for the dynamic loader's lock.
#[derive(Default)]
struct Jobs {
    queue: Mutex<Vec<Job>>,
    added: Condvar,
}

impl Jobs {
    fn add(&self, job: Job) {
        lock(&self.queue).push(job);
        self.added.notify_one();
    }

    /// Waits until there is a job, and takes all that there are.
    fn take_all(&self) -> Vec<Job> {
        let mut queue = lock(&self.queue).wait_while(&self.added, None, |queue| queue.is_empty());
        std::mem::take(&mut queue)
    }
}

static JOBS: PerProcess<Jobs> = PerProcess::new();

/// The thread that runs the jobs.
static THREAD: PerProcess<ThreadId> = PerProcess::new();

/// Records that the calling thread waits for a running callback. Returns `None` if that would
/// deadlock, because the callback waits for the calling thread or runs on it.
pub(crate) fn await_dispatch() -> Option<Awaiting> {
    Awaiting::begin(dispatch_thread()?)
}

fn dispatch_thread() -> Option<ThreadId> {
    let none = || Err(Error::new(Status::Internal, "no callback has run"));
    Some(*THREAD.get_or_make(none).ok()?.0)
}

/// Tells when a job and all jobs before it have ended, and have dropped what they own.
pub(crate) struct Dispatched(Arc<Oneshot<()>>);

impl Dispatched {
    /// Waits for the job, but only for `CALLBACK_WAIT`: a callback may need a mutex that the caller
    /// holds. After a timeout nobody waits until that job has ended, or else a stuck callback
    /// would cost this time again for each lock.
    pub(crate) fn await_briefly(self) {
        static OVERDUE: PerProcess<Mutex<Option<Dispatched>>> = PerProcess::new();

        let Ok((overdue, _)) = OVERDUE.get_or_make(|| Ok(Mutex::default())) else {
            return;
        };
        let is_behind = lock(overdue).as_ref().is_some_and(|job| job.0.has_sender());
        if is_behind || dispatch_thread() == Some(ThreadId::current()) {
            return;
        }
        if self.0.wait_for(CALLBACK_WAIT).is_none() {
            *lock(overdue) = Some(self);
        }
    }
}

/// Starts the dispatch thread ahead of its first job. By the time a lock is lost, the process may
/// be unable to start threads.
pub(crate) fn prepare_dispatch() {
    let _ = jobs();
}

/// Runs a job on the dispatch thread. If that thread cannot start yet, the jobs wait for it in
/// order.
pub(crate) fn dispatch(work: Box<dyn FnOnce() + Send>) -> Dispatched {
    let (end, ended) = Oneshot::with_sender();
    match jobs() {
        Ok(jobs) => jobs.add(Job { work, end }),
        Err(error) => log::error!("a callback is not called: {error}"),
    }
    Dispatched(ended)
}

fn jobs() -> Result<&'static Jobs> {
    let (jobs, is_new) = JOBS.get_or_make(|| Ok(Jobs::default()))?;
    if is_new {
        spawn_when_possible("portalock-call", move || run(jobs));
    }
    Ok(jobs)
}

fn run(jobs: &Jobs) {
    let _ = THREAD.get_or_make(|| Ok(ThreadId::current()));
    for job in std::iter::repeat_with(|| jobs.take_all()).flatten() {
        if catch_unwind(AssertUnwindSafe(job.work)).is_err() {
            log::error!("a callback panicked");
        }
        job.end.send(());
    }
}
