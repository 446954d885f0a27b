//! Clients with different numbers of permits at one semaphore.

use portalock::{LockOptions, Status};

use super::{await_view, held, waiting};
use crate::support::recipes::{check_mixed_requests, options, semaphore};
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, status, wait};

fn resizable() -> LockOptions {
    options("resizable").resizable(true).clone()
}

#[test]
fn each_client_takes_only_slots_below_its_own_number() {
    let server = Server::start();
    let own = client(&server.url());
    let permit = |permits| client(&server.url()).semaphore("gpu", permits, resizable());
    let holders = [2, 3, 3].map(|permits| held(permit(permits)));
    await_view(&own, "gpu", 3, &[0, 1, 2], 0);
    assert_eq!(status(permit(3).unwrap().try_acquire()), Status::Locked);
    // No lock stands for all holders.
    let error = failure(own.evict("gpu", LONG));
    assert!(error.message().ends_with("to \"gpu-permit-2\""), "{error}");

    holders[2].release_wait(LONG).unwrap();
    assert_eq!(status(permit(2).unwrap().try_acquire()), Status::Locked);
    let small = waiting(permit(2));
    await_view(&own, "gpu", 3, &[0, 1], 1);
    holders[1].release().unwrap();
    assert!(wait_until(LONG, || small.slot() == Some(1)));
    await_view(&own, "gpu", 2, &[0, 1], 0);
}

#[test]
fn without_the_option_another_number_stays_an_error() {
    let server = Server::start();
    let own = client(&server.url());
    let _holder = held(client(&server.url()).semaphore("gpu", 3, resizable()));
    for (permits, take) in [(2, 1), (4, 1), (4, 2)] {
        let fixed = own.semaphore("gpu", permits, options("fixed").take(take).unwrap().clone());
        let error = failure(fixed.unwrap().acquire(wait(10_000)));
        assert!(error.status() == Status::Invalid && error.message().contains("3 perm"), "{error}");
    }
    semaphore(&own, "gpu", 3).acquire(wait(10_000)).unwrap();
}

#[test]
fn requests_of_several_sizes_keep_exclusion_in_memory() {
    check_mixed_requests("memory://mixed", &options("mixed"));
}
