//! The errors that say that a lock object is in the wrong state.

use crate::base::error::{Error, Status};
use crate::base::loss::Loss;

pub(crate) fn closed_error() -> Error {
    Error::new(Status::Invalid, "the lock is already closed")
}

pub(crate) fn in_use_error() -> Error {
    Error::new(Status::Active, "this lock object is already in use; locks are not reentrant")
}

pub(crate) fn cancelled_error() -> Error {
    Error::new(Status::Cancelled, "the acquire was cancelled")
}

pub(crate) fn not_held_error() -> Error {
    Error::new(Status::NotHeld, "the lock is not held")
}

pub(crate) fn lost_error(loss: &Loss) -> Error {
    Error::new(Status::Lost, format!("the lock was lost: {}", loss.message))
}
