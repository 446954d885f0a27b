//! The settings of clients and locks.

use std::ffi::c_char;
use std::sync::RwLock;

use super::boundary::{bytes, guard, put, span, text, wait};
use super::error::pl_error;
use super::handle::{change, make, opaque, read_locked, take};
use super::shield::{complete, invalid};
use super::status::{PL_MODE_EXCLUSIVE, PL_MODE_SHARED, pl_mode, pl_status};
use crate::base::error::Result;
use crate::base::options::{ClientOptions, LockOptions};
use crate::protocol::Mode;

/// The settings of a client. Make them, change what should differ from the defaults, pass them to
/// `pl_client_new`, and free them. The client keeps a copy. Thread-safe.
pub struct pl_client_options {
    _private: (),
}

/// The settings of a lock. Make them, change what should differ from the defaults, pass them to
/// `pl_lock_new`, and free them. The lock keeps a copy. Thread-safe.
pub struct pl_lock_options {
    _private: (),
}

opaque!(pl_client_options, RwLock<ClientOptions>, 2);
opaque!(pl_lock_options, RwLock<LockOptions>, 3);

pub(super) fn client_options(options: *const pl_client_options) -> Result<ClientOptions> {
    if options.is_null() { Ok(ClientOptions::new()) } else { read_locked(options, Clone::clone) }
}

pub(super) fn lock_options(options: *const pl_lock_options) -> Result<LockOptions> {
    if options.is_null() { Ok(LockOptions::new()) } else { read_locked(options, Clone::clone) }
}

pub(super) fn mode_of(mode: pl_mode) -> Result<Mode> {
    match mode {
        PL_MODE_SHARED => Ok(Mode::Shared),
        PL_MODE_EXCLUSIVE => Ok(Mode::Exclusive),
        _ => Err(invalid(format!("{mode} is neither PL_MODE_SHARED nor PL_MODE_EXCLUSIVE"))),
    }
}

fn set_client(
    options: *mut pl_client_options,
    error: *mut *mut pl_error,
    set: impl FnOnce(&mut ClientOptions) -> Result<()>,
) -> pl_status {
    guard(error, || change(options.cast_const(), set)?)
}

fn set_lock(
    options: *mut pl_lock_options,
    error: *mut *mut pl_error,
    set: impl FnOnce(&mut LockOptions) -> Result<()>,
) -> pl_status {
    guard(error, || change(options.cast_const(), set)?)
}

/// Makes client options with the defaults.
///
/// @param options  receives the options; free them with `pl_client_options_free`
/// @param error    receives the error; may be `NULL`
/// @retval PL_OK       the options are made
/// @retval PL_INVALID  `options` is `NULL`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_new(
    options: *mut *mut pl_client_options,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        super::boundary::check_place("options", options)?;
        put("options", options, make(RwLock::new(ClientOptions::new())))
    })
}

/// Sets the limit for one attempt to connect and log in, and for each answer of the server.
///
/// @param options  the options
/// @param ms       the limit in milliseconds: 1 to 31622400000 (a year). The default is 5000
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_connect_timeout(
    options: *mut pl_client_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        options.connect_timeout(span("the connect timeout", ms)?).map(drop)
    })
}

/// Sets how many idle connections the client keeps in its connection pool for later acquires, and how many for later
/// queries. In a cluster the number counts for each master.
///
/// While the client holds or waits for more locks than this, and more than 8, new acquires use a shared connection
/// instead of their own: see `pl_client_options_set_shared_connection`.
///
/// @param options      the options
/// @param connections  0 to 1024. The default is 8
/// @param error        receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_pool_size(
    options: *mut pl_client_options,
    connections: u32,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| options.pool_size(connections as usize).map(drop))
}

/// Sets how long an idle connection stays in the connection pool before the client closes it.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 1 to 31622400000 (a year), or 0 for never. The default is 30000
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_idle_timeout(
    options: *mut pl_client_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        options.idle_timeout(span("the idle timeout", ms)?).map(drop)
    })
}

/// Sets a prefix, such as `staging:`, that is added to all of the client's lock names on the server.
///
/// @param options  the options
/// @param prefix   up to 512 bytes of UTF-8, without control characters. The default is none
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_prefix(
    options: *mut pl_client_options,
    prefix: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| options.prefix(text("the prefix", prefix)?).map(drop))
}

/// Sets a file whose first line is the password. The URL then has none. `pl_client_new` reads the file. The
/// client reads it again each second, and uses a new password as soon as the server accepts it.
///
/// @param options  the options
/// @param file     the path; UTF-8. The default is none
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_password_file(
    options: *mut pl_client_options,
    file: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        options.password_file(text("the password file", file)?);
        Ok(())
    })
}

/// Sets whether all locks of the client share one connection. In a cluster they share one connection to each
/// master. Without this option, the client shares a connection only beyond 8 locks at a time, or beyond `pool_size` if
/// that is more.
///
/// If a shared connection closes, every lock on it is lost, except those that use `reconnect`. Its lock objects that
/// have the same name wait for each other in the order of their acquires, and readers hold the lock together. One
/// heartbeat covers all locks on the connection. Locks whose time settings differ, such as the session timeout, get
/// separate connections.
///
/// If a shared connection becomes unresponsive, waiters that use this library can reap it. Python's portalocker cannot,
/// because the name of the connection does not contain the names of the locks.
///
/// @param options  the options
/// @param yes      the default is `false`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_shared_connection(
    options: *mut pl_client_options,
    yes: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        options.shared_connection(yes);
        Ok(())
    })
}

/// Sets the TCP keepalive time: how long the other end of a TCP connection can be unresponsive before the operating
/// system closes the connection. The system sends its first keepalive packet after half of that time. This option has
/// no effect on other kinds of socket, and is unrelated to the keep-alive thread.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 4000 to 43200000 (12 hours), or 0 for the default of the operating system,
///                 which may be never. If this is not set, the time is twice the sum of the lock's session timeout and
///                 grace period. A time below that sum can free the lock before the holder's grace period is over
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_keepalive(
    options: *mut pl_client_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| options.keepalive(span("the keepalive", ms)?).map(drop))
}

/// Sets the CAs that the client trusts, instead of the system's CAs.
///
/// All TLS settings need a URL with TLS: `rediss://`, `rediss-sentinel://` or `rediss-cluster://`.
/// `pl_client_new` reads the files. It returns `PL_INVALID` for a file that cannot be used, and names
/// the file in the message. It also returns `PL_INVALID` if a TLS setting is used with another URL. The
/// client reads the files again when they change.
///
/// @param options  the options
/// @param file     the path of a PEM file, or of a directory of PEM files; UTF-8. The default is the system's
///                 CAs
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_tls_ca_file(
    options: *mut pl_client_options,
    file: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        options.tls_ca_file(text("the CA file", file)?);
        Ok(())
    })
}

/// Like `pl_client_options_set_tls_ca_file`, but takes the PEM text itself. Of the two, the later call counts.
/// `pl_client_new` checks the text as it checks a file.
///
/// @param options  the options
/// @param text     the certificates of the CAs; copied. The default is the system's CAs
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_tls_ca_pem(
    options: *mut pl_client_options,
    text: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        options.tls_ca_pem(bytes("the PEM string of the CAs", text)?);
        Ok(())
    })
}

/// Sets the certificate that the client sends to a server that asks for one.
///
/// @param options      the options
/// @param certificate  the path of a PEM file with the certificate, and the certificates between it and a
///                     CA; UTF-8. The default is none
/// @param key          the path of a PEM file with the private key, without a passphrase; UTF-8. It may
///                     be the file of the certificate
/// @param error        receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_tls_client_certificate(
    options: *mut pl_client_options,
    certificate: *const c_char,
    key: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        let (certificate, key) =
            (text("the certificate file", certificate)?, text("the key file", key)?);
        options.tls_client_certificate(certificate, key);
        Ok(())
    })
}

/// Like `pl_client_options_set_tls_client_certificate`, but takes the PEM texts themselves. Of the two, the later call
/// counts. `pl_client_new` checks the texts as it checks files, and no message shows them.
///
/// A process can read its key as root, and set it here. Its forked workers can then make their clients from the same
/// options after they have given up root.
///
/// @param options      the options
/// @param certificate  the certificate, and the certificates between it and a CA; copied. The default is none
/// @param key          the private key, without a passphrase; copied. It may be the same text as `certificate`
/// @param error        receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_tls_client_certificate_pem(
    options: *mut pl_client_options,
    certificate: *const c_char,
    key: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        let certificate = bytes("the PEM string of the certificate", certificate)?;
        let key = bytes("the PEM string of the key", key)?;
        options.tls_client_certificate_pem(certificate, key);
        Ok(())
    })
}

/// Sets the name that the server's certificate must contain. With sentinels or a cluster this applies to
/// every server.
///
/// @param options  the options
/// @param name     a host name or an IP address. The default is the host of the URL, or the host that the
///                 sentinels or the cluster nodes name
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_tls_server_name(
    options: *mut pl_client_options,
    name: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        options.tls_server_name(text("the server name", name)?);
        Ok(())
    })
}

/// Sets whether the client accepts any certificate of a server. This is for tests only: an attacker on the
/// network can then read and change everything, including the password.
///
/// @param options  the options
/// @param yes      the default is `false`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_set_tls_insecure_no_verification(
    options: *mut pl_client_options,
    yes: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_client(options, error, |options| {
        options.tls_insecure_no_verification(yes);
        Ok(())
    })
}

/// Frees client options. Ignores `NULL` and options that were freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_client_options_free(options: *mut pl_client_options) {
    complete(|| drop(take(options)));
}

/// Makes lock options with the defaults.
///
/// @param options  receives the options; free them with `pl_lock_options_free`
/// @param error    receives the error; may be `NULL`
/// @retval PL_OK       the options are made
/// @retval PL_INVALID  `options` is `NULL`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_new(
    options: *mut *mut pl_lock_options,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        super::boundary::check_place("options", options)?;
        put("options", options, make(RwLock::new(LockOptions::new())))
    })
}

/// Sets the mode of acquires that do not name one.
///
/// @param options  the options
/// @param mode     `PL_MODE_EXCLUSIVE`, which is the default, or `PL_MODE_SHARED`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_mode(
    options: *mut pl_lock_options,
    mode: pl_mode,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.mode(mode_of(mode)?);
        Ok(())
    })
}

/// Sets how long an acquire with `PL_DEFAULT` waits.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 1 to 31622400000 (a year), 0 for one attempt, or
///                 `PL_WAIT_FOREVER`. The default is 5000
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_timeout(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| options.timeout(wait(ms)?).map(drop))
}

/// Sets the longest interval at which the first waiter checks whether the holder has crashed. The waiter checks every
/// 22 ms at first, and later at intervals of 1 % of the time that it has waited.
///
/// If a writer that uses Python's portalocker is ahead of it, the waiter unsubscribes from the lock's pub/sub channel
/// so that this writer can get the lock. The waiter subscribes again after one to three check intervals, or as soon as
/// the channel has no subscribers.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 1 to 31622400000 (a year). The default is 250
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_check_interval(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.check_interval(span("the check interval", ms)?).map(drop)
    })
}

/// Sets the session timeout: how long a holder keeps its lock when its heartbeats go unanswered. The lock survives a
/// stall of the holder, the network or the server that lasts for less than three quarters of this time.
///
/// With `reconnect` under Sentinel or in a cluster, the default is long enough to outlast a failover. With Redis's own
/// defaults, it is then 44 s under Sentinel and 34 s in a cluster. If the URL limits the recovery pause with
/// `max_pause`, the default with `reconnect` is instead the longest session timeout that fits into that recovery pause.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 100 to 31622400000 (a year). The default is 4000, except as above
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_session_timeout(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.session_timeout(span("the session timeout", ms)?).map(drop)
    })
}

/// Sets the grace period: how long a holder has to stop its work after its session timeout has expired, before another
/// client can get the lock.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 0 to 31622400000 (a year). The default is 500
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_grace(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| options.grace(span("the grace period", ms)?).map(drop))
}

/// Sets the hold period: the minimum time for which the lock stays taken after it was acquired, even if the program
/// releases or frees it earlier. The release does not wait for the hold period to end. The server stores the hold
/// period, so it stays in force even if the lock is lost or the process exits.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 0 to 31622400000 (a year). The default is 0
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_hold_at_least(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| options.hold_at_least(span("hold_at_least", ms)?).map(drop))
}

/// Sets a time limit: the holder loses the lock this long after acquiring it. The holder is then notified of a loss
/// with `PL_LOSS_EVICTED`, and the lock stays taken for the grace period, or until the end of the hold period
/// (`hold_at_least`) if that is later. The library cannot stop a thread that is still working. Such a thread could see
/// or end a later hold through the `pl_lock_` functions, so use a `pl_hold`.
///
/// @param options  the options
/// @param ms       the time in milliseconds: up to 31622400000 (a year), or 0 for no limit, which is the default
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_hold_at_most(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| options.hold_at_most(span("hold_at_most", ms)?).map(drop))
}

/// Sets whether a lock that is released during its hold period (`hold_at_least`) lingers, which means that it stays
/// subscribed until the hold period ends. Python's portalocker and portalock 0.1 do not see hold periods, so only the
/// subscription keeps them out. The subscription also ends when the client and its locks are freed. If this option is
/// off, a released lock stays subscribed only if the server has not stored the hold period.
///
/// @param options  the options
/// @param linger   the default is true
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_linger(
    options: *mut pl_lock_options,
    linger: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.linger(linger);
        Ok(())
    })
}

/// Sets whether a semaphore accepts holders with another number of permits. A client with N permits takes only the
/// slots 0 to N - 1, so there are never more holders than the greatest N in use. Other lock objects ignore this.
///
/// @param options    the options
/// @param resizable  the default is false
/// @param error      receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_resizable(
    options: *mut pl_lock_options,
    resizable: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.resizable(resizable);
        Ok(())
    })
}

/// Sets how many permits of a semaphore each acquire takes, all or none. `pl_lock_slot_at` returns their slots. Other lock
/// objects refuse more than 1.
///
/// @param options  the options
/// @param permits  1 to the permits of the semaphore; the default is 1
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_take(
    options: *mut pl_lock_options,
    permits: u32,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| options.take(permits).map(drop))
}

/// Sets how often a waiter pings the holder, and the minimum time for which a holder or waiter has to be unresponsive
/// before a waiter reaps (disconnects) it. If the unresponsive client's own session timeout and grace period add up to
/// more than this, the waiter leaves it alone for that longer time.
///
/// If the lock sets none of `session_timeout`, `grace` and `reconnect`, its session timeout is at least 4/3 of this time.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 1 to 31622400000 (a year). The default is 1000
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_unavailable_timeout(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.unavailable_timeout(span("the unavailable timeout", ms)?).map(drop)
    })
}

/// Sets the heartbeat interval: the longest time between two heartbeats of a held lock, which options and metrics call
/// health checks. A holder sends at least four heartbeats per session timeout.
///
/// @param options  the options
/// @param ms       the interval in milliseconds: 100 to 31622400000 (a year), or 0 to send only the heartbeats that the
///                 session timeout requires. The default is 10000
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_health_check_interval(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.health_check_interval(span("the health check interval", ms)?).map(drop)
    })
}

/// Sets whether every exclusive grant gets a fencing token. See `pl_hold_fencing_token`. Each token is at least the
/// server's time in microseconds, so it needs 64 bits.
///
/// @param options  the options
/// @param yes      the default is `false`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_fencing(
    options: *mut pl_lock_options,
    yes: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.fencing(yes);
        Ok(())
    })
}

/// Another name for `pl_lock_options_set_fencing`. Grants get tokens if either is set.
///
/// @param options  the options
/// @param yes      the default is `false`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_fencing_clock(
    options: *mut pl_lock_options,
    yes: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.fencing_clock(yes);
        Ok(())
    })
}

/// Sets how long the server keeps the counter for fencing tokens after it has issued the latest token. Do not set it if
/// Python's portalocker uses the lock, because its tokens would start again at 1. If you set this option without
/// `fencing`, `pl_lock_new` returns `PL_INVALID`.
///
/// @param options  the options
/// @param ms       the time in milliseconds: 1 to 31622400000 (a year), or 0 for ever. The default is 0
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_fencing_expiry(
    options: *mut pl_lock_options,
    ms: i64,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.fencing_expiry(span("the fencing expiry", ms)?).map(drop)
    })
}

/// Sets whether a holder keeps its lock through a short outage, such as a connection reset, a restart or a failover.
/// The holder then stores a reservation on the server, and keeps the lock if it reaches a master within the session
/// timeout.
///
/// This option has two costs. After a holder has crashed, the next one has to wait until the reservation time runs out.
/// After a restart or a failover, acquires with this option wait for one reservation time, so that earlier holders can
/// reconnect. That wait is the recovery pause. docs/reconnect.md has the details.
///
/// @param options  the options
/// @param yes      the default is `false`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_reconnect(
    options: *mut pl_lock_options,
    yes: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.reconnect(yes);
        Ok(())
    })
}

/// Sets whether an acquire returns `PL_LOCKED` as soon as it sees another holder or waiter, whatever its
/// timeout is.
///
/// This does not apply to trouble with the server. The acquire then tries again until the time is up, and
/// does not return `PL_LOCKED` for it.
///
/// @param options  the options
/// @param yes      the default is `false`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_fail_when_locked(
    options: *mut pl_lock_options,
    yes: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.fail_when_locked(yes);
        Ok(())
    })
}

/// Sets whether a waiter leaves the queue shortly before its timeout if it cannot reach the front in time.
///
/// An overloaded lock then serves many more requests, but an acquire can miss a grant at the very end of its time. It
/// still returns at its timeout.
///
/// @param options  the options
/// @param yes      the default is `false`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_leave_early(
    options: *mut pl_lock_options,
    yes: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.leave_early(yes);
        Ok(())
    })
}

/// Sets a label, such as a request ID, that is shown to anyone who asks who holds the lock.
///
/// @param options  the options
/// @param label    at most 256 bytes of UTF-8. The default is none
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_label(
    options: *mut pl_lock_options,
    label: *const c_char,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| options.label(text("the label", label)?).map(drop))
}

/// Sets whether other clients that ask who holds the lock can see this client's host name, process ID and label, and
/// the time at which it began to hold or wait.
///
/// @param options  the options
/// @param yes      the default is `true`
/// @param error    receives the error; may be `NULL`
/// @return `PL_OK` or `PL_INVALID`
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_set_disclose(
    options: *mut pl_lock_options,
    yes: bool,
    error: *mut *mut pl_error,
) -> pl_status {
    set_lock(options, error, |options| {
        options.disclose(yes);
        Ok(())
    })
}

/// Frees lock options. Ignores `NULL` and options that were freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_lock_options_free(options: *mut pl_lock_options) {
    complete(|| drop(take(options)));
}
