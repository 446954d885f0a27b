//! Judges the counts of a case. The limits are the same for each number of locks. Those of polls
//! and retries grow with the time that the run has taken, so a slow machine does not fail them.

use crate::program::Kind;
use crate::scene::{Outcome, SPARE_DESCRIPTORS};
use crate::table::{Kept, Row};

/// The holder and the standby.
const PROGRAMS: f64 = 2.0;
/// How much more each lock may cost in the large size than in the small one.
const TOLERANCE: f64 = 2.0;

struct Limit {
    what: &'static str,
    count: u64,
    allowed: f64,
}

fn limit(what: &'static str, count: u64, allowed: f64) -> Limit {
    Limit { what, count, allowed }
}

/// Describes each count that is too high. `small` is the outcome with a tenth of the locks.
pub fn faults(row: &Row, kind: Kind, large: &Outcome, small: Option<&Outcome>) -> Vec<String> {
    let mut judged = vec![(large.locks, budget(row, kind, large))];
    if let Some(small) = small {
        judged.push((small.locks, budget(row, kind, small)));
        judged.push((large.locks, growth(row, small, large)));
    }
    let mut faults = Vec::new();
    for (locks, limits) in judged {
        for Limit { what, count, allowed } in limits {
            if count as f64 > allowed {
                faults.push(format!(
                    "{locks} locks have {count} {what}, and {allowed:.0} are allowed"
                ));
            }
        }
    }
    faults
}

fn budget(row: &Row, kind: Kind, outcome: &Outcome) -> Vec<Limit> {
    let (cost, locks, seconds) = (outcome.cost, outcome.locks as f64, outcome.cost.seconds);
    let own_connections = if kind.shared { 0.0 } else { locks };
    // Only eight locks have their own connections at a time. Each may have its new socket, the one
    // that has failed, and that of a lost hold, which stays for the grace.
    let sockets_of_locks = 3.0 * own_connections.min(8.0);
    let connects_for_lists = PROGRAMS * seconds;
    let connects = row.connects_per_lock as f64 * own_connections.max(1.0)
        + row.connects_per_second as f64 * outcome.recovery.as_secs_f64()
        + connects_for_lists;
    let joins = row.joins_per_lock_and_second as f64 * seconds;
    let is_kept = row.kept == Kept::All || row.kept == Kept::WithReconnect && kind.reconnect;
    vec![
        limit(
            "commands",
            cost.work.commands,
            (200.0 + 15.0 * joins) * locks + (30.0 * locks + 300.0) * seconds,
        ),
        limit(
            "bytes",
            cost.work.bytes,
            (15e3 + 2e3 * joins) * locks
                + (2e3 * locks + 100e3) * seconds
                + bytes_of_full_lists(row, outcome),
        ),
        limit("searches of all keys", cost.work.key_searches, 0.0),
        limit("connects", cost.connects, connects + joins * own_connections),
        limit("thread starts", cost.thread_starts, row.thread_starts_per_second as f64 * seconds),
        limit("threads", outcome.threads, row.threads as f64),
        limit("look-ups at a time", outcome.lookups, 10.0),
        limit("descriptors", outcome.descriptors, sockets_of_locks + SPARE_DESCRIPTORS as f64),
        limit("losses", outcome.losses, if is_kept { 0.0 } else { PROGRAMS * locks }),
        limit("keys left", outcome.keys, 2.0 * locks + 16.0),
    ]
}

/// Only the large size has neighbours. So this fails if the cost of a lock grows with them, or with
/// the other locks.
fn growth(row: &Row, small: &Outcome, large: &Outcome) -> Vec<Limit> {
    let longer = (large.cost.seconds / small.cost.seconds).max(1.0);
    let factor = TOLERANCE * longer * large.locks as f64 / small.locks as f64;
    let (few, many) = (small.cost.work, large.cost.work);
    vec![
        limit("commands, compared with a tenth", many.commands, factor * few.commands as f64),
        limit(
            "bytes, compared with a tenth",
            many.bytes,
            factor * few.bytes as f64 + bytes_of_full_lists(row, large),
        ),
    ]
}

/// The one cost that may grow with the clients of other programs.
fn bytes_of_full_lists(row: &Row, outcome: &Outcome) -> f64 {
    let allowed = if row.has_new_holders { PROGRAMS * outcome.cost.seconds } else { 0.0 };
    allowed.min(outcome.cost.work.client_lists as f64) * outcome.list_bytes as f64
}
