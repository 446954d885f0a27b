//! Statuses and other constants.

use std::ffi::{CStr, c_char};

use crate::base::error::Status;

/// The result of a call: `PL_OK`, or one of the other statuses below. Numbers are never reused. Later
/// versions may add some.
pub type pl_status = i32;

/// Success.
pub const PL_OK: pl_status = 0;
/// The time was up before the lock was free, or before an answer came.
pub const PL_TIMEOUT: pl_status = 1;
/// Another holder or waiter comes first, and the caller did not want to wait.
pub const PL_LOCKED: pl_status = 2;
/// This lock object is being acquired, or is held. Locks are not reentrant.
pub const PL_ACTIVE: pl_status = 3;
/// The lock is not held.
pub const PL_NOT_HELD: pl_status = 4;
/// The lock was held, and was lost before its release.
pub const PL_LOST: pl_status = 5;
/// Another thread cancelled the acquire or the query.
pub const PL_CANCELLED: pl_status = 6;
/// An argument is missing or out of range, or a handle was freed before.
pub const PL_INVALID: pl_status = 7;
/// Nothing listens at the server's address: the connection was refused.
pub const PL_REFUSED: pl_status = 8;
/// The server's address cannot be reached: unknown host, no such socket, or no route.
pub const PL_UNREACHABLE: pl_status = 9;
/// The server does not answer in time.
pub const PL_UNRESPONSIVE: pl_status = 10;
/// The server does not accept the user or the password.
pub const PL_AUTH: pl_status = 11;
/// The user has no permission for a command, a channel or a key.
pub const PL_DENIED: pl_status = 12;
/// The program that answers at the server's address is not a Redis server.
pub const PL_NOT_REDIS: pl_status = 13;
/// The server answered with an error or is a replica, or an acquire with `reconnect` timed out during the recovery
/// pause.
pub const PL_SERVER: pl_status = 14;
/// The connection ended.
pub const PL_DISCONNECTED: pl_status = 15;
/// A parent of this process made the handle before a fork. Make a new client in this process.
pub const PL_FORKED: pl_status = 16;
/// The library was built without this feature, or does not know it.
pub const PL_UNSUPPORTED: pl_status = 17;
/// A fault of the library. Please report it.
pub const PL_INTERNAL: pl_status = 18;
/// The state of the lock is unknown, because a client that might be holding it is unresponsive.
pub const PL_UNCLEAR: pl_status = 19;
/// The server cannot increment the counter that generates fencing tokens.
pub const PL_FENCE: pl_status = 20;
/// The TLS handshake with the server failed: because of a certificate or the version, or because the server
/// has no TLS.
pub const PL_TLS: pl_status = 21;
/// This process, or the system, can open no more files. The message contains the limit of the process.
pub const PL_TOO_MANY_FILES: pl_status = 22;

/// A timeout: wait without a limit.
pub const PL_WAIT_FOREVER: i64 = -1;
/// A timeout: use the timeout of the lock's options (5000 ms by default).
pub const PL_DEFAULT: i64 = -2;

/// The size of a buffer for any holder ID with its terminating NUL, in bytes.
pub const PL_HOLDER_ID_SIZE: usize = 33;

/// A mode in which a lock is wanted or held: one of the `PL_MODE_…` numbers.
pub type pl_mode = i32;

/// No mode, which is what a waiter has. As an argument, it stands for the mode in the lock's options.
pub const PL_MODE_NONE: pl_mode = 0;
/// Shared mode: a read lock, which several readers can hold together.
pub const PL_MODE_SHARED: pl_mode = 1;
/// Exclusive mode: a write lock, which has only one holder.
pub const PL_MODE_EXCLUSIVE: pl_mode = 2;

/// The state of a holder or waiter: one of the `PL_STATE_…` numbers.
pub type pl_state = i32;

/// Waits for the lock.
pub const PL_STATE_WAITING: pl_state = 1;
/// Holds the lock.
pub const PL_STATE_HELD: pl_state = 2;
/// The client has released the lock or stopped waiting. It answers only because the question reached it before it had left.
pub const PL_STATE_LEAVING: pl_state = 3;

/// The reason for a loss: one of the `PL_LOSS_…` numbers.
pub type pl_loss_reason = i32;

/// The connection ended: another client or an operator ended it, the server stopped, or the network failed.
pub const PL_LOSS_DISCONNECTED: pl_loss_reason = 1;
/// The server ended the subscription but kept the connection.
pub const PL_LOSS_UNSUBSCRIBED: pl_loss_reason = 2;
/// The server sent an invalid answer, or refused the messages with which the holder answers other clients.
pub const PL_LOSS_PROTOCOL: pl_loss_reason = 3;
/// The server has not confirmed the lock in time, which normally means that no heartbeat came back within the session
/// timeout. Either the server or the network was unresponsive, or this process has stalled.
pub const PL_LOSS_UNRESPONSIVE: pl_loss_reason = 4;
/// The keep-alive thread has died, so the holder cannot send heartbeats or answer other clients.
pub const PL_LOSS_INTERNAL: pl_loss_reason = 5;
/// The server is no longer the master. The server itself, a sentinel or the cluster has reported that.
pub const PL_LOSS_DEMOTED: pl_loss_reason = 6;
/// An operator has evicted the holder, or the holder has reached its time limit (`hold_at_most`). The holder has its
/// grace period to stop before another client gets the lock.
pub const PL_LOSS_EVICTED: pl_loss_reason = 7;
/// The reservation of a lock with `reconnect` is gone, or another client has taken the lock.
pub const PL_LOSS_UNRESERVED: pl_loss_reason = 8;

/// Returns the name of a status, such as `"PL_TIMEOUT"`; `"PL_UNKNOWN"` for an unknown number. The string
/// lives forever. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn pl_status_name(status: pl_status) -> *const c_char {
    // A signal handler may call this function, so it must not use `shield`.
    name_of(status).as_ptr()
}

/// Returns whether a call that ended with this status can succeed later without any change by the caller, like
/// `pl_error_retryable`. Use it for the status of an event or a callback. It is false for `PL_OK` and for an unknown number.
#[unsafe(no_mangle)]
pub extern "C" fn pl_status_retryable(status: pl_status) -> bool {
    Status::RETRYABLE.iter().any(|&retryable| retryable as pl_status == status)
}

fn name_of(status: pl_status) -> &'static CStr {
    match status {
        PL_OK => c"PL_OK",
        PL_TIMEOUT => c"PL_TIMEOUT",
        PL_LOCKED => c"PL_LOCKED",
        PL_ACTIVE => c"PL_ACTIVE",
        PL_NOT_HELD => c"PL_NOT_HELD",
        PL_LOST => c"PL_LOST",
        PL_CANCELLED => c"PL_CANCELLED",
        PL_INVALID => c"PL_INVALID",
        PL_REFUSED => c"PL_REFUSED",
        PL_UNREACHABLE => c"PL_UNREACHABLE",
        PL_UNRESPONSIVE => c"PL_UNRESPONSIVE",
        PL_AUTH => c"PL_AUTH",
        PL_DENIED => c"PL_DENIED",
        PL_NOT_REDIS => c"PL_NOT_REDIS",
        PL_SERVER => c"PL_SERVER",
        PL_DISCONNECTED => c"PL_DISCONNECTED",
        PL_FORKED => c"PL_FORKED",
        PL_UNSUPPORTED => c"PL_UNSUPPORTED",
        PL_INTERNAL => c"PL_INTERNAL",
        PL_UNCLEAR => c"PL_UNCLEAR",
        PL_FENCE => c"PL_FENCE",
        PL_TLS => c"PL_TLS",
        PL_TOO_MANY_FILES => c"PL_TOO_MANY_FILES",
        _ => c"PL_UNKNOWN",
    }
}

/// Returns the version of the library at run time, such as `"0.13.0"`. The `PORTALOCK_VERSION_…` macros have
/// the version of the header. The string lives forever. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn pl_version() -> *const c_char {
    const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "\0");
    VERSION.as_ptr().cast()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_have_the_same_numbers_in_c_and_rust() {
        let pairs = [
            (PL_OK, Status::Ok),
            (PL_TIMEOUT, Status::Timeout),
            (PL_LOCKED, Status::Locked),
            (PL_ACTIVE, Status::Active),
            (PL_NOT_HELD, Status::NotHeld),
            (PL_LOST, Status::Lost),
            (PL_CANCELLED, Status::Cancelled),
            (PL_INVALID, Status::Invalid),
            (PL_REFUSED, Status::Refused),
            (PL_UNREACHABLE, Status::Unreachable),
            (PL_UNRESPONSIVE, Status::Unresponsive),
            (PL_AUTH, Status::Auth),
            (PL_DENIED, Status::Denied),
            (PL_NOT_REDIS, Status::NotRedis),
            (PL_SERVER, Status::Server),
            (PL_DISCONNECTED, Status::Disconnected),
            (PL_FORKED, Status::Forked),
            (PL_UNSUPPORTED, Status::Unsupported),
            (PL_INTERNAL, Status::Internal),
            (PL_UNCLEAR, Status::Unclear),
            (PL_FENCE, Status::Fence),
            (PL_TLS, Status::Tls),
            (PL_TOO_MANY_FILES, Status::TooManyFiles),
        ];
        for (number, (c, rust)) in (0..).zip(pairs) {
            assert_eq!((c, rust as i32), (number, number));
            assert_ne!(name_of(c), c"PL_UNKNOWN");
        }
        assert_eq!(name_of(23), c"PL_UNKNOWN");
    }
}
