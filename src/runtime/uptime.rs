//! The clock of deadlines. Unlike [`Instant`](std::time::Instant), it goes on while the machine is
//! suspended.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::protocol::Uptime;

#[cfg(all(any(target_os = "linux", target_os = "android"), not(like_macos)))]
const CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
/// On macOS this clock goes on while the machine is suspended. On other systems it may stop.
#[cfg(not(all(any(target_os = "linux", target_os = "android"), not(like_macos))))]
const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;

/// The time since the start of the machine.
pub fn uptime() -> Uptime {
    // Call the C library, as `Instant` does, and not rustix, which bypasses it. Otherwise a tool
    // that replaces the C library's clocks, such as libfaketime, would change only one of the two
    // clocks.
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid place for the result.
    unsafe { libc::clock_gettime(CLOCK, &mut time) };
    let (seconds, nanos) =
        (time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0));
    Uptime::after_boot(Duration::new(seconds, nanos))
}

/// An uptime that only moves forward, and that threads share without a mutex.
#[derive(Debug, Default)]
pub struct AtomicUptime {
    nanos: AtomicU64,
}

impl AtomicUptime {
    /// Moves the uptime forward to `at`. An earlier `at` has no effect.
    pub(crate) fn advance(&self, at: Uptime) {
        self.nanos.fetch_max(at.since_boot().as_nanos().try_into().unwrap_or(0), Ordering::AcqRel);
    }

    pub(crate) fn reset(&self) {
        self.nanos.store(0, Ordering::Release);
    }

    pub(crate) fn get(&self) -> Uptime {
        Uptime::after_boot(Duration::from_nanos(self.nanos.load(Ordering::Acquire)))
    }
}

#[test]
fn a_shared_time_never_goes_back() {
    let (place, at) = (AtomicUptime::default(), uptime());
    place.advance(at);
    place.advance(at.saturating_sub(Duration::from_secs(1)));
    assert_eq!(place.get(), at);
}
