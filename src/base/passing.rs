//! Errors of system calls that can pass by themselves. Such an error says nothing about a peer or
//! a process, so it ends nothing: the call is repeated, and no thread sleeps for that.

use std::io;

/// How often [`retry_at_once`] repeats a call.
const RETRIES: usize = 8;

/// Whether a signal has interrupted the call, or the system is short of memory or files.
pub(crate) fn is_passing(error: &io::Error) -> bool {
    use libc::{EINTR, EMFILE, ENFILE, ENOBUFS, ENOMEM};
    matches!(error.raw_os_error(), Some(EINTR | EMFILE | ENFILE | ENOBUFS | ENOMEM))
}

/// Repeats a call a few times while its error is a passing one. For a caller that cannot come back
/// later.
///
/// # Errors
/// That of the last call.
pub fn retry_at_once<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 0..RETRIES {
        match call() {
            Err(error) if is_passing(&error) => {}
            outcome => return outcome,
        }
    }
    call()
}

/// Turns a passing error into `WouldBlock`, so that the caller comes back after its next poll.
pub fn retry_when_ready(error: io::Error) -> io::Error {
    if is_passing(&error) { io::ErrorKind::WouldBlock.into() } else { error }
}
