//! Verification of a held lock, and the age of its last confirmation.

use std::time::Instant;

use portalock::{Status, Wait};

use crate::support::locks::{seldom_checked_lock, spawn_waiter};
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, checked_lock, client, ms, status};

/// A lock that sends no heartbeat during a test.
fn unchecked(url: &str) -> portalock::Lock {
    seldom_checked_lock(&client(url), "jobs")
}

#[test]
fn a_verification_resets_the_age() {
    let server = Server::start();
    let lock = unchecked(&server.url());
    assert_eq!(lock.verified_age(), None);
    let begun = Instant::now();
    lock.acquire(Wait::Default).unwrap();
    assert!(lock.verified_age().unwrap() <= begun.elapsed().min(at_most(ms(500))));
    std::thread::sleep(ms(700));
    assert!(lock.verified_age().unwrap() >= ms(700));
    let asked = Instant::now();
    lock.verify(LONG).unwrap();
    assert!(lock.verified_age().unwrap() <= asked.elapsed().min(at_most(ms(500))));
    lock.release().unwrap();
    assert_eq!((lock.verified_age(), status(lock.verify(LONG))), (None, Status::NotHeld));
}

#[test]
fn health_checks_keep_the_age_low() {
    let server = Server::start();
    let lock = checked_lock(&server.url(), "jobs", 400);
    lock.acquire(Wait::Default).unwrap();
    std::thread::sleep(ms(1500));
    // Without health checks the age would only grow.
    let is_low = || lock.verified_age().unwrap() < ms(1000);
    assert!(wait_until(at_most(ms(0)), is_low), "{:?}", lock.verified_age());
}

#[test]
fn a_verification_without_an_answer_costs_no_lock() {
    let server = Server::start();
    let lock = unchecked(&server.url());
    lock.acquire(Wait::Default).unwrap();
    server.stop();
    let begun = Instant::now();
    assert_eq!(status(lock.verify(ms(200))), Status::Timeout);
    assert!(begun.elapsed() >= ms(200) && begun.elapsed() < at_most(ms(1200)));
    assert!(lock.verified_age().unwrap() >= ms(200) && lock.is_held());
    server.cont();
    lock.verify(LONG).unwrap();
    assert!(lock.is_held());
}

#[test]
fn late_answers_do_not_disturb_later_verifications() {
    let server = Server::start();
    let lock = unchecked(&server.url());
    lock.acquire(Wait::Default).unwrap();
    server.stop();
    for _ in 0..20 {
        assert_eq!(status(lock.verify(ms(5))), Status::Timeout);
    }
    server.cont();
    std::thread::scope(|scope| {
        let all: Vec<_> = (0..8).map(|_| scope.spawn(|| lock.verify(LONG))).collect();
        for one in all {
            one.join().unwrap().unwrap();
        }
    });
}

/// Each answer confirms its own verification, although others were sent since.
#[test]
fn verifications_may_follow_faster_than_answers() {
    needs!(Resp3);
    let server = Server::start();
    let proxy = Proxy::far(server.port(), ms(80));
    let lock = unchecked(&proxy.url());
    lock.acquire(Wait::For(LONG)).unwrap();
    std::thread::scope(|scope| {
        let verify = || lock.verify(at_most(ms(1_500))).unwrap();
        let first = scope.spawn(verify);
        // The first one has to succeed while others still follow, however long its limit is.
        for _ in (1..).take_while(|sent| *sent < 250 || !first.is_finished()) {
            scope.spawn(verify);
            std::thread::sleep(ms(10));
        }
    });
}

#[test]
fn a_lost_lock_reports_its_loss_until_the_release() {
    let server = Server::start();
    let lock = unchecked(&server.url());
    lock.acquire(Wait::Default).unwrap();
    server.kill_client(&lock.client_name().unwrap());
    assert!(wait_until(LONG, || !lock.is_held()));
    assert_eq!(lock.verified_age(), None);
    assert_eq!(status(lock.verify(LONG)), Status::Lost);
    assert_eq!(status(lock.verify(LONG)), Status::Lost);
    assert_eq!(status(lock.release()), Status::Lost);
    assert_eq!(status(lock.verify(LONG)), Status::NotHeld);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn a_loss_ends_a_verification() {
    let server = Server::start();
    let own = client(&server.url());
    let lock = seldom_checked_lock(&own, "jobs");
    lock.acquire(Wait::Default).unwrap();
    server.stop();
    std::thread::scope(|scope| {
        let has_asked = || own.stats().unwrap().health_checks > 0;
        let verify = spawn_waiter(scope, has_asked, || lock.verify(LONG));
        crate::support::signal(server.pid(), libc::SIGKILL);
        assert_eq!(status(verify.join().unwrap()), Status::Lost);
    });
}
