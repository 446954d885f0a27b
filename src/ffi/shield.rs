//! Protects the program from panics, bad arguments and cancelled threads.

use std::ffi::c_int;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::base::error::{Error, Status};
use crate::base::fork::SuspendedFork;

/// Runs the body of an exported function, and returns `otherwise` if it panics. `pthread_cancel`
/// does not end the thread meanwhile.
pub(super) fn shield<T>(otherwise: T, body: impl FnOnce() -> T) -> T {
    let _uncancelled = Uncancelled::begin();
    let _suspended_fork = SuspendedFork::begin();
    catch_unwind(AssertUnwindSafe(body)).unwrap_or(otherwise)
}

/// Runs the body of a function that returns nothing.
pub(super) fn complete(body: impl FnOnce()) {
    shield((), body);
}

/// While this value lives, `pthread_cancel` does not end the thread. A cancellation would unwind
/// the stack through Rust functions, which aborts the process.
struct Uncancelled {
    before: c_int,
}

#[cfg(not(target_os = "android"))]
impl Uncancelled {
    /// `PTHREAD_CANCEL_DISABLE`.
    const DISABLE: c_int = if cfg!(target_vendor = "apple") { 0 } else { 1 };

    fn begin() -> Self {
        Self { before: Self::set(Self::DISABLE) }
    }

    /// Sets whether this thread can be cancelled, and returns the previous setting.
    fn set(state: c_int) -> c_int {
        unsafe extern "C" {
            fn pthread_setcancelstate(state: c_int, before: *mut c_int) -> c_int;
        }
        let mut before = state;
        // SAFETY: the state is valid, and `before` is a valid place.
        unsafe { pthread_setcancelstate(state, &raw mut before) };
        before
    }
}

/// Android cannot cancel threads.
#[cfg(target_os = "android")]
impl Uncancelled {
    fn begin() -> Self {
        Self { before: 0 }
    }

    fn set(_state: c_int) {}
}

impl Drop for Uncancelled {
    fn drop(&mut self) {
        Self::set(self.before);
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(Status::Invalid, message)
}
