//! The locks at which a client has just found a line. Most programs make a new lock object for each acquire, which would join
//! the lock channel only to leave it for the line.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};

use super::uptime::uptime;

/// How many locks are remembered at most. A wrong answer costs only round trips.
const PLACES: usize = 32;
/// The bits of a place that have the time, in eighths of a second. The others have a hash of the lock channel.
const TIME: u64 = 0xffff_ffff;
/// For how many eighths of a second a line is expected. After that, one acquire joins the lock channel to look again.
const REMEMBERED: u64 = 16;

#[derive(Default)]
pub(crate) struct BusyLocks([AtomicU64; PLACES]);

impl BusyLocks {
    /// Notes whether an acquire has found a line.
    pub(crate) fn note(&self, channel: &str, has_line: bool) {
        let (place, mark) = self.find(channel);
        if has_line {
            place.store(mark | ticks(), Ordering::Relaxed);
        } else if place.load(Ordering::Relaxed) & !TIME == mark {
            place.store(0, Ordering::Relaxed);
        }
    }

    pub(crate) fn has_line(&self, channel: &str) -> bool {
        let (place, mark) = self.find(channel);
        let noted = place.load(Ordering::Relaxed);
        noted & !TIME == mark && ticks().wrapping_sub(noted & TIME) < REMEMBERED
    }

    fn find(&self, channel: &str) -> (&AtomicU64, u64) {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(channel);
        (&self.0[hash as usize % PLACES], hash & !TIME)
    }
}

fn ticks() -> u64 {
    (uptime().as_millis() / 125) as u64 & TIME
}

#[test]
fn a_line_is_remembered_for_its_lock_until_it_is_gone() {
    let busy = BusyLocks::default();
    busy.note("jobs", true);
    let others = (0..1_000).map(|number| format!("job-{number}"));
    assert!(others.inspect(|other| busy.note(other, false)).all(|other| !busy.has_line(&other)));
    assert!(busy.has_line("jobs"));
    busy.note("jobs", false);
    assert!(!busy.has_line("jobs"));
}
