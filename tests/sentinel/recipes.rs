//! Semaphores, lock sets, elections, the list and evictions behind sentinels.

use portalock::Term;

use crate::support::recipes::{await_leader, candidate, check_all};
use crate::support::sentinel::Estate;
use crate::{LONG, client};

#[test]
fn recipes_keep_exclusion_and_a_candidate_follows_the_master() {
    let estate = Estate::start();
    check_all(&estate.url());

    let (_election, terms) = candidate(&client(&estate.url()), "jobs", "only");
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
    estate.hand_over();
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Lost(_))));
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
    estate.await_master(&estate.servers[1]);
    await_leader(&client(&estate.url()).watch_leader("jobs").unwrap(), "only");
}
