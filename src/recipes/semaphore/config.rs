//! The settings of a semaphore, and the numbers, names and options of the locks that it consists
//! of.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::base::error::{Error, Result, Status};
use crate::base::options::{LockOptions, check_permits};
use crate::lock::driver::{Limit, Refusals, Refused};
use crate::protocol::shape::{Role, Shape};
use crate::protocol::{Mode, Names};

/// The indexes of a semaphore's parts. `PLAIN` is the gate: the lock with the semaphore's own name.
/// `BUSY_GATE` is the same lock without `fail_when_locked`. A try uses that one to queue at the
/// gate, because a permit may be free although other clients are at the gate.
pub(super) const PLAIN: usize = 0;
pub(super) const BUSY_GATE: usize = 1;
/// The lobby is a lock that all clients can hold at once, as readers. It only gives them a
/// connection on which to count the slots.
pub(super) const LOBBY: usize = 2;
pub(super) const SIZE: usize = 3;
pub(super) const SLOTS: usize = 4;

/// The settings of a semaphore, or of a job's places.
pub(super) struct SemaphoreConfig {
    pub(super) name: Arc<str>,
    pub(super) shape: Shape,
    pub(super) plain: Arc<Names>,
    pub(super) options: LockOptions,
    pub(super) refusals: Arc<Refusals>,
}

impl SemaphoreConfig {
    pub(super) fn new(
        name: &str,
        shape: Shape,
        mut plain: Names,
        mut options: LockOptions,
        refusals: Arc<Refusals>,
    ) -> Result<Arc<Self>> {
        let permits = shape.slots();
        check_permits(permits)?;
        if options.mode == Mode::Shared {
            return Err(Error::invalid("a semaphore has no shared mode"));
        }
        if options.take > permits {
            return Err(Error::invalid(format!(
                "an acquire cannot take {} of {permits} permits",
                options.take
            )));
        }
        // Check the two longest names now. The parts are built later, and a name that is too long
        // would only fail an acquire.
        let size =
            shape.size().map(|size| size.under(&plain)).transpose().map_err(Error::invalid)?;
        Role::Slot(permits - 1).under(&plain).map_err(Error::invalid)?;
        if let Some(size) = size
            && options.reconnect
        {
            plain = plain.with_size(&Arc::new(size));
        }
        options.semaphore = shape.size().map(|_| name.into());
        Ok(Arc::new(Self { name: name.into(), shape, plain: Arc::new(plain), options, refusals }))
    }

    pub(super) fn permits(&self) -> usize {
        self.shape.slots() as usize
    }

    pub(super) fn take(&self) -> usize {
        self.options.take as usize
    }

    /// How long the server has for a count, and the members of a slot for their answers.
    pub(super) fn patience(&self) -> Duration {
        self.options.unavailable_timeout
    }

    /// Whether an acquire with this limit does not wait for a permit.
    pub(super) fn is_try(&self, limit: Limit) -> bool {
        self.options.fail_when_locked || limit == Limit::Once
    }

    /// The part whose fencing token is that of a hold with this slot.
    pub(super) fn main_part(&self, slot: usize) -> usize {
        if self.shape.size().is_some() { SLOTS + slot } else { PLAIN }
    }

    /// The names and the options of a part.
    pub(super) fn part(&self, part: usize) -> Result<(Names, LockOptions)> {
        let (slot, mut options) = (part.saturating_sub(SLOTS), self.options.clone());
        if part != self.main_part(slot) {
            options.fencing(false).fencing_clock(false);
        }
        if matches!(self.shape, Shape::Semaphore(_)) && part < SIZE {
            // This part is a gate. It gets no reservation, because the slots alone limit the number
            // of holders. If a waiter crashed while it held the gate, its reservation would block
            // all waiters behind it.
            options.reconnect(false).is_gate = true;
        }
        options.fail_when_locked &= part != BUSY_GATE;
        let (role, mode) = match part {
            PLAIN | BUSY_GATE => (Role::Plain, Mode::Exclusive),
            LOBBY => (Role::Lobby, Mode::Shared),
            SIZE => (Role::Size(self.shape), Mode::Shared),
            _ => (Role::Slot(slot as u32), Mode::Exclusive),
        };
        options.mode(mode);
        let names = role.under(&self.plain).map_err(Error::invalid)?;
        Ok((names.with_size_of(&self.plain), options))
    }

    /// Whether an acquire that does not wait may fail after merely counting the slots, because this
    /// client was just refused a permit. Otherwise it joins all slots. That takes ten commands for
    /// each, but is the only way to find silent holders and pauses.
    pub(super) fn repeats_refusal(&self, limit: Limit, now: Instant) -> bool {
        self.is_try(limit) && self.refusals.has(&self.refusal(), now)
    }

    fn refusal(&self) -> Refused {
        Refused::Permit(self.name.clone(), self.shape.slots())
    }

    /// Rewords a part's error so that it speaks of permits and not of one lock. Also notes a
    /// refusal, for `repeats_refusal`.
    pub(super) fn fail(&self, error: Error, now: Instant) -> Error {
        let (name, take) = (&self.name, self.take());
        let text = match (error.status(), take) {
            _ if self.shape.size().is_none() => return error,
            (Status::Locked, 1) => format!("no permit of {name:?} is free"),
            (Status::Timeout, 1) => format!("no permit of {name:?} was free in time"),
            (Status::Locked, _) => format!("fewer than {take} permits of {name:?} are free"),
            (Status::Timeout, _) => {
                format!("fewer than {take} permits of {name:?} were free in time")
            }
            _ => return error,
        };
        if error.status() == Status::Locked {
            self.refusals.note(self.refusal(), now, now + self.patience());
        }
        Error::new(error.status(), format!("{text}: {error}"))
    }
}

/// Whether an acquire has ended because of other members.
pub(super) fn is_taken(error: &Error) -> bool {
    matches!(error.status(), Status::Locked | Status::Timeout)
}
