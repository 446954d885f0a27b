//! A watch says "nobody" only if that is proved, and reports each term once.

use std::thread::{self, sleep};
use std::time::Instant;

use portalock::{LeaderWatch, LockOptions, Status, Wait};

use super::{far_from, held, reset};
use crate::pages::hand_over::monitor;
use crate::support::proxy::Proxy;
use crate::support::recipes::options;
use crate::support::{Server, reconnect, wait_until};
use crate::{LONG, client, lock, ms, status};

fn next_label(watch: &LeaderWatch) -> Option<String> {
    watch.next(Some(LONG)).unwrap().map(|leader| leader.label.unwrap())
}

fn assert_no_change(watch: &LeaderWatch) {
    let next = watch.next(Some(ms(1_500)));
    assert!(next.as_ref().is_err_and(|error| error.status() == Status::Timeout), "{next:?}");
}

/// Options of a member that nobody reaps during a test.
fn patient(label: &str) -> LockOptions {
    options(label).session_timeout(LONG * 2).unwrap().clone()
}

#[test]
fn a_far_leader_is_shown_once_to_near_and_far_watchers() {
    let server = Server::with(&[]);
    let proxy = far_from(&server, ms(300));
    let _leader = held(client(&proxy.url()).lock("boss", options("far")));
    thread::scope(|scope| {
        for url in [server.url(), proxy.url()] {
            scope.spawn(move || {
                let watch = client(&url).watch_leader("boss").unwrap();
                assert_eq!(next_label(&watch).as_deref(), Some("far"));
                assert_no_change(&watch);
            });
        }
    });
}

#[test]
fn a_paused_leader_stays_for_those_who_know_it_and_is_unclear_to_others() {
    let server = Server::with(&[]);
    let (proxy, own) = (Proxy::before(server.port()), client(&server.url()));
    let _leader = held(client(&proxy.url()).lock("boss", patient("paused")));
    let early = own.watch_leader("boss").unwrap();
    assert_eq!(next_label(&early).as_deref(), Some("paused"));
    proxy.hold();
    // The watches of a client share their questions. The late one must not meet a question that the
    // leader has still answered.
    let begun = Instant::now();
    let mut commands = monitor(&server).take_while(|_| begun.elapsed() < LONG);
    assert!(commands.any(|line| line.contains("response_channel")), "the watch does not ask");
    let late = own.watch_leader("boss").unwrap();
    assert_eq!(status(late.next(Some(LONG))), Status::Unclear);
    proxy.resume();
    assert_eq!(next_label(&late).as_deref(), Some("paused"));
    assert_eq!(status(early.next(Some(ms(300)))), Status::Timeout);
}

#[test]
fn a_dead_leader_is_not_shown_while_a_waiter_is_silent() {
    let server = Server::with(&[]);
    let (proxy, own) = (Proxy::before(server.port()), client(&server.url()));
    let leader = held(own.lock("boss", patient("dead")));
    let waiter = client(&proxy.url()).lock("boss", patient("next")).unwrap();
    waiter.start_acquire(None, Wait::Forever, Some(Box::new(|_| {}))).unwrap();
    server.await_waiters("boss", 1);
    let watch = own.watch_leader("boss").unwrap();
    assert_eq!(next_label(&watch).as_deref(), Some("dead"));
    proxy.hold();
    assert!(server.kill_client(&leader.client_name().unwrap()));
    assert_eq!(status(watch.next(Some(LONG))), Status::Unclear);
    proxy.resume();
    crate::support::recipes::await_leader(&watch, "next");
}

#[test]
fn the_return_of_a_leader_is_no_change_and_its_next_term_is_one() {
    let server = Server::with(&[]);
    reconnect::settle(&server);
    let own = client(&server.url());
    let leader = held(own.lock("boss", patient("only").reconnect(true).clone()));
    let watch = own.watch_leader("boss").unwrap();
    assert_eq!(next_label(&watch).as_deref(), Some("only"));
    reset(&server);
    assert!(wait_until(LONG, || own.stats().unwrap().returns == 1));
    assert_no_change(&watch);
    leader.release_wait(LONG).unwrap();
    leader.acquire(Wait::For(LONG)).unwrap();
    crate::support::recipes::await_leader(&watch, "only");
}

#[test]
fn a_watch_waits_for_a_password_that_comes_late() {
    needs!(Users);
    let server = Server::with(&[]);
    server.run_acl(&["ACL", "SETUSER", "app", "on", ">old", "~*", "&*", "+@all"]);
    let own = client(&server.tcp_url().replace("://", "://app:old@"));
    let watch = own.watch_leader("boss").unwrap();
    assert_eq!(next_label(&watch), None);
    server.run::<()>(&["ACL", "SETUSER", "app", "resetpass", ">new"]);
    reset(&server);
    assert!(wait_until(LONG, || !server.run::<Vec<redis::Value>>(&["ACL", "LOG"]).is_empty()));
    // The watch has to outlast a second of refused logins.
    sleep(ms(1_000));
    own.set_credentials(None, "new").unwrap();
    let leader = lock(&own, "boss");
    leader.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(watch.next(Some(LONG)).unwrap().map(|leader| leader.id), leader.holder_id());
}
