//! Candidates go on, whatever other callbacks do.

use std::sync::mpsc::channel;
use std::sync::{Arc, Barrier, OnceLock};

use portalock::{Election, LockOptions, Term, Wait};

use super::{held, reset};
use crate::support::process::alone;
use crate::support::recipes::{candidate, options};
use crate::support::{Server, wait_until};
use crate::{LONG, client};

#[test]
fn callbacks_that_resign_each_other_return() {
    let server = Server::with(&[]);
    let (own, (returned, returns)) = (client(&server.url()), channel());
    let (all, together) = (Arc::new(OnceLock::<Vec<Election>>::new()), Arc::new(Barrier::new(3)));
    let campaign = |name| {
        let (all, together, returned) = (all.clone(), together.clone(), returned.clone());
        let tell = move |term: &Term| {
            if let Term::Lost(_) = term {
                together.wait();
                for election in all.wait() {
                    election.resign();
                }
            }
            returned.send(()).unwrap();
        };
        own.campaign(name, LockOptions::new(), Wait::Forever, tell).unwrap()
    };
    all.set(["a", "b", "c"].map(campaign).into()).unwrap();
    let await_all = || {
        for _ in 0..3 {
            returns.recv_timeout(LONG).unwrap();
        }
    };
    await_all();
    reset(&server);
    await_all();
}

#[test]
fn the_end_of_a_term_does_not_wait_for_the_callback_of_another_lock() {
    alone(|| {
        let server = Server::with(&[]);
        let own = client(&server.url());
        let other = held(own.lock("other", options("other")));
        let ((entered, entries), (_go_on, blocked)) = (channel(), channel::<()>());
        other.on_lost(Some(Box::new(move |_| {
            entered.send(()).unwrap();
            let _ = blocked.recv();
        })));
        own.evict("other", LONG).unwrap();
        entries.recv_timeout(LONG).unwrap();

        let (_election, terms) = candidate(&own, "boss", "only");
        assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
        own.evict("boss", LONG).unwrap();
        assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Lost(_))));
        assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
    });
}

#[test]
fn a_former_leader_waits_for_a_password_that_comes_late() {
    needs!(Users);
    let server = Server::with(&[]);
    server.run_acl(&["ACL", "SETUSER", "app", "on", ">old", "~*", "&*", "+@all"]);
    let own = client(&server.tcp_url().replace("://", "://app:old@"));
    let (_election, terms) = candidate(&own, "boss", "only");
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
    server.run::<()>(&["ACL", "SETUSER", "app", "resetpass", ">new"]);
    reset(&server);
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Lost(_))));
    assert!(wait_until(LONG, || !server.run::<Vec<redis::Value>>(&["ACL", "LOG"]).is_empty()));
    own.set_credentials(None, "new").unwrap();
    assert!(matches!(terms.recv_timeout(LONG), Ok(Term::Began { .. })));
}

#[test]
fn a_lock_and_an_election_whose_callbacks_end_each_other_return() {
    alone(|| {
        let server = Server::with(&[]);
        let (own, (returned, returns)) = (client(&server.url()), channel());
        let (lock, together) =
            (Arc::new(held(own.lock("other", options("other")))), Arc::new(Barrier::new(2)));
        let (closed, met, told) = (lock.clone(), together.clone(), returned.clone());
        let tell = move |term: &Term| {
            if let Term::Lost(_) = term {
                met.wait();
                closed.close();
            }
            let _ = told.send(());
        };
        let election = own.campaign("boss", LockOptions::new(), Wait::Forever, tell).unwrap();
        returns.recv_timeout(LONG).unwrap();
        lock.on_lost(Some(Box::new(move |_| {
            together.wait();
            election.resign();
            let _ = returned.send(());
        })));
        reset(&server);
        for _ in 0..2 {
            returns.recv_timeout(LONG).unwrap();
        }
    });
}

/// The resignations come at different times around the grant.
#[test]
fn a_candidate_that_was_never_told_of_a_term_leaves_no_period() {
    let server = Server::start();
    let own = client(&server.url());
    let mut hourly = LockOptions::new();
    hourly.hold_at_least(std::time::Duration::from_secs(3_600)).unwrap().linger(false);
    for round in 0..100 {
        let (name, (tell, told)) = (format!("boss-{round}"), channel());
        let note = move |_: &Term| tell.send(()).unwrap();
        let election = own.campaign(&name, hourly.clone(), Wait::Forever, note).unwrap();
        std::thread::sleep(std::time::Duration::from_micros(round * 5));
        election.resign();
        if told.try_recv().is_err() {
            crate::lock(&own, &name).acquire(Wait::For(LONG)).unwrap();
        }
    }
}
