//! A timer of the keep-alive thread that any thread can bring forward, also after its end.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use crate::base::error::Result;
use crate::base::mutex::lock;
use crate::connection::SUSPENDED_AFTER;
use crate::runtime::{KeepAlive, Task, Timer};

/// Makes the keep-alive thread poll a task, between [`start`](Self::start) and [`end`](Self::end).
#[derive(Default)]
pub(super) struct Alarm(Mutex<Option<Timer>>);

impl Alarm {
    /// Does nothing if it runs already.
    pub(super) fn start(&self, task: Arc<dyn Task>) -> Result<()> {
        if lock(&self.0).is_some() {
            return Ok(());
        }
        let keep_alive = KeepAlive::get()?;
        let key = keep_alive.new_key();
        keep_alive.register(key, task)?;
        *lock(&self.0) = Some(Timer::new(&keep_alive, key));
        Ok(())
    }

    /// Lets the timer fire by this time.
    pub(super) fn by(&self, time: Option<Instant>) {
        lock(&self.0).iter_mut().for_each(|timer| timer.bring_forward(time));
    }

    /// Sets the timer, also to a later time. `None` unsets it.
    pub(super) fn set(&self, time: Option<Instant>) {
        lock(&self.0).iter_mut().for_each(|timer| timer.set(time));
    }

    /// Tries again later, because the task would have to wait for a suspended caller.
    pub(super) fn put_off(&self) {
        self.set(Some(Instant::now() + SUSPENDED_AFTER));
    }

    pub(super) fn end(&self) {
        let timer = lock(&self.0).take();
        timer.into_iter().for_each(|mut timer| timer.end());
    }
}

impl std::task::Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.by(Some(Instant::now()));
    }
}
