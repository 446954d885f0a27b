//! Semaphores and lock sets. Both are a `pl_lock`.

use std::ffi::c_char;

use super::boundary::{check_place, guard, put, text};
use super::client::pl_client;
use super::error::pl_error;
use super::handle::{get, with};
use super::lock::{handle_of, ours, pl_lock};
use super::options::{lock_options, mode_of, pl_lock_options};
use super::shield::{invalid, shield};
use super::status::{pl_mode, pl_status};
use crate::base::error::Result;
use crate::protocol::{MAX_NAME_BYTES, Mode};

/// Makes a lock object for one permit of a semaphore. Sends nothing to the server. At most `permits` objects with
/// this name hold at a time, and each has a slot of its own (`pl_lock_slot`). Waiters are served in order.
///
/// The object works with all functions for locks, but cannot be acquired in shared mode. Each slot has its own fencing
/// tokens. An acquire fails with `PL_INVALID` if holders have another number of permits, unless the option `resizable`
/// is set. docs/recipes.md has the details.
///
/// @param client   the client; may be freed before the lock
/// @param name     as in `pl_lock_new`, but short enough that the library can append `-permits-256`
/// @param permits  1 to 256
/// @param options  the settings, or `NULL` for the defaults; copied
/// @param lock     receives the object; free it with `pl_lock_free`
/// @param error    receives the error; may be `NULL`
/// @return as `pl_lock_new`
#[unsafe(no_mangle)]
pub extern "C" fn pl_semaphore_new(
    client: *const pl_client,
    name: *const c_char,
    permits: u32,
    options: *const pl_lock_options,
    lock: *mut *mut pl_lock,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("lock", lock)?;
        let made =
            get(client)?.semaphore(text("the name", name)?, permits, lock_options(options)?)?;
        put("lock", lock, handle_of(made))
    })
}

/// Returns the slot of a semaphore that is held: 0 to one less than its permits. No other holder has the same slot. -1
/// if no permit is held. If the object holds several permits, the result is the lowest slot. Does not block.
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_slot(lock: *const pl_lock) -> i32 {
    pl_lock_slot_at(lock, 0)
}

/// Returns one of the slots of a semaphore that takes several permits, in their order from `index` 0 on. -1 if `index`
/// is past the last one, or if no permit is held. Does not block.
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_slot_at(lock: *const pl_lock, index: usize) -> i32 {
    let slot = shield(None, || {
        with(lock, |handle| handle.lock.slots().get(index).copied()).ok().flatten()
    });
    slot.map_or(-1, u32::cast_signed)
}

/// Makes a lock object for a concurrency limit, which lets at most `places` copies of a job run at once. The object is
/// a resizable semaphore with `places` permits, and each running copy holds one of them. Its slot 0 is also the
/// ordinary lock with this name. If `places` is 1, the fencing token is that of the ordinary lock, and there is no
/// slot. Each waiter costs the server as much as `places` waiters for an ordinary lock, so keep the number of waiters
/// low.
///
/// @param client   the client; may be freed before the lock
/// @param name     as in `pl_semaphore_new`
/// @param places   1 to 256
/// @param options  the settings, or `NULL` for the defaults; copied
/// @param lock     receives the object; free it with `pl_lock_free`
/// @param error    receives the error; may be `NULL`
/// @return as `pl_lock_new`
#[unsafe(no_mangle)]
pub extern "C" fn pl_places_new(
    client: *const pl_client,
    name: *const c_char,
    places: u32,
    options: *const pl_lock_options,
    lock: *mut *mut pl_lock,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("lock", lock)?;
        let made = get(client)?.places(text("the name", name)?, places, lock_options(options)?)?;
        put("lock", lock, handle_of(made))
    })
}

/// Makes a lock object for a lock set, which acquires either all of its locks or none, under one timeout. Sends nothing
/// to the server. Lock sets never deadlock with each other, and do not starve. If one of the locks is lost, the whole
/// set is lost.
///
/// The object works with all functions for locks, but cannot be acquired in shared mode, because `modes` sets the mode
/// of each lock. `pl_lock_name` returns the name that comes first when the names are sorted by their bytes.
///
/// @param client   the client; may be freed before the lock
/// @param names    `count` names as in `pl_lock_new`: 1 to 256 different ones. A repeated name counts once, and is
///                 exclusive if any of its modes is
/// @param modes    `count` modes, `PL_MODE_SHARED` or `PL_MODE_EXCLUSIVE`; `NULL` if all are exclusive
/// @param count    the length of the arrays
/// @param options  the settings of each lock, or `NULL` for the defaults; copied
/// @param lock     receives the object; free it with `pl_lock_free`
/// @param error    receives the error; may be `NULL`
/// @return as `pl_lock_new`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lockset_new(
    client: *const pl_client,
    names: *const *const c_char,
    modes: *const pl_mode,
    count: usize,
    options: *const pl_lock_options,
    lock: *mut *mut pl_lock,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("lock", lock)?;
        let locks = entries(names, modes, count)?;
        put("lock", lock, handle_of(get(client)?.lock_set(locks, lock_options(options)?)?))
    })
}

/// Reads the arrays of a lock set.
fn entries<'a>(
    names: *const *const c_char,
    modes: *const pl_mode,
    count: usize,
) -> Result<Vec<(&'a str, Mode)>> {
    if names.is_null() && count > 0 {
        return Err(invalid("the names are NULL"));
    }
    let entry = |at| -> Result<(&'a str, Mode)> {
        // SAFETY: the caller promises `count` entries in each array that is not NULL.
        let (name, mode) = unsafe { (*names.add(at), (!modes.is_null()).then(|| *modes.add(at))) };
        Ok((text("a name", name)?, mode.map_or(Ok(Mode::Exclusive), mode_of)?))
    };
    let mut all = Vec::new();
    for at in 0..count {
        let (name, mode) = entry(at)?;
        all.push((name, mode));
        // `lock_set` will refuse this name as too long. Stop here, because the remaining names may
        // be huge too, and take long to read.
        if name.len() > MAX_NAME_BYTES {
            break;
        }
    }
    Ok(all)
}

/// Like `pl_lock_fencing_token`, for one name of a lock set. A set has no token as a whole.
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_fencing_token_of(
    lock: *const pl_lock,
    name: *const c_char,
    token: *mut u64,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("token", token)?;
        let handle = ours(lock)?;
        let found = handle.lock.fencing_token_of(text("the name", name)?);
        let none = || handle.lock.no_token_error("the lock has no fencing token for this name");
        put("token", token, found.ok_or_else(none)?)
    })
}
