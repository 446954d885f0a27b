//! What follows from the counts of `PUBSUB NUMSUB`.
//!
//! A count can be too high: Valkey 9 adds a memory address to it while it resizes a channel's table
//! of subscribers. No server counts too few, or counts subscribers on an empty channel. So a count
//! is always safe as an upper limit, but only a right one may be subtracted, or awaited as a number
//! of answers.

use crate::protocol::{Called, Front};

/// A count of subscribers that reaches this number is wrong: no server has so many connections.
/// Valkey 9 sometimes adds a memory address to a count by mistake. The limit always catches that,
/// because the heap of a process begins above it. `call.lua` and `writers_ping.lua` have the same
/// limit.
pub(crate) const COUNT_LIMIT: u64 = 1 << 22;
/// The number of subscribers to assume if the server's count is impossibly high, and no grant
/// depends on it. It is high enough to make the lock look busy. It is not higher, because waiters
/// in the line act less often when they see more waiters.
const GUESS: u64 = 8;
/// What a waiter in the line assumes if the reply to its call has no usable counts of waiters,
/// seats and members: the lock is busy, and nobody was called.
pub(super) const UNKNOWN_FRONT: Front =
    Front { length: None, seated: GUESS as u32, members: GUESS as u32, called: None };

/// Returns a count of subscribers, or `None` if it is impossibly high. Valkey can add a memory
/// address to a count.
pub(super) fn exact(count: u64) -> Option<u64> {
    (count < COUNT_LIMIT).then_some(count)
}

/// The number of members whose answers a reader needs: the writers, and the reader itself. `None`
/// if the counts are wrong.
pub(super) fn without_other_readers(members: u64, readers: u64) -> Option<u64> {
    let writers = exact(members)?.checked_sub(exact(readers)?)?;
    Some(writers + readers.min(1))
}

/// Returns a count of subscribers, or a fixed guess if the count is impossibly high, as it can be
/// on Valkey 9. No grant may depend on the result.
pub(super) fn estimate(count: u64) -> u64 {
    exact(count).unwrap_or(GUESS)
}

/// The number of readers other than the one that has counted. No grant may depend on this number.
pub(super) fn estimate_other_readers(readers: u64) -> u32 {
    estimate(readers).saturating_sub(1) as u32
}

/// Builds the result of a call from the server's counts of the waiters in the line, the taken seats
/// and the members. An impossibly high count becomes `None` for the line, and a guess for the other
/// two.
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
