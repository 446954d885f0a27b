//! Functions for bindings. C++, Go and Ruby let threads take turns at one lock object, so the
//! library does not see those threads wait. With these functions a binding adds them to the
//! statistics, and finds out which error to give a thread whose turn never came.

use std::time::{Duration, Instant};

use super::boundary::guard;
use super::error::pl_error;
use super::handle::get;
use super::lock::{ours, pl_lock};
use super::shield::{complete, shield};
use super::status::{PL_CANCELLED, PL_LOCKED, PL_OK, PL_TIMEOUT, pl_status};
use crate::api::Lock;
use crate::base::error::Status;
use crate::base::options::MAX_SPAN;

/// Calls `count` with the lock behind a handle. Does nothing if the lock was freed, or if a parent
/// of this process made it.
fn with_own(lock: *mut pl_lock, count: impl FnOnce(&Lock)) {
    complete(|| {
        if let Ok(handle) = get(lock.cast_const())
            && handle.lock.check_process().is_ok()
        {
            count(&handle.lock);
        }
    });
}

fn wait_of(us: i64) -> Option<Duration> {
    u64::try_from(us).ok().filter(|us| *us > 0).map(|us| Duration::from_micros(us).min(MAX_SPAN))
}

/// Counts a thread that waits inside a binding as `PL_STAT_WAITING`. This is for bindings that let threads take turns
/// at one lock object, so that the statistics have one outcome for each call. `pl_lock_count_turn` or
/// `pl_lock_count_outcome` has to follow. `pl_lock_free` counts the callers that are left as cancelled.
///
/// This function, `pl_lock_count_turn` and `pl_lock_count_outcome` only change the statistics. They do not block, and
/// ignore `NULL` and a lock that was freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_count_caller(lock: *mut pl_lock) {
    with_own(lock, |lock| lock.tally().caller_comes());
}

/// Says that a thread that `pl_lock_count_caller` has counted has its turn, and makes the next acquire. The outcome of
/// that acquire counts as the outcome of the thread's call.
///
/// @param lock       the lock
/// @param waited_us  how long it has waited, in microseconds; 0 or less if it has not
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_count_turn(lock: *mut pl_lock, waited_us: i64) {
    with_own(lock, |lock| lock.tally().caller_has_turn(wait_of(waited_us)));
}

/// Counts the outcome for a thread that `pl_lock_count_caller` has counted, and that returns without making an acquire.
///
/// @param lock       the lock
/// @param status     its outcome; `PL_OK` if it shares the hold of another thread
/// @param waited_us  how long it has waited, in microseconds; 0 or less if it has not
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_count_outcome(lock: *mut pl_lock, status: pl_status, waited_us: i64) {
    let status = match status {
        PL_OK => Status::Ok,
        PL_LOCKED => Status::Locked,
        PL_TIMEOUT => Status::Timeout,
        PL_CANCELLED => Status::Cancelled,
        _ => Status::Internal,
    };
    with_own(lock, |lock| lock.tally().caller_ends(status, wait_of(waited_us)));
}

/// Says that the program has a deadline of its own for the next acquire. If that acquire fails after the deadline with an
/// error that a retry can help, it counts as `PL_STAT_TIMEOUTS`. This only changes the statistics, and does not limit the wait.
///
/// @param lock     the lock
/// @param left_us  the time until the deadline, in microseconds; 0 or less if it has passed
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_count_deadline(lock: *mut pl_lock, left_us: i64) {
    let deadline = Instant::now() + wait_of(left_us).unwrap_or_default();
    with_own(lock, |lock| lock.tally().note_deadline(deadline));
}

/// Like `pl_lock_cancel`, for a program whose own deadline has passed. The acquire returns `PL_CANCELLED`, but counts
/// as `PL_STAT_TIMEOUTS`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_cancel_overdue(lock: *mut pl_lock) {
    with_own(lock, |lock| {
        lock.tally().note_overdue();
        lock.cancel();
    });
}

/// Returns why the acquires of this lock object cannot use the server at present. A binding reports this error to a
/// thread that has waited in vain for its turn at the object, because the lock itself may well be free. Sends nothing,
/// and does not block.
///
/// @param lock   the lock
/// @param error  receives the error; may be `NULL`
/// @retval PL_OK            no outage is known
/// @retval PL_UNRESPONSIVE  the server has not answered these acquires for half a second
/// @return any other status is as in `pl_lock_acquire`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_outage(lock: *const pl_lock, error: *mut *mut pl_error) -> pl_status {
    guard(error, || ours(lock)?.lock.tally().outage().map_or(Ok(()), |(cause, _)| Err(cause)))
}

/// Returns whether a writer waits for this lock, which is held in shared mode. A binding asks this before it lets a
/// further thread share the hold, because readers that overlap could otherwise keep the writer out for ever.
///
/// The function sends nothing until a writer has arrived. From then on each call asks the server, until an answer shows
/// that no writer is waiting. A writer that makes a single attempt, or that uses `fail_when_locked`, does not count as
/// waiting.
///
/// A writer that has given up still counts until the server has seen it leave. An unresponsive writer counts until its
/// session timeout and grace period have passed. If it is queued behind four other writers, it can count for twice
/// `unavailable_timeout` plus 4.5 s. An attempt by Python's portalocker does not state its mode, so it counts as a
/// waiting writer for twice `unavailable_timeout`.
///
/// @param lock        the lock
/// @param timeout_ms  how long to wait for the server, at most a year; a negative time counts as 0
/// @return `true` also if the server does not answer in time; `false` if the lock is not held, and for `NULL`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_writer_waits(lock: *const pl_lock, timeout_ms: i64) -> bool {
    let timeout = Duration::from_millis(timeout_ms.try_into().unwrap_or(0)).min(MAX_SPAN);
    shield(false, || ours(lock).is_ok_and(|handle| handle.lock.has_waiting_writer(timeout)))
}

/// Tells the library that the next acquire is a former leader's attempt to win back the lock that it has lost. This is
/// for programs that run their own leader election on this lock. If the server refuses the login, that acquire waits
/// for up to `connect_timeout` for new credentials, as a waiter does.
///
/// Does not block, and ignores `NULL` and a lock that was freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_note_lost_term(lock: *mut pl_lock) {
    with_own(lock, Lock::note_lost_term);
}
