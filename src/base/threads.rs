//! The threads of the library.

use std::ffi::c_int;
use std::io;
use std::thread::{self, JoinHandle};

use super::error::{Error, Status};

/// The signals that a thread causes itself. They must stay unblocked, or a crash in a callback
/// would end the process without running the application's handler. `SIGABRT` is not listed,
/// because `abort` unblocks it.
const SYNCHRONOUS: [c_int; 6] =
    [libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGTRAP, libc::SIGSYS];

/// Starts a thread of the library. It takes only the synchronous signals, because all others belong
/// to the application.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    spawn_joinable(name, work).map(drop)
}

/// Like [`spawn`], for a caller that has to wait for the thread's end.
pub(crate) fn spawn_joinable(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let work = move || {
        unblock_synchronous_signals();
        work();
    };
    // SAFETY: plain calls on local signal sets. The old mask is restored at once.
    unsafe {
        let mut all = std::mem::zeroed();
        let mut old = std::mem::zeroed();
        libc::sigfillset(&mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &all, &mut old);
        let started = thread::Builder::new().name(name.to_owned()).spawn(work);
        libc::pthread_sigmask(libc::SIG_SETMASK, &old, std::ptr::null_mut());
        started
    }
}

/// Starts a thread that the client needs to find its server. If the system has no thread to spare,
/// that may be temporary. So the error has the status `Unreachable`, after which acquires and
/// leader elections try again.
pub(crate) fn spawn_finder(
    name: &str,
    purpose: &str,
    work: impl FnOnce() + Send + 'static,
) -> Result<(), Error> {
    spawn(name, work).map_err(|error| {
        Error::new(Status::Unreachable, format!("no thread to {purpose}: {error}"))
    })
}

fn unblock_synchronous_signals() {
    // SAFETY: plain calls on a local signal set.
    unsafe {
        let mut signals = std::mem::zeroed();
        libc::sigemptyset(&mut signals);
        for signal in SYNCHRONOUS {
            libc::sigaddset(&mut signals, signal);
        }
        libc::pthread_sigmask(libc::SIG_UNBLOCK, &signals, std::ptr::null_mut());
    }
}
