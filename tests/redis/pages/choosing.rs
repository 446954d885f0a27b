//! The numbers in `docs/choosing.md`: the arithmetic of its examples, and what it promises of the
//! options.

use std::time::{Duration, Instant};

use portalock::protocol::{HoldTimeouts, drift_in};
use portalock::{LockOptions, Status};

use crate::support::Server;
use crate::support::proxy::{BOTH_WAYS, Proxy};
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::{LONG, client, failure, ms, wait};

const PAGE: &str = include_str!("../../../docs/choosing.md");

/// The silence counts from a waiter's next ping. That is due after `unavailable_timeout`, and goes
/// out with a count, up to `check_interval` later.
const UNTIL_NEXT_PING: Duration = Duration::from_millis(1_250);

/// Reads a cell such as `0.75 s`.
fn milliseconds(cell: &str) -> Option<u64> {
    let number = cell.strip_suffix(" s")?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    format!("{whole}{fraction:0<3}").parse().ok()
}

#[test]
fn the_example_settings_are_valid_and_add_up() {
    let mut rows = 0;
    for line in PAGE.lines().filter(|line| line.starts_with("| ")) {
        let cells = line.trim_matches(['|', ' ']).split(" | ").skip(1);
        let cells = cells.flat_map(|cell| cell.split(" to "));
        let Some(numbers) = cells.map(milliseconds).collect::<Option<Vec<_>>>() else {
            continue;
        };
        let [session, grace, survives, earliest, latest] = numbers[..] else {
            panic!("{line}");
        };
        LockOptions::new().session_timeout(ms(session)).unwrap().grace(ms(grace)).unwrap();
        let terms = HoldTimeouts::session(ms(session), ms(grace));
        assert_eq!(ms(survives), ms(session) - terms.every, "{line}");
        let silence = terms.reap_after() + drift_in(terms.reap_after());
        let rounded = |time: Duration| (time.as_millis() as u64 + 50).next_multiple_of(100);
        assert_eq!(earliest, rounded(silence), "{line}");
        assert_eq!(latest, rounded(silence + UNTIL_NEXT_PING), "{line}");
        rows += 1;
    }
    assert_eq!(rows, 4);
}

/// The page promises this if the interval is at most half of `unavailable_timeout`.
#[test]
fn a_cut_off_holder_learns_its_loss_before_the_next_grant() {
    let server = Server::start();
    let mut explicit = LockOptions::new();
    explicit.unavailable_timeout(ms(1_000)).unwrap();
    let phases = [0, 80, 160, 240].map(|phase| ("health_ms=250", explicit.clone(), phase));
    for (interval, options, phase) in
        phases.into_iter().chain([("health_ms=200", LockOptions::new(), 0)])
    {
        let proxy = Proxy::before(server.port());
        let mut holder = Worker::spawn_with(&proxy.url(), "jobs", &[interval]);
        let next = client(&server.url()).lock("jobs", options).unwrap();
        holder.expect("x", "got x");
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| next.acquire(wait(20_000)).map(|()| Instant::now()));
            server.await_waiters("jobs", 1);
            server.await_answers("jobs");
            // The cut comes at different times between two health checks.
            std::thread::sleep(ms(phase));
            proxy.swallow(BOTH_WAYS);
            let since = Instant::now();
            holder.await_line("lost", LONG);
            let told = Instant::now();
            let passed = waiting.join().unwrap().unwrap();
            assert!(told < passed, "{:?} too late", told - passed);
            assert!(passed - since < at_most(ms(6_000)), "{:?}", passed - since);
        });
        assert!(next.is_held());
    }
}

#[test]
fn round_trips_above_the_unavailable_timeout_cost_no_lock() {
    for unavailable in [100, 1_000] {
        let server = Server::start();
        let proxies = [(); 2].map(|()| Proxy::far(server.port(), ms(200)));
        let far_lock = |proxy: &Proxy| {
            let mut options = LockOptions::new();
            options.unavailable_timeout(ms(unavailable)).unwrap();
            client(&proxy.url()).lock("jobs", options).unwrap()
        };
        let [holder, waiter] = proxies.each_ref().map(far_lock);
        holder.acquire(wait(10_000)).unwrap();
        let error = failure(waiter.acquire(wait(3_000)));
        assert_eq!(error.status(), Status::Timeout, "{unavailable} ms: {error}");
        assert!(holder.is_held(), "{unavailable} ms");
    }
}
