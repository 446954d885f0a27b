//! One of the ordinary locks from which a composite is made.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::acquire::alarm::Alarm;
use crate::acquire::driver::{Caller, Progress, drive};
use crate::acquire::lock_core::{LockCore, Watcher};
use crate::acquire::lockable::Lockable;
use crate::base::error::{Error, Result};
use crate::base::loss::Loss;
use crate::base::mutex::lock;
use crate::base::options::Wait;
use crate::keepalive::Connection;
use crate::machine::{Job, Release, pause_error};
use crate::protocol::Names;

/// A question on the connection of a part.
#[derive(Default)]
pub(crate) struct Question<T> {
    answer: Arc<Mutex<Option<T>>>,
    connection: Option<Arc<Connection>>,
}

/// A question of [`Part::count`].
pub(crate) type Count = Question<Vec<bool>>;

impl<T> Question<T> {
    /// Returns the answer once, as soon as it is there.
    pub(crate) fn take(&self) -> Option<T> {
        lock(&self.answer).take()
    }
}

/// A lock that only its composite uses. No function blocks. Each change makes the composite ask its recipe again.
pub(crate) struct Part {
    pub(super) core: Arc<LockCore>,
    alarm: Arc<Alarm>,
    acquire: Option<Job>,
}

impl Part {
    pub(super) fn new(core: Arc<LockCore>, alarm: &Arc<Alarm>) -> Self {
        core.inner().watcher = Some(Arc::<Alarm>::downgrade(alarm));
        Self { core, alarm: alarm.clone(), acquire: None }
    }

    /// Begins or continues to acquire the lock, in the mode of its options. Returns whether it is held.
    pub(crate) fn acquire(&mut self, wait: Wait) -> Result<bool> {
        let acquire = match self.acquire.take() {
            Some(acquire) => acquire,
            None if self.is_granted() => return Ok(true),
            // The composite learns of the loss next.
            None if self.loss().is_some() => return Ok(false),
            None => Job::Acquire(self.core.begin(self.core.handle.options.mode, wait)?),
        };
        match drive(&self.core, acquire, Caller::Polling) {
            Progress::Ended(outcome) => outcome.map(|()| true),
            Progress::Pending(until) => {
                self.alarm.by(until);
                self.acquire = Some(acquire);
                Ok(false)
            }
        }
    }

    /// Ends its acquire or its hold, and forgets a loss.
    pub(crate) fn give_up(&mut self) {
        if let Some(acquire) = self.acquire.take() {
            self.core.cancel(None);
            // A cancelled acquire does not wait for anything.
            drive(&self.core, acquire, Caller::Polling);
        }
        let _ = self.core.release(None, Release::Abandon);
    }

    /// Asks, on the connection of this lock, which of these channels have subscribers. In a cluster they have to
    /// be in its slot. No answer comes if the connection ends.
    pub(crate) fn count(&self, channels: &[String]) -> Count {
        self.ask(|connection, then| connection.count_channels(&self.core.names, channels, then))
    }

    /// Reads the reservations of its semaphore's holders, so that the client knows their times. The answer has their number, and
    /// the time for which the semaphore still pauses at a new master. No answer comes if the connection ends.
    pub(crate) fn meet_holders(&self, slots: &[Names]) -> Question<(usize, Duration)> {
        let (names, own) = (self.core.names.clone(), self.core.id());
        let times = self.core.pool.target().reservation_times.clone();
        self.ask(|connection, then: Box<dyn FnOnce((usize, Duration)) + Send>| {
            connection.ask_holders(
                &self.core.names,
                slots,
                Box::new(move |holders| {
                    if let Some((own, time)) = own.zip(holders.longest) {
                        times.meet(&names, own, time);
                    }
                    then((holders.held, holders.pause));
                }),
            );
        })
    }

    fn ask<T: Default + Send + 'static>(
        &self,
        send: impl FnOnce(&Connection, Box<dyn FnOnce(T) + Send>),
    ) -> Question<T> {
        let question = Question { connection: self.core.connection(), ..Question::default() };
        let (answer, alarm) = (question.answer.clone(), self.alarm.clone());
        if let Some(connection) = &question.connection {
            let then = move |said| {
                *lock(&answer) = Some(said);
                alarm.wake();
            };
            send(connection, Box::new(then));
        }
        question
    }

    /// Logs that its semaphore pauses until this time, and returns the error for an acquire that ends before.
    pub(crate) fn report_pause(&self, until: Instant) -> Error {
        self.core.report_pause(until);
        let left = until.saturating_duration_since(Instant::now());
        pause_error(left, self.core.pool.target().may_be_fixed())
    }

    /// Whether it has another connection by now than the one on which this count was asked, if any.
    pub(crate) fn could_repeat(&self, count: &Count) -> bool {
        let is_same = |now: &Arc<Connection>| {
            count.connection.as_ref().is_some_and(|then| Arc::ptr_eq(now, then))
        };
        self.core.connection().is_some_and(|now| !is_same(&now))
    }

    /// Whether this time has come. Otherwise the composite asks its recipe again then.
    pub(crate) fn is_due(&self, time: Instant) -> bool {
        let is_due = time <= Instant::now();
        self.alarm.by((!is_due).then_some(time));
        is_due
    }

    /// Whether it holds, or has a connection on which it tries to.
    pub(crate) fn is_connected(&self) -> bool {
        self.core.connection().is_some()
    }

    /// Whether another member, or a reservation, is known to come first.
    pub(crate) fn is_queued(&self) -> bool {
        self.core.inner().machine.is_queued()
    }

    /// Whether another acquire has met this one since the last call, and so may have been refused.
    pub(crate) fn take_met(&self) -> bool {
        self.core.was_met.swap(false, Ordering::AcqRel)
    }

    /// How many waiters come first, as far as it knows.
    pub(crate) fn ahead(&self) -> usize {
        self.core.inner().machine.ahead().unwrap_or(0)
    }

    /// Whether it waits for the end of a new master's pause.
    pub(crate) fn is_deferred(&self) -> bool {
        self.core.inner().machine.is_deferred(Instant::now())
    }

    /// Whether it cannot use its server, and goes on trying.
    pub(crate) fn is_stalled(&self) -> bool {
        self.core.inner().machine.is_stalled()
    }

    pub(super) fn is_granted(&self) -> bool {
        self.core.inner().machine.is_held()
    }

    pub(super) fn loss(&self) -> Option<Loss> {
        self.core.inner().machine.loss().map(|loss| loss_of_whole(&self.core, loss))
    }
}

/// The loss of a part as that of the whole. Its message names the part.
pub(super) fn loss_of_whole(part: &LockCore, loss: &Loss) -> Loss {
    Loss { reason: loss.reason, message: format!("{} (lock {:?})", loss.message, part.handle.name) }
}
