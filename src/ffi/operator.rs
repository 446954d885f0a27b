//! The list of all locks, and evictions.

use std::ffi::{CString, c_char};
use std::ptr;

use super::boundary::{check_place, guard, put, put_optional, span, text};
use super::client::pl_client;
use super::error::{c_string, pl_error};
use super::handle::{get, make, opaque, take, with};
use super::holders::{HolderList, pl_holder};
use super::shield::{complete, shield};
use super::status::pl_status;
use crate::observe::LockInUse;

/// The locks in use at one moment, in the order of their names. A list does not change, so several threads may read
/// one at the same time.
pub struct pl_locks {
    _private: (),
}

/// A lock or a semaphore that has a holder or a waiter. The library makes these records. Do not make or copy one: later
/// versions may add fields at the end. All pointers live until the list is freed.
#[repr(C)]
pub struct pl_lock_in_use {
    /// Its name, without the prefix of the client.
    pub name: *const c_char,
    /// The holder that has held it longest, or `NULL` if no holder has answered.
    pub holder: *const pl_holder,
    /// How many clients hold it.
    pub holders: u64,
    /// How many clients wait for it.
    pub waiters: u64,
    /// How many of its clients are unresponsive. Any of them may be holding the lock.
    pub silent: u64,
    /// How many permits it has, if it is a semaphore; else 0. Each holder then has one of them.
    pub permits: u32,
    /// If this lock is one of the inner locks that a semaphore is built from, the name of that semaphore. Otherwise
    /// `NULL`.
    pub part_of: *const c_char,
}

/// The entries of a list of locks, each with the data that its pointers lead to.
pub struct LockList {
    entries: Vec<(pl_lock_in_use, Targets)>,
    is_truncated: bool,
}

/// Owns what the pointers of an entry lead to: the lock's name, the name of its semaphore, and its
/// first holder.
type Targets = (CString, Option<CString>, HolderList);

// SAFETY: the pointers lead to the list's own allocations, which never change.
unsafe impl Send for LockList {}
// SAFETY: as above.
unsafe impl Sync for LockList {}

opaque!(pl_locks, LockList, 11);

fn entry(lock: LockInUse) -> (pl_lock_in_use, Targets) {
    let LockInUse { waiters, silent, .. } = lock;
    let holders = lock.holders.len() as u64;
    let (name, first) = (c_string(&lock.name), HolderList::of_one(lock.members().next()));
    let holder = first.entries.first().map_or(ptr::null(), ptr::from_ref);
    let (permits, whole) = (lock.permits.unwrap_or(0), lock.part_of.as_deref().map(c_string));
    let part_of = whole.as_ref().map_or(ptr::null(), |whole| whole.as_ptr());
    let entry =
        pl_lock_in_use { name: name.as_ptr(), holder, holders, waiters, silent, permits, part_of };
    (entry, (name, whole, first))
}

/// Lists the locks in use, which in a cluster includes those on all masters. Locks are left out if they are outside the
/// client's prefix, or outside the channels that the Redis user may access. A semaphore is listed under its own name,
/// in addition to the inner locks that it is built from. The call pings only channels that it recognises as belonging
/// to a lock, and changes nothing. Blocks.
///
/// @param client      the client
/// @param pattern     a pattern of Redis for the names, with `*`, `?`, `[a-z]` and `\`; `NULL` for all
/// @param timeout_ms  the limit for each wait for a server, in milliseconds: 0 to 31622400000 (a year)
/// @param locks       receives the list; free it with `pl_locks_free`
/// @param error       receives the error; may be `NULL`
/// @retval PL_OK       there is a list; `pl_locks_truncated` says whether it was cut short
/// @retval PL_DENIED   the user has no permission to list channels
/// @retval PL_INVALID  an argument is not valid
/// @retval PL_FORKED   a parent of this process made the client
/// @return any other status says why a server cannot be used
#[unsafe(no_mangle)]
pub extern "C" fn pl_list_locks(
    client: *const pl_client,
    pattern: *const c_char,
    timeout_ms: i64,
    locks: *mut *mut pl_locks,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("locks", locks)?;
        let pattern = if pattern.is_null() { "*" } else { text("the pattern", pattern)? };
        let found = get(client)?.listing(pattern, span("the timeout", timeout_ms)?)?;
        let entries = found.locks.into_iter().map(entry).collect();
        put("locks", locks, make(LockList { entries, is_truncated: found.is_truncated }))
    })
}

/// Returns the length of a list; 0 for `NULL`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_locks_count(locks: *const pl_locks) -> usize {
    shield(0, || with(locks, |list| list.entries.len()).unwrap_or(0))
}

/// Returns whether a list is incomplete because a database has too many keys to search, which means more than about
/// 100,000. The list can then miss locks that only a hold period or a reservation keeps taken. A pattern without
/// wildcards needs no search. Returns `false` for `NULL`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_locks_truncated(locks: *const pl_locks) -> bool {
    shield(false, || with(locks, |list| list.is_truncated).unwrap_or(false))
}

/// Returns an entry of a list; `NULL` if `index` is not less than the length. The entry lives until the list is
/// freed.
#[unsafe(no_mangle)]
pub extern "C" fn pl_locks_at(locks: *const pl_locks, index: usize) -> *const pl_lock_in_use {
    let found = || with(locks, |list| list.entries.get(index).map(|entry| &raw const entry.0));
    shield(None, || found().ok().flatten()).unwrap_or(ptr::null())
}

/// Frees a list. Ignores `NULL` and a list that was freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_locks_free(locks: *mut pl_locks) {
    complete(|| drop(take(locks)));
}

/// Evicts the holders of a lock, which takes the lock away from them. Each holder is notified of a loss with
/// `PL_LOSS_EVICTED`, and has its grace period to stop before another client gets the lock. The holder keeps its other
/// locks. Blocks.
///
/// The call takes longer than the timeout in two cases. Unresponsive holders and waiters are reaped as by
/// `pl_reap_silent`. A holder that can no longer log in is disconnected, and the call keeps other clients out while
/// that holder stops its work. docs/recipes.md lists the cases in which the eviction fails instead.
///
/// @param client      the client
/// @param name        the name of the lock
/// @param timeout_ms  the limit for the call, in milliseconds: 0 to 31622400000 (a year)
/// @param evicted     receives how many holders were told or reaped, 0 if nobody held the lock; may be `NULL`
/// @param error       receives the error; may be `NULL`
/// @retval PL_OK           no hold from before the call is left
/// @retval PL_DENIED       the user has no permission to list or to end connections
/// @retval PL_UNSUPPORTED  a holder is Python's portalocker, which cannot be notified
/// @retval PL_UNCLEAR      a holder has not confirmed its eviction in time, or unresponsive clients remain
/// @retval PL_INVALID      an argument is not valid, or the name belongs to a semaphore; the message names its slots
/// @retval PL_FORKED       a parent of this process made the client
/// @return any other status says why the server cannot be used
#[unsafe(no_mangle)]
pub extern "C" fn pl_evict(
    client: *const pl_client,
    name: *const c_char,
    timeout_ms: i64,
    evicted: *mut u32,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        let done = get(client)?.evict(text("the name", name)?, span("the timeout", timeout_ms)?)?;
        put_optional(evicted, u32::try_from(done.holders.len() + done.reaped).unwrap_or(u32::MAX));
        Ok(())
    })
}
