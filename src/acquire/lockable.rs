//! What a lock object has to do, whether it is one lock or a [`Composite`](super::Composite) of several.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::acquire::Acquire;
use super::callbacks::{AcquiredCallback, CallbackSlot};
use super::events::EventQueue;
use super::hold_id::HoldId;
use super::lock_core::LockCore;
use super::lock_state::{lost_error, not_held_error};
use super::started::{start, start_here};
use crate::base::error::Result;
use crate::base::fork::Generation;
use crate::base::loss::Loss;
use crate::base::options::{LockOptions, Wait};
use crate::protocol::{HolderId, Mode};

/// Cancels a started acquire, and ends it on the calling thread. It may have got the lock first.
pub(crate) type CancelNow = Box<dyn Fn() + Send + Sync>;

/// The work behind [`Lock`](crate::Lock), which documents it. The argument `only` limits a function to one hold.
pub(crate) trait Lockable: Send + Sync {
    fn name(&self) -> &str;
    fn options(&self) -> &LockOptions;
    fn generation(&self) -> Generation;
    fn events(&self) -> &EventQueue;
    fn lost(&self) -> &CallbackSlot<Loss>;
    fn set_tag(&self, tag: usize);

    fn acquire(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<HoldId>;
    fn start(
        self: Arc<Self>,
        mode: Mode,
        wait: Wait,
        done: Option<AcquiredCallback>,
    ) -> Result<(HoldId, CancelNow)>;
    /// Returns `true` if the lock is held. Otherwise the event queue gets the result.
    fn start_here(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<bool>;
    fn cancel(&self, only: Option<HoldId>);

    fn latest_hold(&self) -> HoldId;
    fn is_held(&self) -> bool;
    fn verified_age(&self) -> Option<Duration>;
    fn check(&self) -> Result<()>;
    fn verify(&self, until: Instant) -> Result<()>;
    /// The loss of this hold, until its release.
    fn loss_of(&self, hold: HoldId) -> Option<Loss>;
    fn id(&self) -> Option<HolderId>;
    fn client_name(&self) -> Option<String>;
    /// The token of the lock with this name. Without a name, that of the whole object.
    fn fencing_token(&self, name: Option<&str>) -> Option<u64>;
    fn slot(&self) -> Option<u32>;

    fn release(&self, only: Option<HoldId>) -> Result<()>;
    fn release_wait(&self, only: Option<HoldId>, until: Instant) -> Result<()>;
    fn abandon(&self, only: Option<HoldId>);
    fn close(&self);
    fn is_closed(&self) -> bool;

    /// Runs a check of the lock object, and returns the result for one hold.
    fn check_hold(&self, hold: HoldId, check: &dyn Fn() -> Result<()>) -> Result<()> {
        let outcome = (self.latest_hold() == hold).then(check);
        if let Some(loss) = self.loss_of(hold) {
            return Err(lost_error(&loss));
        }
        outcome.filter(|_| self.latest_hold() == hold).unwrap_or_else(|| Err(not_held_error()))
    }
}

impl Lockable for LockCore {
    fn name(&self) -> &str {
        self.name()
    }

    fn options(&self) -> &LockOptions {
        &self.options
    }

    fn generation(&self) -> Generation {
        self.generation()
    }

    fn events(&self) -> &EventQueue {
        &self.events
    }

    fn lost(&self) -> &CallbackSlot<Loss> {
        &self.lost
    }

    fn set_tag(&self, tag: usize) {
        self.set_tag(tag);
    }

    fn acquire(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<HoldId> {
        let acquire = Acquire::begin(&self, mode, wait)?;
        let hold = acquire.hold;
        acquire.run().map(|()| hold)
    }

    fn start(
        self: Arc<Self>,
        mode: Mode,
        wait: Wait,
        done: Option<AcquiredCallback>,
    ) -> Result<(HoldId, CancelNow)> {
        let acquire = Acquire::begin(&self, mode, wait)?;
        let hold = acquire.hold;
        let started = start(acquire, done)?;
        Ok((hold, Box::new(move || started.cancel_now())))
    }

    fn start_here(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<bool> {
        start_here(Acquire::begin(&self, mode, wait)?)
    }

    fn cancel(&self, only: Option<HoldId>) {
        self.cancel(only);
    }

    fn latest_hold(&self) -> HoldId {
        self.latest_hold()
    }

    // A grant can cross the close. It is given back at once, and the program must not see it.
    fn is_held(&self) -> bool {
        self.is_held() && !self.is_closed()
    }

    fn verified_age(&self) -> Option<Duration> {
        self.verified_age().filter(|_| !self.is_closed())
    }

    fn check(&self) -> Result<()> {
        self.check()
    }

    fn verify(&self, until: Instant) -> Result<()> {
        self.verify(until)
    }

    fn loss_of(&self, hold: HoldId) -> Option<Loss> {
        self.inner().lost_holds.get(hold).cloned()
    }

    fn id(&self) -> Option<HolderId> {
        self.id()
    }

    fn client_name(&self) -> Option<String> {
        self.client_name()
    }

    fn fencing_token(&self, name: Option<&str>) -> Option<u64> {
        self.fencing_token().filter(|_| name.is_none_or(|name| name == self.name()))
    }

    fn slot(&self) -> Option<u32> {
        None
    }

    fn release(&self, only: Option<HoldId>) -> Result<()> {
        self.release(only)
    }

    fn release_wait(&self, only: Option<HoldId>, until: Instant) -> Result<()> {
        self.release_wait(only, until)
    }

    fn abandon(&self, only: Option<HoldId>) {
        self.abandon(only);
    }

    fn close(&self) {
        self.close();
    }

    fn is_closed(&self) -> bool {
        self.is_closed()
    }
}
