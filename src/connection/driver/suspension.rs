//! A signal handler or a debugger can suspend a caller while it owns the mutex of a connection. The keep-alive thread serves all
//! clients of the process, so it must not wait for that caller. After 20 ms it serves the other connections, and the acquires of
//! this client wait. A caller that is suspended with another mutex (of the timers, a lock object or the allocator) can still stop it.

use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Connection, Core, Guard, ServedBy};
use crate::base::mutex::lock_within;

/// How long the keep-alive thread waits for the mutex, and after how long it tries again.
pub(crate) const SUSPENDED_AFTER: Duration = Duration::from_millis(20);

impl Connection {
    /// Whether a call would have to wait for a suspended caller.
    pub(crate) fn is_blocked(&self) -> bool {
        self.lock_unless_blocked().is_none()
    }

    /// Locks the mutex for the keep-alive thread, or has that thread come back later.
    pub(super) fn lock_or_put_off(&self) -> Option<Guard<'_>> {
        let Some(core) = self.lock_unless_blocked() else {
            self.is_put_off.store(true, Ordering::Relaxed);
            self.keep_alive.put_off(self.key, &self.sockets, SUSPENDED_AFTER);
            return None;
        };
        let mut core = Guard::new(core);
        if self.is_put_off.swap(false, Ordering::Relaxed) {
            // While it could not get the mutex, the keep-alive thread stopped watching the timer and the sockets. Record that, so
            // that the next update sets them again.
            core.timer.set(None);
            if let ServedBy::KeepAlive(polled) = &mut core.served_by {
                *polled = None;
            }
        }
        Some(core)
    }

    /// Locks the mutex, or returns `None` if its owner seems suspended. Only the first call during a suspension waits, because a
    /// thousand acquires may ask in a row.
    fn lock_unless_blocked(&self) -> Option<MutexGuard<'_, Core>> {
        let was_blocked = self.was_blocked.load(Ordering::Relaxed);
        let core =
            lock_within(&self.core, if was_blocked { Duration::ZERO } else { SUSPENDED_AFTER });
        self.was_blocked.store(core.is_none(), Ordering::Relaxed);
        core
    }
}
