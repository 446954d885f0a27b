//! A period when another server becomes the master.

use portalock::Status;

use crate::LONG;
use crate::support::periods::{job, leave_job};
use crate::support::sentinel::Estate;
use crate::support::wait_until;

#[test]
fn a_job_runs_once_in_a_period_that_a_replica_takes_over() {
    let mut estate = Estate::start().with_one_candidate();
    let url = estate.url();
    leave_job(&url, "unused");
    assert_eq!([job(&url, "report"), job(&url, "report")], [Ok(()), Err(Status::Locked)]);
    assert!(wait_until(LONG, || estate.servers[1].run(&["EXISTS", "report-lock-hold"])));
    estate.servers[0].kill();
    estate.await_master(&estate.servers[1]);
    assert_eq!([job(&url, "report"), job(&url, "unused")], [Err(Status::Locked), Ok(())]);
}
