//! The members of a lock, and how to reap silent ones.

use std::ffi::{CString, c_char};

use super::boundary::{check_place, guard, put, put_optional, span, text};
use super::client::pl_client;
use super::error::{c_string, pl_error};
use super::handle::{get, make, opaque, take, with};
use super::shield::{complete, invalid, shield};
use super::status::*;
use crate::observe::Member;
use crate::protocol::{Mode, State};

/// The holders and waiters of a lock at one moment: holders first, then waiters in their order. A list does
/// not change, so several threads may read one at the same time.
pub struct pl_holders {
    _private: (),
}

/// A holder or a waiter, with the details that it reports about itself. The library creates these records. Do not
/// create or copy one, because later versions may add fields at the end. All strings live until the list is freed.
#[repr(C)]
pub struct pl_holder {
    /// The holder ID: 32 hex digits, or `legacy-N` for a client that sends no ID.
    pub id: *const c_char,
    /// The mode in which it holds the lock; `PL_MODE_NONE` while it waits.
    pub mode: pl_mode,
    /// The mode that it wants or holds; `PL_MODE_NONE` if it does not say.
    pub wants: pl_mode,
    /// Whether it is waiting, holding or leaving. For a reader that uses Python's portalocker (see `foreign`), the
    /// library cannot tell whether it already holds the lock.
    pub state: pl_state,
    /// Whether this waiter says that it is next to get the lock, in the field `elected` of portalocker's protocol: 1
    /// for yes, 0 for no, -1 if it does not say. This has nothing to do with `pl_election`.
    pub elected: i32,
    /// Whether it is Python's portalocker 3.2.0 or older, which answers only with a timestamp and always holds the lock
    /// exclusively.
    pub legacy: bool,
    /// Whether it is any version of Python's portalocker, which does not take part in the queue.
    pub foreign: bool,
    /// The name of its host, or `NULL` if it does not say.
    pub host: *const c_char,
    /// Its label, or `NULL` if it has none or does not say.
    pub label: *const c_char,
    /// Its process ID, or -1 if it does not say.
    pub pid: i64,
    /// Since when it is in this state, in milliseconds since the Unix epoch by its own clock; -1 if it does
    /// not say.
    pub since_ms: i64,
    /// How long it can be unresponsive before a waiter reaps (disconnects) it, in milliseconds. This is its session
    /// timeout plus its grace period, or -1 if it does not say.
    pub reap_after_ms: i64,
    /// Whether it is away, which means that it is a holder with the option `reconnect` that is disconnected or
    /// unresponsive. Its reservation keeps the lock until it reconnects, or until the reservation time runs out.
    /// `pl_probe_holders`, `pl_probe_permits` and `pl_probe_places` also set this field whenever `period_only` is true.
    pub away: bool,
    /// In a list from `pl_probe_permits` or `pl_probe_places`, the slot of the permit that it holds. Otherwise -1.
    pub slot: i32,
    /// When its hold period (`hold_at_least`) ends, in milliseconds since the Unix epoch by the server's clock, or -1
    /// if it has no hold period.
    pub period_ends_ms: i64,
    /// Whether only the hold period keeps the lock taken. In that case the holder does not answer, and has no
    /// reservation that would let it reconnect and continue.
    pub period_only: bool,
}

/// A list, and the strings that it points to.
pub struct HolderList {
    pub(super) entries: Vec<pl_holder>,
    _strings: Vec<CString>,
}

// SAFETY: the pointers lead to the list's own strings, which never change.
unsafe impl Send for HolderList {}
// SAFETY: as above.
unsafe impl Sync for HolderList {}

opaque!(pl_holders, HolderList, 6);

impl HolderList {
    pub(super) fn new(holders: impl IntoIterator<Item = impl Into<Member>>) -> Self {
        let mut strings = Vec::new();
        let entries =
            holders.into_iter().map(|holder| entry(holder.into(), &mut strings)).collect();
        Self { entries, _strings: strings }
    }

    /// Makes a list of at most one holder, for `pl_list_locks` and `pl_leader_watch_next`. If only
    /// a former holder's period keeps the lock (`period_only`), these two do not report that holder
    /// as `away`, although the probe functions do.
    pub(super) fn of_one(mut holder: Option<Member>) -> Self {
        if let Some(Member { away, period: Some(period), .. }) = &mut holder {
            *away &= !period.is_alone;
        }
        Self::new(holder)
    }
}

fn entry(
    Member { holder, away, slot, period, .. }: Member,
    strings: &mut Vec<CString>,
) -> pl_holder {
    let mut keep = |text: Option<&str>| {
        let Some(text) = text else {
            return std::ptr::null();
        };
        // The returned pointer stays valid when `strings` grows, because each string has its own
        // allocation.
        strings.push(c_string(text));
        strings.last().map_or(std::ptr::null(), |text| text.as_ptr())
    };
    let number = |value: Option<u64>| value.and_then(|v| i64::try_from(v).ok()).unwrap_or(-1);
    pl_holder {
        id: keep(Some(&holder.id)),
        mode: mode_number(holder.mode),
        wants: mode_number(holder.wants),
        state: match holder.state {
            State::Waiting => PL_STATE_WAITING,
            State::Held => PL_STATE_HELD,
            State::Leaving => PL_STATE_LEAVING,
        },
        elected: holder.elected.map_or(-1, i32::from),
        legacy: holder.legacy,
        foreign: holder.foreign,
        host: keep(holder.host.as_deref()),
        label: keep(holder.label.as_deref()),
        pid: number(holder.pid),
        since_ms: number(holder.since_ms),
        reap_after_ms: number(
            holder.reap_after().and_then(|time| time.as_millis().try_into().ok()),
        ),
        away,
        slot: slot.and_then(|slot| slot.try_into().ok()).unwrap_or(-1),
        period_ends_ms: number(period.map(|period| period.ends_ms)),
        period_only: period.is_some_and(|period| period.is_alone),
    }
}

fn mode_number(mode: Option<Mode>) -> pl_mode {
    match mode {
        None => PL_MODE_NONE,
        Some(Mode::Shared) => PL_MODE_SHARED,
        Some(Mode::Exclusive) => PL_MODE_EXCLUSIVE,
    }
}

/// Asks who holds a lock and who waits for it. Changes nothing. Blocks. The call uses a connection of its own, and the
/// client keeps up to `pool_size` such connections for later queries. For a semaphore, use `pl_probe_permits`. If
/// several acquires on one shared connection want the lock, those that wait behind the first are left out, even if the
/// first already holds the lock.
///
/// @param client      the client
/// @param channel     the name of the lock
/// @param timeout_ms  how long to wait for answers, in milliseconds: 0 to 31622400000 (a year)
/// @param holders     receives the list, which is empty if the lock has no holder and no waiter; free it with
///                    `pl_holders_free`
/// @param error       receives the error; may be `NULL`
/// @retval PL_OK       all holders and waiters answered
/// @retval PL_UNCLEAR  some holders or waiters did not answer in time, so the lock may be held
/// @retval PL_INVALID  an argument is not valid
/// @retval PL_FORKED   a parent of this process made the client
/// @return any other status says why the server cannot be used, such as `PL_REFUSED` or `PL_AUTH`
#[unsafe(no_mangle)]
pub extern "C" fn pl_probe_holders(
    client: *const pl_client,
    channel: *const c_char,
    timeout_ms: i64,
    holders: *mut *mut pl_holders,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("holders", holders)?;
        let channel = text("the channel", channel)?;
        let found = get(client)?.members(channel, span("the timeout", timeout_ms)?)?;
        put("holders", holders, make(HolderList::new(found)))
    })
}

/// Asks who holds the permits of a semaphore, and who waits for one. If no permit is held, the call returns the holders
/// and waiters of the ordinary lock with this name, so you can also use it if you do not know whether a name belongs to
/// a lock or a semaphore. Changes nothing. Blocks.
///
/// @param client      the client
/// @param name        the name of the semaphore
/// @param timeout_ms  how long to wait for answers, in milliseconds: 0 to 31622400000 (a year)
/// @param permits     receives how many permits the semaphore has; may be `NULL`. Only its holders know that, so it
///                    is 0 without one
/// @param members     receives the holders and waiters: first the holders of permits in the order of their slots, then
///                    the holders of an ordinary lock with the same name, and then the waiters in their order; free the
///                    list with `pl_holders_free`
/// @param error       receives the error; may be `NULL`
/// @return as `pl_probe_holders`
#[unsafe(no_mangle)]
pub extern "C" fn pl_probe_permits(
    client: *const pl_client,
    name: *const c_char,
    timeout_ms: i64,
    permits: *mut u32,
    members: *mut *mut pl_holders,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("members", members)?;
        let name = text("the name", name)?;
        let found = get(client)?.permits(name, span("the timeout", timeout_ms)?)?;
        put_optional(permits, found.total.unwrap_or(0));
        put("members", members, make(HolderList::new(found.members)))
    })
}

/// Asks who holds the permits of a job's concurrency limit (see `pl_places_new`). Only the slots 0 to `places` - 1 are
/// checked, which costs the server much less than `pl_probe_permits`. Changes nothing. Blocks.
///
/// @param client      the client
/// @param name        the name of the concurrency limit, as in `pl_places_new`
/// @param places      1 to 256
/// @param timeout_ms  how long to wait for answers, in milliseconds: 0 to 31622400000 (a year)
/// @param holders     receives the holders in the order of their slots; free the list with `pl_holders_free`
/// @param error       receives the error; may be `NULL`
/// @return as `pl_probe_holders`
#[unsafe(no_mangle)]
pub extern "C" fn pl_probe_places(
    client: *const pl_client,
    name: *const c_char,
    places: u32,
    timeout_ms: i64,
    holders: *mut *mut pl_holders,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("holders", holders)?;
        let (name, timeout) = (text("the name", name)?, span("the timeout", timeout_ms)?);
        let found = get(client)?.holders_of_places(name, places, timeout)?;
        put("holders", holders, make(HolderList::new(found)))
    })
}

/// Returns the length of a list; 0 for `NULL`.
#[unsafe(no_mangle)]
pub extern "C" fn pl_holders_count(holders: *const pl_holders) -> usize {
    shield(0, || with(holders, |list| list.entries.len()).unwrap_or(0))
}

/// Returns an entry of a list; `NULL` if `index` is not less than the length. The entry lives until the list
/// is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pl_holders_at(holders: *const pl_holders, index: usize) -> *const pl_holder {
    let none = std::ptr::null();
    shield(none, || {
        with(holders, |list| list.entries.get(index).map_or(none, std::ptr::from_ref))
            .unwrap_or(none)
    })
}

/// Frees a list. Ignores `NULL` and a list that was freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_holders_free(holders: *mut pl_holders) {
    complete(|| drop(take(holders)));
}

/// Reaps the unresponsive (`silent`) holders and waiters of a lock or a semaphore: the call pings all of them, and
/// disconnects those that do not answer in time with `CLIENT KILL`. A connection is closed only if its name in
/// `CLIENT LIST` is exactly that of an unresponsive holder or waiter. Acquires reap by themselves when they need to, so
/// this function is meant for operators' tools, such as a reaper. Blocks.
///
/// The call can take longer than the timeout, because it leaves an unresponsive client alone for that client's session
/// timeout plus grace period.
///
/// @param client      the client
/// @param channel     the name of the lock
/// @param timeout_ms  the limit for the call, in milliseconds: 1 to 31622400000 (a year). Holders and waiters have four
///                    fifths of it to answer
/// @param alive       receives the number of holders and waiters that answered; may be `NULL`
/// @param killed      receives the number of connections that were ended; may be `NULL`
/// @param error       receives the error; may be `NULL`
/// @retval PL_OK       all holders and waiters answered, or the unresponsive ones were reaped
/// @retval PL_UNCLEAR  an unresponsive client's session timeout plus grace period is longer than both a minute and
///                     `timeout_ms`, or the call's own messages do not come back
/// @retval PL_DENIED   the user has no permission to list or to end connections
/// @retval PL_INVALID  an argument is not valid
/// @retval PL_FORKED   a parent of this process made the client
/// @return any other status says why the server cannot be used, such as `PL_REFUSED` or `PL_AUTH`
#[unsafe(no_mangle)]
pub extern "C" fn pl_reap_silent(
    client: *const pl_client,
    channel: *const c_char,
    timeout_ms: i64,
    alive: *mut u32,
    killed: *mut u32,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        let channel = text("the channel", channel)?;
        let timeout = span("the timeout", timeout_ms)?;
        if timeout.is_zero() {
            return Err(invalid("the timeout must be at least 1 ms, so that clients can answer"));
        }
        let done = get(client)?.reap_silent(channel, timeout)?;
        put_optional(alive, u32::try_from(done.alive).unwrap_or(u32::MAX));
        put_optional(killed, u32::try_from(done.killed).unwrap_or(u32::MAX));
        Ok(())
    })
}
