//! Work that must not be lost, where no caller could handle its failure: the start of a thread, or
//! a wake-up. While the system lacks the threads or the memory for it, the keep-alive thread tries
//! again and again.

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
        match retry_later(move || try_start(name, work.clone()).is_ok()) {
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

/// Lets the keep-alive thread call `attempt` until it returns `true`. It must not block.
pub(crate) fn retry_later(attempt: impl Fn() -> bool + Send + Sync + 'static) -> Result<()> {
    // Do not start the keep-alive thread for this. If it does not run yet, no lock depends on the
    // work, and the first acquire starts it.
    let keep_alive = KeepAlive::get_unstarted()?;
    let key = keep_alive.new_key();
    let timer = Mutex::new(Timer::new(&keep_alive, key));
    let retry = Arc::new(Retry { attempt: Box::new(attempt), timer });
    keep_alive.register(key, retry.clone())?;
    lock(&retry.timer).set(Some(Instant::now() + PAUSE));
    Ok(())
}

struct Retry {
    attempt: Box<dyn Fn() -> bool + Send + Sync>,
    timer: Mutex<Timer>,
}

impl Task for Retry {
    fn poll(&self) {
        if (self.attempt)() {
            lock(&self.timer).end();
        } else {
            lock(&self.timer).set(Some(Instant::now() + PAUSE));
        }
    }

    fn abandon(&self, _why: &str) {
        self.poll();
    }
}
