//! The operations that a single lock and a [`Composite`](super::Composite) each implement in their
//! own way.

use std::sync::Arc;
use std::time::Instant;

use super::callbacks::{AcquiredCallback, Retired};
use super::handle::Handle;
use super::lingering::LingeringLocks;
use super::lock_core::{LockCore, now};
use super::operation::{Awaited, Operation};
use crate::base::error::Result;
use crate::base::options::Wait;
use crate::lock::state::{HoldId, Machine, Release};
use crate::protocol::Mode;
use crate::protocol::hold::Certainty;

/// The work behind [`Lock`](crate::Lock), which documents it. The argument `only` limits a function
/// to one hold.
pub(crate) trait Lockable: Send + Sync + 'static {
    fn handle(&self) -> &Handle;

    fn acquire(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<HoldId>;
    fn start(
        self: Arc<Self>,
        mode: Mode,
        wait: Wait,
        done: Option<AcquiredCallback>,
    ) -> Result<HoldId>;
    /// Like `start`, but a single lock first tries on the calling thread. Returns `true` if the
    /// lock is held already. Otherwise the event queue gets the result.
    fn start_here(self: Arc<Self>, mode: Mode, wait: Wait) -> Result<bool> {
        self.start(mode, wait, None).map(|_| false)
    }
    /// Cancels the acquire. If `only` names an acquire that `start` has begun, that acquire is over
    /// when this call returns. It may have got the lock before the cancel.
    fn cancel(&self, only: Option<HoldId>);
    /// Whether this acquire is running, and its result goes to a thread that waits for it.
    fn blocks_a_thread(&self, hold: HoldId) -> bool;

    /// Notes the program's promise to release this hold even if it is lost.
    fn cover(&self, hold: HoldId);

    /// How long ago the server last confirmed the hold, and for how much longer the program can
    /// rely on it. `None` if the lock is not held. Does not wait.
    fn certainty(&self) -> Option<Certainty>;
    /// Asks the server whether the lock is held, and waits until this time. Without a time, asks
    /// only if the hold is in doubt.
    fn check(self: Arc<Self>, until: Option<Instant>) -> Operation;
    /// The single locks of the hold. Without a hold, all single locks that the object has built.
    fn parts(&self) -> Vec<Arc<LockCore>>;
    /// Registers the object's single locks, including those that are built later, in the client's
    /// list of locks that may stay on their lock channels for a period after their release.
    fn report_parts_to(&self, lingering: &Arc<LingeringLocks>) {
        for part in &self.parts() {
            lingering.add(part);
        }
    }
    fn fencing_token(&self) -> Option<u64>;
    fn slots(&self) -> Vec<u32> {
        Vec::new()
    }

    /// Removes the periods of a grant whose job has not started, and returns whether it had any.
    /// Without `only`, the lock has to be held or lost. A reader's period stays, because other
    /// readers may rely on the same period.
    fn give_period_back(&self, only: Option<HoldId>) -> bool;
    fn release(self: Arc<Self>, only: Option<HoldId>, how: Release) -> Operation {
        let is_other = only.is_some_and(|hold| hold != self.handle().latest_hold());
        if how == Release::Abandon || is_other || self.handle().options.hold_at_least.is_zero() {
            return self.end_hold(only, how);
        }
        // The reply to leaving the lock channel normally proves that the lock was held until the
        // release. A lock with a period stays on the channel and gets no such reply, so check first
        // that it is still held.
        let parts = self.parts();
        for core in &parts {
            core.change(&mut core.inner(), Machine::end_work);
        }
        let lingering =
            parts.iter().filter(|core| core.inner().machine.lingers_until(now()).is_some());
        // A confirmed release always asks the server whether the lock is still held. Other releases
        // ask only if the server's latest confirmation is too old to prove that.
        let checks = match how {
            Release::Confirmed(until) => Operation::checks(lingering, Some(until)),
            Release::Unconfirmed => {
                Operation::on_all(lingering, |core| core.begin_check(None).map(|_| None))
            }
            _ => Operation::on_all(lingering, |core| {
                Ok(Some(Awaited::Check(core.begin_check_of_release()?)))
            }),
        };
        checks.then(move |was_held| self.end_hold(only, how).map(|outcome| outcome.and(was_held)))
    }
    /// Releases the single locks of the hold.
    fn end_hold(self: Arc<Self>, only: Option<HoldId>, how: Release) -> Operation;
    /// Calls `Handle::begin_close`, and cancels the acquire in the same step: no grant follows.
    fn begin_close(&self) -> Retired<Result<()>>;
}
