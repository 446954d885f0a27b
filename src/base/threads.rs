//! Starts, identifies and waits for the threads of the library.

use std::ffi::c_int;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::error::{Error, Status};
use super::mutex_order::check_may_block;
use super::pthread::Pthread;

/// The signals that a thread causes itself. They must stay unblocked, or a crash in a callback
/// would end the process without running the application's handler. `SIGABRT` is not listed,
/// because `abort` unblocks it.
const SYNCHRONOUS: [c_int; 6] =
    [libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGTRAP, libc::SIGSYS];

static USES_STD_THREADS: AtomicBool = AtomicBool::new(false);

/// Makes all later threads come from `std::thread`, although those can be [held up by the dynamic
/// loader](super::pthread). The callbacks and loggers of a Rust program can rely on what only such
/// a thread has, for example a name in `thread::current()`.
pub(crate) fn use_std_threads() {
    USES_STD_THREADS.store(true, Ordering::Relaxed);
}

/// A running thread. Dropping this value detaches the thread.
pub(crate) enum Thread {
    Std(JoinHandle<()>),
    Posix(Pthread),
}

impl Thread {
    fn start(name: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<Self> {
        if USES_STD_THREADS.load(Ordering::Relaxed) {
            thread::Builder::new().name(name.to_owned()).spawn(work).map(Self::Std)
        } else {
            Pthread::spawn(name, work).map(Self::Posix)
        }
    }

    /// Waits for the end of the thread. The tests check that the caller may block.
    #[cfg_attr(feature = "all-tests", track_caller)]
    pub(crate) fn join(self) {
        check_may_block();
        match self {
            Self::Std(thread) => drop(thread.join()),
            Self::Posix(thread) => thread.join(),
        }
    }
}

/// Identifies a thread, and is never reused. The standard library's id would need
/// `thread::current`, which registers a thread-local destructor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ThreadId(u64);

impl ThreadId {
    pub(crate) fn current() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        thread_local! {
            static OWN: ThreadId = ThreadId(NEXT.fetch_add(1, Ordering::Relaxed));
        }
        OWN.with(|id| *id)
    }
}

/// Like `thread::sleep`, but the tests check that the caller may block.
#[cfg_attr(feature = "all-tests", track_caller)]
pub(crate) fn sleep(span: Duration) {
    check_may_block();
    thread::sleep(span);
}

/// Starts a thread of the library. It takes only the synchronous signals, because all others belong
/// to the application.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    spawn_joinable(name, work).map(drop)
}

/// Like [`spawn`], for a caller that has to wait for the thread's end.
pub(crate) fn spawn_joinable(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<Thread> {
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
        let started = Thread::start(name, Box::new(work));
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
        Error::new(Status::Unreachable, format!("cannot start a thread to {purpose}: {error}"))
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

#[cfg(all(test, debug_assertions, feature = "all-tests"))]
mod tests {
    use std::env;
    use std::process::Command;
    use std::sync::Mutex;

    use super::*;
    use crate::base::mutex::lock;

    /// The check aborts, so this test repeats itself in a child process for each call.
    #[test]
    fn a_sleep_or_a_join_under_a_mutex_is_noticed() {
        const CALL: &str = "PORTALOCK_BLOCKING_CALL";
        if let Ok(call) = env::var(CALL) {
            let thread = spawn_joinable("idle", || {}).unwrap();
            let mutex = Mutex::new(());
            let _guard = lock(&mutex);
            return if call == "sleep" { sleep(Duration::ZERO) } else { thread.join() };
        }
        for call in ["sleep", "join"] {
            let mut child = Command::new("sh");
            child.args(["-c", r#"ulimit -c 0; exec "$0" "$@""#]).arg(env::current_exe().unwrap());
            child.args(["--exact", thread::current().name().unwrap()]).env(CALL, call);
            let said = String::from_utf8(child.output().unwrap().stderr).unwrap();
            assert!(said.contains("mutex_order::Blocking"), "{call}: {said}");
        }
    }
}
