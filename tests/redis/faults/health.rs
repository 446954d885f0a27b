//! Health checks notice a path to the server that drops all data without an error.

use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use portalock::{LossReason, Status, Wait};

use crate::support::proxy::{BOTH_WAYS, Proxy};
use crate::support::timing::{at_most, is_exact};
use crate::support::{Server, wait_until};
use crate::{LONG, checked_lock, ms, patient_checked_lock};

/// The holder is told within the interval and the deadline.
fn check_report(interval: u64) {
    let server = Server::start();
    let proxy = Proxy::before(server.port());
    let lock = checked_lock(&proxy.url(), "health", interval);
    let (sender, losses) = channel();
    lock.on_lost(Some(Box::new(move |loss| sender.send((loss.reason, Instant::now())).unwrap())));
    lock.acquire(Wait::Default).unwrap();
    // The lock outlasts two health checks on a working path.
    std::thread::sleep(ms(interval * 2));
    assert!(lock.is_held());
    proxy.swallow(BOTH_WAYS);
    let begun = Instant::now();
    let (reason, told) = losses.recv_timeout(LONG).unwrap();
    let deadline = interval.min(1_000);
    let took = told - begun;
    assert_eq!(reason, LossReason::Unresponsive);
    assert!(took < at_most(ms(interval + deadline + 500)), "{took:?} with {interval} ms");
    assert!(!lock.is_held());
    assert_eq!(lock.release().unwrap_err().status(), Status::Lost);
}

#[test]
fn checks_every_200_ms_report_a_partition() {
    check_report(200);
}

#[test]
fn checks_every_1500_ms_report_a_partition() {
    check_report(1_500);
}

#[test]
fn health_checks_go_on_and_come_no_faster_than_their_interval() {
    let server = Server::start();
    let lock = patient_checked_lock(&server.url(), "health", 400);
    lock.acquire(Wait::Default).unwrap();
    let published = |server: &Server| *server.command_counts().get("publish").unwrap_or(&0);
    let (begun, before) = (Instant::now(), published(&server));
    std::thread::sleep(ms(4_000));
    wait_until(at_most(Duration::ZERO), || published(&server) >= before + 5);
    let checks = published(&server) - before;
    let took = begun.elapsed();
    let most = took.as_millis() as u64 / 400 + if is_exact() { 1 } else { 2 };
    assert!((5..=most).contains(&checks), "{checks} checks in {took:?}");
    assert!(lock.is_held());
    let never = checked_lock(&server.url(), "health", 0);
    lock.release_wait(LONG).unwrap();
    never.acquire(Wait::Default).unwrap();
    let before = published(&server);
    std::thread::sleep(ms(500));
    assert_eq!(published(&server), before);
}
