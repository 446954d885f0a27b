//! The parameter `max_pause` fixes the reservation time, whatever the sentinels' settings are.

use std::time::Duration;

use portalock::{Client, LockOptions, Mode, Severity, Status, Wait};

use crate::support::nowhere::closed_port;
use crate::support::reconnect::holds::{Hold, outlive_the_change};
use crate::support::reconnect::settle;
use crate::support::sentinel::{Estate, MASTER};
use crate::{LONG, client};

/// Starts sentinels with which the usual pause would outlast every wait of a test.
fn slow_estate() -> Estate {
    let estate = Estate::with(&[], &format!("sentinel down-after-milliseconds {MASTER} 600000"));
    settle(&estate.servers[0]);
    estate
}

fn reconnecting() -> LockOptions {
    LockOptions::new().reconnect(true).fencing_clock(true).clone()
}

#[test]
fn holds_outlive_a_planned_failover_and_the_pause_ends_after_max_pause() {
    let estate = slow_estate();
    let url = format!("{}?max_pause=14", estate.url());
    let holds = Hold::all(&url, "jobs", &reconnecting());
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    outlive_the_change(&url, "free", &holds);
}

#[test]
fn a_reservation_lasts_for_max_pause_unless_reservation_time_is_longer() {
    let estate = slow_estate();
    for (name, more, seconds) in [("short", "", 100), ("long", "&reservation_time=200", 200)] {
        let url = format!("{}?max_pause=100{more}", estate.url());
        let lock = client(&url).lock(name, reconnecting()).unwrap();
        lock.acquire(Wait::For(LONG)).unwrap();
        let life: u64 = estate.servers[0].run(&["TTL", &format!("{name}-lock-hold")]);
        assert!((seconds - 50..=seconds).contains(&life), "{name}: {life} s");
        let session = lock.certain_for().unwrap();
        assert!((45..95).contains(&session.as_secs()), "{name}: {session:?}");
    }
}

#[test]
fn times_that_do_not_fit_are_refused_with_the_number_to_set() {
    let port = closed_port();
    let errors = |seconds: u32, options: &LockOptions| {
        let client: Client =
            client(&format!("redis-sentinel://127.0.0.1:{port}/m?max_pause={seconds}"));
        let set = client.lock_set([("a", Mode::Exclusive), ("b", Mode::Shared)], options.clone());
        [client.lock("a", options.clone()), client.semaphore("a", 2, options.clone()), set]
            .map(Result::err)
    };
    let ten = Duration::from_secs(10);
    let long_session = reconnecting().session_timeout(ten).unwrap().clone();
    let long_grace = reconnecting().grace(ten).unwrap().clone();
    for (mut options, too_short, enough) in
        [(reconnecting(), 4, 8), (long_session, 13, 14), (long_grace, 13, 17)]
    {
        for error in errors(too_short, &options).map(Option::unwrap) {
            assert_eq!(error.status(), Status::Invalid);
            assert!(error.message().contains(&format!("set max_pause={enough} ")), "{error}");
        }
        assert!(errors(too_short + 1, &options).iter().all(Option::is_none));
        assert!(errors(enough, &options).iter().all(Option::is_none));
        assert!(errors(1, options.reconnect(false)).iter().all(Option::is_none));
    }
}

#[test]
fn the_advice_does_not_lower_a_reservation_time() {
    let url =
        format!("redis-sentinel://127.0.0.1:{}/m?max_pause=4&reservation_time=95", closed_port());
    let error = client(&url).lock("a", reconnecting()).err().unwrap();
    assert!(error.message().contains("with reservation_time=95 "), "{error}");
}

#[test]
fn one_of_three_sentinels_is_not_enough() {
    let estate = slow_estate();
    let client = client(&format!("{}?max_pause=8", estate.url_of(&[0])));
    let error = client.lock("job", reconnecting()).unwrap().try_acquire().unwrap_err();
    assert_eq!(error.status(), Status::Unreachable, "{error}");
    assert!(error.message().contains("list all sentinels"), "{error}");
    client.lock("job", LockOptions::new()).unwrap().acquire(Wait::For(LONG)).unwrap();
}

#[test]
fn the_doctor_suggests_max_pause_and_states_its_price() {
    let estate = slow_estate();
    let finding = |query: &str, options: &LockOptions, subject: &str| {
        let client = client(&format!("{}{query}", estate.url()));
        let all = client.examine_reconnect_with(None, options, LONG).unwrap();
        all.into_iter().find(|finding| finding.subject == subject)
    };
    let says = |query, subject, part: &str| {
        let finding = finding(query, &LockOptions::new(), subject).unwrap();
        assert!(finding.severity == Severity::Fine && finding.found.contains(part), "{finding:?}");
    };
    says("", "max_pause", "also set reservation_time=834");
    says("?max_pause=8", "next failover", "for 8.0 s, and for 8.0 s to portalock run");
    says("?max_pause=8", "session_timeout", "may lose their locks if the master crashes");
    assert_eq!(finding("?max_pause=8", &LockOptions::new(), "max_pause"), None);
    for (query, severity) in
        [("?max_pause=4", Severity::Danger), ("?max_pause=7", Severity::Warning)]
    {
        let short = finding(query, &LockOptions::new(), "session_timeout").unwrap();
        assert!(short.severity == severity && short.fix.contains("set max_pause=8 "), "{short:?}");
    }
    let long = LockOptions::new().session_timeout(LONG).unwrap().clone();
    assert_eq!(
        finding("?max_pause=8", &long, "session_timeout").unwrap().severity,
        Severity::Danger
    );
}
