//! Mutexes that work after a panic.

use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

/// About how long a running thread keeps a mutex. `lock_within` spins for this time, and then
/// sleeps in steps of this time.
const SPIN_TIME: Duration = Duration::from_micros(20);

/// Locks a mutex, also if a thread has panicked while it held it. Only for data that is valid at
/// every moment.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Like [`lock`], but returns `None` if the mutex is still locked after `limit`. The standard mutex
/// has no timed wait, so this one polls.
pub(crate) fn lock_within<T>(mutex: &Mutex<T>, limit: Duration) -> Option<MutexGuard<'_, T>> {
    let mut begun = None;
    loop {
        match mutex.try_lock() {
            Ok(guard) => return Some(guard),
            Err(TryLockError::Poisoned(poisoned)) => return Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => {}
        }
        match begun.get_or_insert_with(Instant::now).elapsed() {
            waited if waited >= limit => return None,
            waited if waited < SPIN_TIME => std::hint::spin_loop(),
            _ => std::thread::sleep(SPIN_TIME),
        }
    }
}
