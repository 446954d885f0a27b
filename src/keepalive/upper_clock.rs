//! A clock that is never behind the monotonic clock, and takes half the time if a thread reads it in a loop.
//!
//! The coarse clock of the system cannot do this: on a virtual machine it is often behind by more than its tick. So each
//! thread keeps its last precise reading, and the time-stamp counter of the processor shows whether it is still recent.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};

use super::atomic_instant::ClockTime;
use crate::base::descriptors;

/// For how many ticks of the counter a reading is used.
const TICKS: u64 = 100_000;
/// How long these ticks take at most, in nanoseconds. That is a counter with 400 MHz, and real ones are much faster.
const MOST_AHEAD: u64 = 250_000;

static IS_TRUSTED: AtomicBool = AtomicBool::new(false);

/// Lets [`upper_time`] use the counter if Linux derives its own clocks from it. Linux does that only if the counter never
/// stops, and is the same on all processors. The first call reads a file.
pub(crate) fn prepare_upper_time() {
    const SOURCE: &str = "/sys/devices/system/clocksource/clocksource0/current_clocksource";
    static HAS_LOOKED: AtomicBool = AtomicBool::new(false);
    if cfg!(all(target_arch = "x86_64", not(miri))) && !HAS_LOOKED.swap(true, Ordering::Relaxed) {
        let _streams = descriptors::take_standard_streams();
        let is_source = std::fs::read(SOURCE).is_ok_and(|name| name == b"tsc\n");
        IS_TRUSTED.store(is_source, Ordering::Relaxed);
    }
}

/// The present time, or one that is later by at most 0.25 ms.
#[inline]
pub(crate) fn upper_time() -> ClockTime {
    thread_local! {
        static LAST: Cell<Option<(u64, ClockTime)>> = const { Cell::new(None) };
    }
    // The counter comes first. So a pause between the two readings only makes the result expire sooner.
    let Some(ticks) = counter() else { return ClockTime::now() };
    match LAST.get() {
        Some((then, time)) if ticks.wrapping_sub(then) < TICKS => time,
        _ => {
            let time = ClockTime(ClockTime::now().0 + MOST_AHEAD);
            LAST.set(Some((ticks, time)));
            time
        }
    }
}

#[cfg(target_arch = "x86_64")]
fn counter() -> Option<u64> {
    // SAFETY: each of these processors has the instruction, and the precise clock uses the counter too.
    IS_TRUSTED.load(Ordering::Relaxed).then(|| unsafe { std::arch::x86_64::_rdtsc() })
}

#[cfg(not(target_arch = "x86_64"))]
fn counter() -> Option<u64> {
    None
}

#[test]
fn the_time_is_never_behind_and_only_a_little_ahead() {
    prepare_upper_time();
    for pause_us in (0..1_000).step_by(10) {
        std::thread::sleep(std::time::Duration::from_micros(pause_us));
        for _ in 0..5_000 {
            let (before, time, after) = (ClockTime::now().0, upper_time().0, ClockTime::now().0);
            assert!((before..=after + MOST_AHEAD).contains(&time), "{before}, {time}, {after}");
        }
    }
}
