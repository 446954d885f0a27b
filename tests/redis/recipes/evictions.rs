//! An eviction succeeds only if no hold from before it is left.

use std::thread::{self};
use std::time::Instant;

use portalock::{Lock, LockOptions, LossReason, Mode, Status, Wait};

use super::{far_from, held};
use crate::support::locks::watch;
use crate::support::proxy::Proxy;
use crate::support::recipes::{GRACE, options};
use crate::support::reconnect::settled;
use crate::support::timing::is_exact;
use crate::support::{Server, wait_until};
use crate::{LONG, client, failure, lock, ms, status};

fn reader(url: &str, options: &mut LockOptions) -> Lock {
    held(client(url).lock("cache", options.mode(Mode::Shared).clone()))
}

#[test]
fn a_reader_that_pauses_is_evicted_and_one_that_comes_later_is_not() {
    let server = Server::with(&[]);
    let proxy = Proxy::before(server.port());
    let prompt = reader(&server.url(), &mut options("prompt"));
    let paused = reader(&proxy.url(), options("paused").session_timeout(LONG).unwrap());
    proxy.hold();
    thread::scope(|scope| {
        let evicting = scope.spawn(|| client(&server.url()).evict("cache", LONG).unwrap());
        assert!(wait_until(LONG, || !prompt.is_held()));
        let later = reader(&server.url(), &mut options("later"));
        proxy.resume();
        let labels = evicting.join().unwrap().holders.into_iter().map(|one| one.label.unwrap());
        assert_eq!(labels.collect::<Vec<_>>(), ["prompt", "paused"]);
        assert!(!paused.is_held());
        later.verify(LONG).unwrap();
    });
}

#[test]
fn a_silent_subscriber_makes_the_eviction_of_readers_unclear() {
    let server = Server::with(&[]);
    let _reader = reader(&server.url(), &mut options("reader"));
    let mut connection = server.connection();
    let mut silent = connection.as_pubsub();
    silent.subscribe("cache").unwrap();
    let error = failure(client(&server.url()).evict("cache", ms(1_000)));
    assert_eq!(error.status(), Status::Unclear, "{error}");
}

fn evict_from_afar(parameters: &str) {
    let server = Server::with(&[]);
    let proxy = far_from(&server, ms(200));
    let url = proxy.url() + parameters;
    let holder = held(client(&url).lock("job", options("far")));
    let (losses, begun) = (watch(&holder), Instant::now());
    assert_eq!(client(&url).evict("job", LONG).unwrap().holders.len(), 1);
    // On a slow machine the witness may come too late, and the operator ends the holder's
    // connection instead.
    let reason = losses.recv_timeout(LONG).unwrap().1.reason;
    assert!(reason == LossReason::Evicted || !is_exact(), "{reason:?}");
    assert_eq!(status(holder.check()), Status::Lost);
    let lists = server.command_counts().get("client|list").copied().unwrap_or(0);
    assert!(u128::from(lists) <= begun.elapsed().as_millis() / 200, "{lists} lists");
}

#[test]
fn a_far_operator_evicts_a_far_holder_with_one_list_in_flight() {
    evict_from_afar("");
}

#[test]
fn a_far_operator_finds_a_witness_that_took_long_to_log_in() {
    evict_from_afar("?protocol=resp2");
}

#[test]
fn a_holder_with_an_outdated_password_is_evicted_and_exclusion_holds_for_its_grace() {
    let server = Server::with(&[("requirepass", "old")]);
    let outdated = client(&server.tcp_url().replace("://", "://:old@"));
    let holder =
        held(outdated.lock("job", options("old").session_timeout(ms(1_500)).unwrap().clone()));
    let permit = held(outdated.semaphore("gpu", 1, options("old")));
    let losses = watch(&holder);
    server.run::<()>(&["CONFIG", "SET", "requirepass", "new"]);
    let operator = client(&server.tcp_url().replace("://", "://:new@"));
    thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            lock(&operator, "job").acquire(Wait::For(LONG)).unwrap();
            Instant::now()
        });
        // The other locks of a shared connection would get no grace.
        let shared = scope.spawn(|| failure(operator.evict("gpu-permit-0", ms(3_500))));
        assert!(wait_until(LONG, || operator.holders("job", LONG).unwrap().len() == 2));
        assert_eq!(operator.evict("job", LONG).unwrap().holders.len(), 1);
        let (lost, _) = losses.recv_timeout(LONG).unwrap();
        assert!(waiter.join().unwrap() >= lost + GRACE);
        let error = shared.join().unwrap();
        assert!(error.status() == Status::Unclear && error.message().contains("log in"), "{error}");
    });
    permit.verify(LONG).unwrap();
}

#[test]
fn the_name_for_all_holders_of_a_semaphore_ends_the_periods_of_its_slots() {
    let server = Server::with(&[]);
    let permit = |options: LockOptions| client(&server.url()).semaphore("gpu", 3, options);
    let daily = |label| held(permit(options(label).hold_at_least(LONG * 10).unwrap().clone()));
    let ended = daily("ended");
    ended.verify(LONG).unwrap();
    assert!(server.kill_client(&server.shared_connections()[0]));
    let [released, working] = ["released", "working"].map(daily);
    for one in [&released, &working] {
        one.verify(LONG).unwrap();
    }
    released.release().unwrap();

    let evicted = client(&server.url()).evict("gpu-permits-3", LONG).unwrap();
    let mut labels: Vec<_> = evicted.holders.into_iter().map(|one| one.label.unwrap()).collect();
    labels.sort();
    assert_eq!(labels, ["ended", "released", "working"]);
    let _all = [(); 3].map(|()| held(permit(options("next"))));
}

#[test]
fn a_holder_with_a_reservation_that_stands_still_is_reaped() {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let _holder = held(client(&proxy.url()).lock("job", crate::support::reconnect::options()));
    proxy.hold();
    assert_eq!(client(&server.url()).evict("job", ms(2_000)).unwrap().reaped, 1);
}

#[test]
fn the_next_holder_of_a_place_stays_if_the_period_runs_out_during_the_eviction() {
    let server = Server::with(&[]);
    let proxy = Proxy::before(server.port());
    let place = |url: &str, period, timeout| {
        let mut options = options("job");
        options.hold_at_least(period).unwrap().session_timeout(timeout).unwrap();
        client(url).places("job", 1, options)
    };
    let stopped = held(place(&proxy.url(), ms(2_000), ms(3_000)));
    stopped.verify(LONG).unwrap();
    let next = place(&server.url(), LONG, LONG).unwrap();
    next.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    proxy.hold();
    client(&far_from(&server, ms(50)).url()).evict("job", LONG).unwrap();
    assert!(wait_until(LONG, || next.is_held()));
    next.verify(LONG).unwrap();
}

#[test]
fn an_eviction_that_fails_leaves_no_half_of_a_period() {
    let server = settled();
    let proxy = Proxy::before(server.port());
    let mut options = options("job");
    options.reconnect(true).hold_at_least(LONG * 10).unwrap().session_timeout(LONG * 2).unwrap();
    let away = held(client(&proxy.url()).places("job", 1, options));
    away.verify(LONG).unwrap();
    proxy.hold();
    server.run::<()>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    let client = client(&server.url());
    assert_eq!(status(client.evict("job", LONG)), Status::Unclear);
    let periods = client.list("*", LONG).unwrap().into_iter().flat_map(|lock| lock.periods);
    assert_eq!(Vec::from_iter(periods), [None, None]);
    proxy.resume();
}
