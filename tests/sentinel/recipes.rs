//! Semaphores, lock sets, elections, the list and evictions behind sentinels.

use crate::support::recipes::{check_all, check_failover};
use crate::support::sentinel::Estate;

#[test]
fn recipes_keep_exclusion_and_follow_the_master() {
    let estate = Estate::start();
    check_all(&estate.url());
    check_failover(&estate.url(), "moved-", || estate.hand_over());
}
