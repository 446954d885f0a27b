//! What follows from the counts of `PUBSUB NUMSUB`.
//!
//! A count can be too high: Valkey 9 adds a memory address to it while it resizes a channel's table of subscribers.
//! No server counts too few, or counts subscribers on an empty channel. So a count is always safe as an upper limit,
//! but only a right one may be subtracted, or awaited as a number of answers.

use crate::protocol::{Called, Front};

/// Higher counts are wrong: no server has so many connections. A count to which Valkey has added a memory address is always
/// higher, because the heap of a process begins above this number. `call.lua` and `writers_ping.lua` have the same limit.
pub(crate) const COUNT_LIMIT: u64 = 1 << 22;
/// Replaces a wrong count on which no grant depends. The number makes the lock look busy. It is not higher, because waiters in
/// the line slow down as the number of waiters grows.
const GUESS: u64 = 8;
/// What a waiter in the line assumes if a call returns no usable counts.
pub(super) const UNKNOWN_FRONT: Front =
    Front { length: None, seated: GUESS as u32, members: GUESS as u32, called: None };

/// The count, unless it is wrong.
pub(super) fn exact(count: u64) -> Option<u64> {
    (count < COUNT_LIMIT).then_some(count)
}

/// The number of members whose answers a reader needs: the writers, and the reader itself. `None` if the counts are wrong.
pub(super) fn without_other_readers(members: u64, readers: u64) -> Option<u64> {
    let writers = exact(members)?.checked_sub(exact(readers)?)?;
    Some(writers + readers.min(1))
}

/// The count, or a guess if it is wrong. No grant may depend on this number.
pub(super) fn estimate(count: u64) -> u64 {
    exact(count).unwrap_or(GUESS)
}

/// The number of readers other than the one that has counted. No grant may depend on this number.
pub(super) fn estimate_other_readers(readers: u64) -> u32 {
    estimate(readers).saturating_sub(1) as u32
}

/// What a call to the line has found, from the counts of the line, the seats and the lock channel.
pub(super) fn estimate_front(counts: [u64; 3], called: Option<Called>) -> Front {
    let [length, seated, members] = counts.map(|count| exact(count).map(|count| count as u32));
    Front {
        length,
        seated: seated.unwrap_or(UNKNOWN_FRONT.seated),
        members: members.unwrap_or(UNKNOWN_FRONT.members),
        called,
    }
}

/// The members that are not readers. No grant may depend on this number.
pub(super) fn estimate_writers(members: u64, readers: u64) -> u64 {
    exact(members).and_then(|members| members.checked_sub(readers)).unwrap_or(estimate(members))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRONG: u64 = 139_858_620_478_471;

    #[test]
    fn only_right_counts_are_subtracted() {
        assert_eq!(without_other_readers(9, 8), Some(2));
        assert_eq!(without_other_readers(8, 8), Some(1));
        assert_eq!(without_other_readers(0, 0), Some(0));
        for (members, readers) in [(9, WRONG), (WRONG, 7), (WRONG, WRONG), (2, 3)] {
            assert_eq!(without_other_readers(members, readers), None);
            assert!((1..=9).contains(&estimate_writers(members, readers)));
        }
    }
}
