//! Clients.

use std::ffi::c_char;

use super::boundary::{check_place, guard, put, put_optional, span, text};
use super::error::pl_error;
use super::handle::{get, make, opaque, take};
use super::options::{client_options, pl_client_options};
use super::shield::complete;
use super::status::pl_status;
use crate::api::Client;

/// The settings for one Redis server, and the connections to it. Thread-safe.
pub struct pl_client {
    _private: (),
}

opaque!(pl_client, Client, 4);

/// Makes a client. Does not connect yet.
///
/// @param url      the address of the server; copied. A single-server URL is
///                 `redis://[user[:password]@]host[:port][/db]`, with special characters percent-encoded, or
///                 `unix:///path[?db=N&user=…&pass=…]`. `rediss` in place of `redis` selects TLS. docs/connecting.md
///                 describes these and the other schemes: `redis-sentinel://`, `redis-cluster://` and `memory://name`
/// @param options  the settings, or `NULL` for the defaults; copied
/// @param client   receives the client; free it with `pl_client_free`
/// @param error    receives the error; may be `NULL`
/// @retval PL_OK              the client is made
/// @retval PL_INVALID         an argument is not valid, or the password file or a file for TLS cannot be used
/// @retval PL_TLS             the system has no trusted CAs
/// @retval PL_TOO_MANY_FILES  the system's CAs cannot be read, because too many
///                            files are open
/// @retval PL_UNSUPPORTED     the scheme of the URL is unknown
/// @retval PL_FORKED          a parent of this process already uses this `memory://` name, or was changing the
///                            options when it forked
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_new(
    url: *const c_char,
    options: *const pl_client_options,
    client: *mut *mut pl_client,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("client", client)?;
        let made = Client::for_any_language(text("the URL", url)?, client_options(options)?)?;
        put("client", client, make(made))
    })
}

/// Sets new credentials. New connections use them. Open connections log in again and keep their locks; if the
/// server refuses that, they keep their login, and the library logs a warning. Does not wait for the server:
/// `pl_client_ping` shows whether it accepts the credentials.
///
/// With RESP2, a lock that is held or waited for keeps the old login until it ends.
///
/// @param client    the client
/// @param user      the user; copied. `NULL` or an empty text keeps the user
/// @param password  the password or token, not percent-encoded; copied
/// @param error     receives the error; may be `NULL`
/// @retval PL_OK       the credentials are set
/// @retval PL_INVALID  an argument is not valid
/// @retval PL_FORKED   a parent of this process made the client
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_set_credentials(
    client: *const pl_client,
    user: *const c_char,
    password: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        let user = (!user.is_null()).then(|| text("the user", user)).transpose()?;
        get(client)?.set_credentials(user, text("the password", password)?)
    })
}

/// Connects, logs in and waits for an answer. Use it to find a wrong address or a wrong login early. Blocks.
///
/// @param client      the client
/// @param timeout_ms  how long to wait, in milliseconds: 0 to 31622400000 (a year)
/// @param rtt_us      receives the round-trip time in microseconds; may be `NULL`
/// @param error       receives the error; may be `NULL`
/// @retval PL_OK       the server answered
/// @retval PL_INVALID  an argument is not valid
/// @retval PL_FORKED   a parent of this process made the client
/// @return any other status says why the server cannot be used, such as `PL_REFUSED` or `PL_AUTH`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_ping(
    client: *const pl_client,
    timeout_ms: i64,
    rtt_us: *mut i64,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        let rtt = get(client)?.ping(span("the timeout", timeout_ms)?)?;
        put_optional(rtt_us, i64::try_from(rtt.as_micros()).unwrap_or(i64::MAX));
        Ok(())
    })
}

/// Waits until the server has answered all that the client's locks have sent, and until the reservations of released
/// locks are removed from the server. Call it before the program exits, after releases that did not wait for the
/// server. Blocks.
///
/// @param client      the client
/// @param timeout_ms  how long to wait, in milliseconds: 0 to 31622400000 (a year)
/// @param error       receives the error; may be `NULL`
/// @retval PL_OK       the server has confirmed all releases
/// @retval PL_TIMEOUT  the server has not answered in time, or other threads keep a connection busy
/// @retval PL_CANCELLED  `pl_client_cancel` has ended the wait
/// @retval PL_INVALID  an argument is not valid
/// @retval PL_FORKED   a parent of this process made the client
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_flush(
    client: *const pl_client,
    timeout_ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        let client = get(client)?;
        client.check_process()?;
        client.flush(span("the timeout", timeout_ms)?)
    })
}

/// Makes another handle of the same client, whose queries `pl_client_cancel` can end. It shares the connections, events and
/// statistics, and is cheap enough to make one for each query. The handles can be freed in any order.
///
/// @param client       the client
/// @param cancellable  receives the handle; free it with `pl_client_free`, which then neither cancels nor ends the events
/// @param error        receives the error; may be `NULL`
/// @retval PL_OK       the handle is made
/// @retval PL_INVALID  an argument is not valid
/// @retval PL_FORKED   a parent of this process made the client
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_new_cancellable(
    client: *const pl_client,
    cancellable: *mut *mut pl_client,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("cancellable", cancellable)?;
        let client = get(client)?;
        client.check_process()?;
        put("cancellable", cancellable, make(client.cancellable()))
    })
}

/// Ends the running and all later queries on this handle with `PL_CANCELLED`. Does not block. Queries are the calls that ask for
/// holders, permits or the list of locks, `pl_client_ping` and `pl_client_flush`. Evictions, reaping, locks, elections, watches,
/// waits for events and other handles are not affected.
///
/// A query notices the cancellation within 50 ms. The exception is `pl_list_locks` in a cluster, which first finishes
/// looking up a node's host name.
///
/// @param cancellable  a handle from `pl_client_new_cancellable`
/// @param error        receives the error; may be `NULL`
/// @retval PL_OK       the handle is cancelled
/// @retval PL_INVALID  the handle is not valid, or is from `pl_client_new`
/// @retval PL_FORKED   a parent of this process made the client
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_cancel(
    cancellable: *const pl_client,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        let client = get(cancellable)?;
        client.check_process()?;
        client.cancellation.cancel()
    })
}

/// Frees a client. Ignores `NULL` and a client that was freed before.
///
/// The locks of the client continue to work, and keep the connections that they need. But there are no more
/// events. The descriptor of `pl_client_event_fd` is closed when the last of these locks is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_free(client: *mut pl_client) {
    complete(|| {
        // Only freeing the handle from `pl_client_new` ends the events. A cancellable handle merely
        // shares them.
        if let Some(client) = take(client)
            && !client.cancellation.is_possible()
        {
            client.close_events();
        }
    });
}
