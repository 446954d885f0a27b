//! Recipes with the option `reconnect`.

use std::time::{Duration, Instant};

use portalock::{LockOptions, LossReason, Mode, Status, Wait};

use super::{await_view, held, reset};
use crate::support::locks::watch;
use crate::support::proxy::Proxy;
use crate::support::recipes::{await_leader, check_mixed_requests};
use crate::support::reconnect::{GRACE, options, settled};
use crate::support::wait_until;
use crate::{LONG, client, lock, ms, status};

/// Options for a holder that can stay away for the whole test.
fn patient(label: &str) -> LockOptions {
    options().label(label).unwrap().session_timeout(Duration::from_secs(60)).unwrap().clone()
}

#[test]
fn holders_that_are_away_are_shown_and_keep_exclusion() {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let (far, own) = (client(&proxy.url()), client(&server.url()));
    let _leader = held(far.lock("leader", patient("far")));
    let _permit = held(far.semaphore("gpu", 2, patient("far")));
    proxy.hold();
    reset(&server);

    let listed = own.list("*", LONG).unwrap();
    assert!(listed.iter().map(|lock| &lock.name).eq([
        "gpu",
        "gpu-permit-0",
        "gpu-permits-2",
        "leader"
    ]));
    assert!(listed.iter().all(|lock| (lock.holders.len(), lock.waiters, lock.silent) == (1, 0, 0)));
    assert_eq!(own.list("l*", LONG).unwrap(), listed[3..]);
    let permits = own.permits("gpu", LONG).unwrap();
    assert_eq!((permits.total, permits.in_use(), permits.members[0].away), (Some(2), 1, true));
    assert_eq!(status(own.evict("gpu", LONG)), Status::Invalid);
    assert_eq!(status(own.evict("leader", LONG)), Status::Unclear);

    // This waiter is alone on the lock channel, and still does not lead.
    let next = own.lock("leader", patient("next")).unwrap();
    next.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    assert!(wait_until(LONG, || own.list("leader", LONG).unwrap()[0].waiters == 1));
    await_leader(&own.watch_leader("leader").unwrap(), "far");

    let [second, third] = [(); 2].map(|()| own.semaphore("gpu", 2, patient("near")).unwrap());
    second.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(second.slot(), Some(1));
    assert_eq!(status(third.try_acquire()), Status::Locked);
}

#[test]
fn requests_of_several_sizes_keep_exclusion() {
    let server = settled();
    check_mixed_requests(&server.url(), &patient("mixed"));
}

#[test]
fn several_permits_return_and_keep_exclusion_beside_a_smaller_number() {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let (far, own) = (client(&proxy.url()), client(&server.url()));
    let taking = |take| patient("gpu").resizable(true).take(take).unwrap().clone();
    let small = held(own.semaphore("gpu", 2, taking(1)));
    let large = held(far.semaphore("gpu", 4, taking(3)));
    proxy.hold();
    reset(&server);
    assert!(wait_until(LONG, || own.stats().unwrap().returns == 1));
    let found = own.permits("gpu", LONG).unwrap();
    assert!(found.members.iter().map(|member| member.away).eq([false, true, true, true]));
    await_view(&own, "gpu", 4, &[0, 1, 2, 3], 0);

    small.release_wait(LONG).unwrap();
    let next = own.semaphore("gpu", 4, taking(2)).unwrap();
    assert_eq!(status(next.try_acquire()), Status::Locked);
    proxy.resume();
    assert!(wait_until(LONG, || far.stats().unwrap().returns == 1));
    assert_eq!(large.slots(), [1, 2, 3]);
    large.release_wait(LONG).unwrap();
    next.acquire(Wait::For(LONG)).unwrap();
}

#[test]
fn one_place_with_a_reservation_shows_as_the_plain_lock() {
    let server = settled();
    let own = client(&server.url());
    let place = held(client(&server.url()).places("job", 1, options()));
    let (found, losses) = (own.permits("job", LONG).unwrap(), watch(&place));
    assert_eq!((found.total, found.in_use(), found.members.len()), (None, 0, 1));
    assert_eq!(own.evict("job", LONG).unwrap().holders.len(), 1);
    assert_eq!(losses.recv_timeout(LONG).unwrap().1.reason, LossReason::Evicted);
}

#[test]
fn permits_and_sets_return_and_keep_exclusion() {
    let server = settled();
    let (own, other) = (client(&server.url()), client(&server.url()));
    let set = held(own.lock_set([("a", Mode::Exclusive), ("b", Mode::Shared)], options()));
    let permit = held(own.semaphore("gpu", 1, options()));
    reset(&server);
    assert_eq!(status(lock(&other, "b").try_acquire()), Status::Locked);
    assert_eq!(status(other.semaphore("gpu", 1, options()).unwrap().try_acquire()), Status::Locked);
    assert!(wait_until(LONG, || own.stats().unwrap().returns == 2));
    for whole in &[set, permit] {
        whole.release_wait(LONG).unwrap();
    }
    assert_eq!(other.list("*", LONG).unwrap(), []);
}

#[test]
fn a_reset_is_no_eviction_and_an_eviction_keeps_exclusion_for_the_grace() {
    let server = settled();
    let own = client(&server.url());
    let holder = held(own.lock("job", patient("hangs")));
    let losses = watch(&holder);
    let presence = format!("job-{}", holder.holder_id().unwrap());
    server.run::<u64>(&["PUBLISH", &presence, r#"{"message":"evict"}"#]);
    assert!(wait_until(LONG, || server.client_names().iter().any(|n| n.ends_with("~witness"))));
    reset(&server);
    assert!(wait_until(LONG, || own.stats().unwrap().returns == 1));
    assert!(losses.recv_timeout(ms(400)).is_err());

    let (other, begun) = (client(&server.url()), Instant::now());
    assert_eq!(other.evict("job", LONG).unwrap().holders.len(), 1);
    assert_eq!(losses.recv_timeout(LONG).unwrap().1.reason, LossReason::Evicted);
    // Long before the reservation would expire.
    held(other.lock("job", options()));
    assert!(begun.elapsed() >= GRACE);
}

#[test]
fn a_least_hold_keeps_exclusion_through_a_reset() {
    let server = settled();
    let (own, other) = (client(&server.url()), client(&server.url()));
    for (name, mut options, is_reset) in [("a", patient("cron"), false), ("b", options(), true)] {
        let begun = Instant::now();
        held(own.lock(name, options.hold_at_least(ms(500)).unwrap().clone())).release().unwrap();
        own.flush(LONG).unwrap();
        if is_reset {
            reset(&server);
        }
        lock(&other, name).acquire(Wait::For(LONG)).unwrap();
        assert!(begun.elapsed() >= ms(500));
    }
}

#[test]
fn no_try_is_refused_while_the_slot_of_an_absent_holder_looks_free() {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let _away = held(client(&proxy.url()).semaphore("gpu", 8, patient("away")));
    proxy.hold();
    reset(&server);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            let permit = client(&server.url()).semaphore("gpu", 8, patient("near")).unwrap();
            scope.spawn(move || {
                for _ in 0..20 {
                    permit.try_acquire().unwrap();
                    assert_ne!(permit.slot(), Some(0));
                    permit.release_wait(LONG).unwrap();
                }
            });
        }
    });
}
