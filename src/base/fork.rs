//! Detects forks, delays them during look-ups of host names, closes the sockets that a child inherits, and gives each process its
//! own copy of global values.

use std::cell::UnsafeCell;
use std::os::fd::RawFd;
use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, Once};
use std::time::{Duration, Instant};

use super::error::{Error, Result, Status};
use super::mutex::lock;

/// A fork waits for a look-up until the look-up has run for this time. A slower one waits for a name server, and holds no mutex
/// meanwhile. The manual states this number.
const LOOKUP_TIME: Duration = Duration::from_millis(100);
/// How often a fork checks whether the look-ups have ended.
const CHECK_INTERVAL: Duration = Duration::from_micros(200);

static GENERATION: AtomicU32 = AtomicU32::new(0);
static WATCH: Once = Once::new();

/// The open sockets of this process. A thread that opens or closes a socket holds the mutex meanwhile, and so
/// does a fork. So the copy of the list in the child is complete.
static SOCKETS: Mutex<Vec<RawFd>> = Mutex::new(Vec::new());
/// When the latest look-up began. A fork holds the mutex, so that no look-up begins meanwhile.
static LATEST_LOOKUP: Mutex<Option<Instant>> = Mutex::new(None);
/// How many values of `RunningLookup` exist.
static RUNNING_LOOKUPS: AtomicU32 = AtomicU32::new(0);
static FORKING: Forking = Forking(UnsafeCell::new(None));

/// Keeps the guards from the handler before a fork until the handler after it.
struct Forking(UnsafeCell<Option<Guards>>);

struct Guards {
    sockets: MutexGuard<'static, Vec<RawFd>>,
    _latest_lookup: MutexGuard<'static, Option<Instant>>,
}

// SAFETY: only the fork handlers below use the cell, and only while they hold the mutex of `SOCKETS`.
unsafe impl Sync for Forking {}

pub(crate) fn sockets() -> MutexGuard<'static, Vec<RawFd>> {
    lock(&SOCKETS)
}

/// Delays forks while it exists, for at most `LOOKUP_TIME` from its beginning. The system's resolver has mutexes that a fork does
/// not reset. If one of them is locked during the fork, the child hangs in its first look-up.
pub(crate) struct RunningLookup(());

impl RunningLookup {
    /// Blocks while another thread forks.
    pub(crate) fn begin() -> Self {
        install_handlers();
        let mut latest = lock(&LATEST_LOOKUP);
        *latest = Some(Instant::now());
        RUNNING_LOOKUPS.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for RunningLookup {
    fn drop(&mut self) {
        RUNNING_LOOKUPS.fetch_sub(1, Ordering::Release);
    }
}

fn await_lookups(latest: Instant) {
    // `sleep` would let `pthread_cancel` end the thread inside `fork`. A condition variable does not, at least on Linux.
    let (mutex, never_notified) = (Mutex::new(()), Condvar::new());
    while RUNNING_LOOKUPS.load(Ordering::Acquire) > 0 && latest.elapsed() < LOOKUP_TIME {
        drop(never_notified.wait_timeout(lock(&mutex), CHECK_INTERVAL));
    }
}

fn install_handlers() {
    // SAFETY: the handlers do only what is allowed in the child of a process with several threads.
    WATCH.call_once(|| unsafe {
        libc::pthread_atfork(Some(before_fork), Some(in_parent), Some(in_child));
    });
}

extern "C" fn before_fork() {
    let latest_lookup = lock(&LATEST_LOOKUP);
    if let Some(latest) = *latest_lookup {
        await_lookups(latest);
    }
    // Lock the sockets only after the wait, because the keep-alive thread needs them.
    let guards = Guards { sockets: sockets(), _latest_lookup: latest_lookup };
    // SAFETY: this thread holds the mutex; see `Forking`.
    unsafe { *FORKING.0.get() = Some(guards) };
}

extern "C" fn in_parent() {
    // SAFETY: as above.
    drop(unsafe { (*FORKING.0.get()).take() });
}

/// Closes the child's copies of the sockets. Otherwise the parent's locks would stay held after the parent's
/// death, as long as the child lives. The close sends nothing to the server, because the parent still has the
/// sockets open.
extern "C" fn in_child() {
    GENERATION.fetch_add(1, Ordering::Relaxed);
    RUNNING_LOOKUPS.store(0, Ordering::Relaxed);
    // SAFETY: only the thread that holds the mutex of `SOCKETS` uses this cell. The thread that forked has locked it in
    // `before_fork`, and is the one that continues in the child.
    let guards = unsafe { (*FORKING.0.get()).take() };
    let Some(mut guards) = guards else {
        return;
    };
    for socket in guards.sockets.drain(..) {
        // SAFETY: this is the child's copy, and nothing in the child uses it; see `OwnSocket`.
        unsafe { libc::close(socket) };
    }
}

/// The number of forks that lead to a process. An object with another number was made by a parent of this
/// process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Generation(u32);

impl Generation {
    /// Returns the generation of this process. The first call installs the handlers that count forks.
    pub(crate) fn now() -> Self {
        install_handlers();
        Self(GENERATION.load(Ordering::Relaxed))
    }

    pub(crate) fn number(self) -> u32 {
        self.0
    }

    /// Returns whether this process made the object.
    pub(crate) fn is_ours(self) -> bool {
        self.0 == GENERATION.load(Ordering::Relaxed)
    }

    /// Fails with `Forked` unless this process made the object.
    pub(crate) fn check(self) -> Result<()> {
        if self.is_ours() {
            return Ok(());
        }
        let text = "a parent of this process made it before the fork; make a new client";
        Err(Error::new(Status::Forked, text))
    }
}

/// A value that each process makes when it first needs it, and keeps until it ends.
///
/// `PerProcess` uses no mutex, because one that another thread holds during a fork stays locked in the child. The child never
/// drops the value of its parent, because the destructor could change something that both processes share.
pub(crate) struct PerProcess<T: 'static>(AtomicPtr<(Generation, T)>);

impl<T: Send + Sync> PerProcess<T> {
    pub(crate) const fn new() -> Self {
        Self(AtomicPtr::new(ptr::null_mut()))
    }

    /// Returns the value of this process if there is one and `fit` accepts it, and else makes a new one. The second result is
    /// `true` if this call made the value.
    pub(crate) fn get_or_make(
        &self,
        fit: impl Fn(&T) -> bool,
        make: impl FnOnce() -> Result<T>,
    ) -> Result<(&'static T, bool)> {
        let current = self.0.load(Ordering::Acquire);
        if let Some(value) = Self::ours(current).filter(|value| fit(value)) {
            return Ok((value, false));
        }
        let new = Box::into_raw(Box::new((Generation::now(), make()?)));
        let swapped = self.0.compare_exchange(current, new, Ordering::AcqRel, Ordering::Acquire);
        match swapped {
            // SAFETY: the value is new, and is never freed from now on.
            Ok(_) => Ok((unsafe { &(*new).1 }, true)),
            Err(first) => {
                // SAFETY: no other thread has seen the pointer.
                drop(unsafe { Box::from_raw(new) });
                let lost = || {
                    Error::new(Status::Internal, "two threads made the same value at the same time")
                };
                Self::ours(first).map(|value| (value, false)).ok_or_else(lost)
            }
        }
    }

    fn ours(pointer: *mut (Generation, T)) -> Option<&'static T> {
        // SAFETY: the pointer is NULL, or leads to a value that is never freed.
        let (generation, value) = unsafe { pointer.as_ref() }?;
        generation.is_ours().then_some(value)
    }
}
