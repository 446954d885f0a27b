//! portalocker's members in `holders`, and the reaping of those that do not answer.

use portalock::{Mode, State, Status};

use crate::peers::{ALL, Version};
use crate::support::locks::client;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, ms};

#[test]
fn holders_and_the_list_describe_the_members_of_every_portalocker() {
    let server = Server::start();
    for version in ALL {
        let name = version.number();
        let mut theirs = version.spawn(&server, name);
        theirs.expect("x", "got x");
        let found = client(&server.tcp_url()).holders(name, LONG).unwrap();
        assert_eq!(found.len(), 1, "{found:?}");
        let holder = &found[0];
        assert_eq!((holder.mode, holder.state), (Some(Mode::Exclusive), State::Held));
        assert!(holder.foreign && holder.pid.is_none() && holder.label.is_none());
        assert_eq!(holder.legacy, version == Version::V3_2_0);
        assert_eq!(holder.elected.is_some(), version >= Version::V4_4_2);
        assert_eq!(holder.id.len() == 32, !holder.legacy, "{}", holder.id);
        let operator = client(&server.tcp_url());
        assert_eq!(operator.list(name, LONG).unwrap()[0].holders, found);
        assert_eq!(operator.evict(name, LONG).unwrap_err().status(), Status::Unsupported);
        if version.has_readers() {
            theirs.expect("r", "released");
            theirs.expect("s", "got s");
            let found = client(&server.tcp_url()).holders(name, LONG).unwrap();
            assert_eq!(found[0].mode, Some(Mode::Shared));
        }
    }
}

#[test]
fn reaping_a_stopped_portalocker_spares_similar_lock_names() {
    let server = Server::start();
    for version in ALL {
        let mut theirs = version.spawn(&server, "a");
        let mut neighbour = version.spawn(&server, "a-lock-b");
        let mut ours = Worker::spawn(&server.tcp_url(), "a-lock-b2");
        theirs.expect("x", "got x");
        neighbour.expect("x", "got x");
        ours.expect("x", "got x");
        let client = client(&server.tcp_url());
        let alive = client.reap_silent("a", ms(1_000)).unwrap();
        assert_eq!((alive.alive, alive.killed), (1, 0));

        theirs.stop();
        let error = client.holders("a", ms(500)).unwrap_err();
        assert_eq!(error.status(), Status::Unclear, "{error}");
        let reaped = client.reap_silent("a", ms(1_000)).unwrap();
        assert_eq!((reaped.alive, reaped.killed), (0, 1), "{version:?}");
        assert!(wait_until(LONG, || server.members("a") == 0));
        assert_eq!(client.holders("a", LONG).unwrap(), []);
        assert_eq!((server.members("a-lock-b"), server.members("a-lock-b2")), (1, 1));
        neighbour.expect("r", "released");
        ours.expect("r", "released");
        theirs.kill();
    }
}

/// A waiter's own reap scan spares locks with similar names, too.
#[test]
fn a_waiter_reaps_only_members_of_its_own_lock() {
    let server = Server::start();
    for version in ALL {
        let mut theirs = version.spawn(&server, "a");
        let mut neighbour = version.spawn(&server, "a-lock-b");
        let mut ours = Worker::spawn(&server.tcp_url(), "a");
        theirs.expect("x", "got x");
        neighbour.expect("x", "got x");
        theirs.stop();
        neighbour.stop();
        ours.expect("x 8000", "got x");
        neighbour.cont();
        assert_eq!(server.members("a-lock-b"), 1, "{version:?}");
        neighbour.expect("r", "released");
        ours.expect("r", "released");
        theirs.kill();
    }
}
