//! The time and the random numbers for the ids of members.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::base::fork::PerProcess;
use crate::base::mutex::lock;
use crate::base::random::{fill, unique_id};
use crate::base::unix_time::unix_time;
use crate::lock::state::Arrival;

/// How many numbers to get from the system at once.
const BLOCK: usize = 64;

/// Random numbers that no id has used yet. A forked child gets its own, or it would make the same
/// ids as its parent.
static UNUSED: PerProcess<Mutex<Vec<u64>>> = PerProcess::new();

pub(super) fn clock() -> Arrival {
    Arrival::of(unix_time())
}

/// The time of day. Always later than all earlier results in this process, even if the clock was
/// set back.
pub(super) fn arrival() -> Arrival {
    static LATEST: AtomicU64 = AtomicU64::new(0);
    let now = clock().0;
    let next = |latest| now.max(latest + 1);
    let latest = LATEST.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| Some(next(it)));
    Arrival(latest.map_or(now, next))
}

/// A random number. Each acquire needs one, and a system call for each would take too long.
pub(super) fn random() -> u64 {
    let unused = UNUSED.get_or_make(|| Ok(Mutex::default()));
    let number = unused.ok().and_then(|(unused, _)| {
        let mut unused = lock(unused);
        if unused.is_empty() {
            refill(&mut unused);
        }
        unused.pop()
    });
    number.unwrap_or_else(|| unique_id() as u64)
}

fn refill(unused: &mut Vec<u64>) {
    let mut bytes = [0; BLOCK * 8];
    fill(&mut bytes);
    let (numbers, _) = bytes.as_chunks();
    unused.extend(numbers.iter().copied().map(u64::from_ne_bytes));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_arrivals_have_higher_ids() {
        let ids: Vec<_> = (0..20_000).map(|_| arrival().first_id()).collect();
        assert!(ids.is_sorted_by(|one, next| one < next));
    }

    #[test]
    fn no_number_comes_twice() {
        let drawn: std::collections::HashSet<_> = (0..BLOCK * 3).map(|_| random()).collect();
        assert_eq!(drawn.len(), BLOCK * 3);
    }
}
