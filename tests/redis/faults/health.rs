//! How often a holder sends health checks.

use std::time::{Duration, Instant};

use portalock::Wait;

use crate::support::timing::{at_most, is_exact};
use crate::support::{Server, wait_until};
use crate::{ms, patient_checked_lock};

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
}
