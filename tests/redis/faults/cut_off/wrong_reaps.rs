//! A reap scan ends no connection that holds a lock and answers.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use portalock::{Mode, Wait};

use crate::support::cut_off::{GRACE, Held, Kind, Topology, granted, pairs, side_by_side};
use crate::support::features::{Feature, has};
use crate::support::locks::{census, waiting_in};
use crate::support::proxy::{BOTH_WAYS, Direction};
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, lone_lock, sharing_client};

/// What the network holds back while the silent member comes back and takes another lock.
#[derive(Clone, Copy, Debug)]
enum Late {
    SecondList,
    Kill,
}

#[test]
fn two_never_hold_after_a_reap_that_comes_late() {
    let server = Server::start();
    let topology = Topology::of(&server);
    let cases =
        pairs(&Kind::all(), &[(Late::SecondList, true), (Late::Kill, true), (Late::Kill, false)]);
    side_by_side(&cases, |(kind, (late, holds)), name| {
        let mut member = kind.worker(topology.url(), name);
        if holds {
            kind.hold(&mut member);
            member.stop();
        } else {
            let _first = Held::new(lone_lock(&server.url(), name), Mode::Exclusive);
            member.tell("x 4000");
            assert!(wait_until(LONG, || census(&server.url(), name) == (1, 1)));
            member.stop();
        }
        let network = topology.network();
        // The notes lie between the first list of a scan and its second one.
        let [has_noted, has_relisted] = [false; 2].map(AtomicBool::new);
        network.silence_at(move |direction, text| match (late, direction) {
            (Late::Kill, _) => text.contains("KILL"),
            (_, Direction::ToClient) => has_relisted.load(SeqCst),
            (_, Direction::ToServer) => {
                has_relisted.fetch_or(has_noted.load(SeqCst) && text.contains("LIST"), SeqCst);
                has_noted.fetch_or(text.contains("noted"), SeqCst);
                false
            }
        });
        let scanner = lone_lock(&network.url, name);
        std::thread::scope(|scope| {
            scope.spawn(|| granted(&scanner));
            assert!(wait_until(LONG, || network.is_silent()));
            member.cont();
            let said = member.line(LONG).unwrap();
            assert!(if holds { said == "lost" } else { said != "got x" }, "{said}");
            member.expect(&format!("switch {name}other"), "switched");
            kind.hold(&mut member);
            network.mend();
        });
        lone_lock(&server.url(), &format!("{name}other")).try_acquire().unwrap_err();
        member.expect("r", "released");
    });
}

/// The connection is on the lock channel whenever the scanner counts it, and never at a ping.
#[test]
fn a_shared_connection_that_comes_and_goes_is_not_reaped() {
    let server = Server::start();
    let topology = Topology::of(&server);
    let [dead, visiting, scanning] = [(); 3].map(|()| topology.network());
    let holder = Held::new(lone_lock(&dead.url, "hot"), Mode::Exclusive);
    let visitor = sharing_client(&visiting.url);
    visitor.event_descriptor().unwrap();
    let own = lock(&visitor, "own");
    granted(&own);
    let id = server.shared_connections()[0].replace("portalock-", "");
    let (presence, visits) = (format!("hot-{id}"), Arc::new(AtomicUsize::new(0)));
    let (admin, counted, visit) =
        (Mutex::new(server.connection()), visits.clone(), Mutex::new(None));
    // Without the server's answers the visitor sends no ping, which would be a sign of life.
    scanning.on_data(move |direction, text| {
        let await_presence = |wanted: u64| {
            let mut count = redis::cmd("PUBSUB");
            count.arg("NUMSUB").arg(&presence);
            let count = || count.query::<(String, u64)>(&mut *admin.lock().unwrap()).unwrap().1;
            assert!(wait_until(LONG, || count() == wanted));
        };
        if !text.contains(&presence) {
            return;
        }
        let mut visit = visit.lock().unwrap();
        // The last count can arrive in one piece with the release, which publishes too.
        if direction == Direction::ToServer && !text.contains(r#""message":"ping""#) {
            if visit.is_none() {
                // With RESP2, the join is not sent before the last replies of the previous visit
                // are there.
                visitor.flush(LONG).unwrap();
            }
            visiting.silence(&[Direction::ToClient]);
            visit.insert(lock(&visitor, "hot")).begin_acquire(None, Wait::Forever).unwrap();
            await_presence(1);
            counted.fetch_add(1, SeqCst);
        } else if visit.take().is_some() {
            assert!(wait_until(LONG, || waiting_in(&visitor) == 0));
            visiting.mend();
            await_presence(0);
        }
    });
    dead.silence(BOTH_WAYS);
    let scanner = client(&scanning.url);
    holder.stops_before(GRACE, || granted(&lock(&scanner, "hot")));
    if has(Feature::ClientListById) && has(Feature::Resp3) {
        let has_come_twice = wait_until(LONG, || visits.load(SeqCst) >= 2);
        assert!(has_come_twice, "the visitor was not there at both lists");
    }
    own.release_wait(LONG).unwrap();
    assert_eq!(scanner.stats().unwrap().reaps, 1);
}
