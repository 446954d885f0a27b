//! Verifications and releases for event loops.

use std::time::Instant;

use super::boundary::{guard, put, span};
use super::error::pl_error;
use super::hold::pl_hold;
use super::lock::{ours, pl_lock};
use super::sanitizer;
use super::status::pl_status;
use crate::api::{EventKind, Hold};
use crate::base::error::Result;
use crate::lock::driver::Operation;
use crate::lock::state::Release;

/// Like `pl_hold_release`, but never waits for the server. Usually the result is known at once. Otherwise a
/// `PL_EVENT_RELEASED` brings it, and until then an acquire of this object can fail with `PL_ACTIVE`.
/// `pl_lock_free` drops the event, and the release goes on.
///
/// @param lock     the lock
/// @param hold     the hold
/// @param pending  receives `true` if the event follows, and `false` if this call returns the result
/// @param error    receives the error; may be `NULL`
/// @retval PL_OK       the lock is released, or the result is pending
/// @retval PL_INVALID  an argument is not valid, or there is no event queue (`pl_client_event_fd`). The hold stays
/// @return any other status is as in `pl_hold_release`
#[unsafe(no_mangle)]
pub extern "C" fn pl_hold_release_begin(
    lock: *mut pl_lock,
    hold: pl_hold,
    pending: *mut bool,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || begin_release(lock, hold, pending, |hold| hold.begin_release(Release::Plain)))
}

/// Like `pl_hold_release_wait`, but never waits for the server. The result is returned, or follows as an event, as with
/// `pl_hold_release_begin`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_hold_release_wait_begin(
    lock: *mut pl_lock,
    hold: pl_hold,
    timeout_ms: i64,
    pending: *mut bool,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        put("pending", pending, false)?;
        let how = Release::Confirmed(Instant::now() + span("the timeout", timeout_ms)?);
        begin_release(lock, hold, pending, |hold| hold.begin_release(how))
    })
}

/// Like `pl_hold_release_unused`, but never waits for the server. The result is returned, or follows as an event, as
/// with `pl_hold_release_begin`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_hold_release_unused_begin(
    lock: *mut pl_lock,
    hold: pl_hold,
    pending: *mut bool,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || begin_release(lock, hold, pending, |hold| hold.begin_release_unused()))
}

/// Like `pl_hold_verify`, but never waits for the server. The result is returned, or follows as an event, as with
/// `pl_hold_release_begin`. The event is a `PL_EVENT_VERIFIED`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_hold_verify_begin(
    lock: *mut pl_lock,
    hold: pl_hold,
    timeout_ms: i64,
    pending: *mut bool,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        put("pending", pending, false)?;
        let (handle, timeout) = (ours(lock)?, span("the timeout", timeout_ms)?);
        let hold = Hold::from_raw(&handle.lock, hold);
        put(
            "pending",
            pending,
            hold.start(|hold| hold.begin_check(Some(timeout)), EventKind::Verified)?,
        )
    })
}

fn begin_release(
    lock: *mut pl_lock,
    hold: pl_hold,
    pending: *mut bool,
    begin: impl FnOnce(&Hold) -> Operation,
) -> Result<()> {
    sanitizer::publish();
    put("pending", pending, false)?;
    put(
        "pending",
        pending,
        Hold::from_raw(&ours(lock)?.lock, hold).start(begin, EventKind::Released)?,
    )
}
