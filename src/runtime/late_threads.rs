//! Starts threads whose work must not be lost, where no caller could handle a failure to start
//! them. While the process is at its limit of threads, the keep-alive thread tries again and again.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::thread::{KeepAlive, Task, Timer, spawn};
use crate::base::error::Result;
use crate::base::mutex::lock;

/// The time between two tries.
const PAUSE: Duration = Duration::from_millis(50);

/// A thread that fails to start drops its closure. So the work stays here until a thread runs.
type Work = Arc<Mutex<Option<Box<dyn FnOnce() + Send>>>>;

/// Starts a thread now, or as soon as the system allows it.
pub(crate) fn spawn_when_possible(name: &'static str, work: impl FnOnce() + Send + 'static) {
    let work: Work = Arc::new(Mutex::new(Some(Box::new(work))));
    if let Err(error) = try_start(name, work.clone()) {
        match LateThread::schedule(name, work) {
            Ok(()) => log::warn!("the thread {name} cannot start yet, and its work waits: {error}"),
            Err(why) => log::error!("the thread {name} cannot start: {error}; {why}"),
        }
    }
}

fn try_start(name: &str, work: Work) -> std::io::Result<()> {
    spawn(name, move || {
        let Some(work) = lock(&work).take() else { return };
        work();
    })
}

struct LateThread {
    name: &'static str,
    work: Work,
    timer: Mutex<Timer>,
}

impl LateThread {
    fn schedule(name: &'static str, work: Work) -> Result<()> {
        // Do not start the keep-alive thread for this. If it does not run yet, no lock depends on
        // the work, and the first acquire starts it.
        let keep_alive = KeepAlive::get_unstarted()?;
        let key = keep_alive.new_key();
        let late = Arc::new(Self { name, work, timer: Mutex::new(Timer::new(&keep_alive, key)) });
        keep_alive.register(key, late.clone())?;
        lock(&late.timer).set(Some(Instant::now() + PAUSE));
        Ok(())
    }
}

impl Task for LateThread {
    fn poll(&self) {
        match try_start(self.name, self.work.clone()) {
            Ok(()) => lock(&self.timer).end(),
            Err(_) => lock(&self.timer).set(Some(Instant::now() + PAUSE)),
        }
    }

    fn abandon(&self, _why: &str) {
        self.poll();
    }
}
