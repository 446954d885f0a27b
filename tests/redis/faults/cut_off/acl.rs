//! The notes about silent members, with exactly the documented ACL rule, and between different
//! logins.

use crate::support::Server;
use crate::support::cut_off::{GRACE, Held, Kind, Topology, granted, pairs, side_by_side};
use crate::support::features::{Feature, has};
use crate::support::proxy::BOTH_WAYS;
use crate::{lock, wait};

fn restricted(server: &Server) -> Topology<'_> {
    Topology::of(server).with_user_of(include_str!("../../../rules/server.acl"))
}

/// Shared connections need one more rule.
fn with_shared_connections(server: &Server) -> Topology<'_> {
    let topology = restricted(server);
    if has(Feature::Users) {
        server.run_acl(&["ACL", "SETUSER", "portalock", "&portalock-*"]);
    }
    // The documented rule has this for the notes before Redis 7.0.
    if has(Feature::Users) && !has(Feature::ConditionalExpiry) {
        server.run_acl(&["ACL", "SETUSER", "portalock", "+ttl"]);
    }
    topology
}

#[test]
fn short_acquires_pass_a_dead_host_and_never_hold_beside_it() {
    with_shared_connections(&Server::start()).check_short_acquires();
}

#[test]
fn short_acquires_never_hold_beside_a_holder_that_came_back() {
    with_shared_connections(&Server::start()).check_return();
}

/// Such a holder might be unable to remove the note.
#[test]
fn waiters_of_another_user_or_database_write_no_note_and_never_hold_too_early() {
    let server = Server::start();
    let (topology, other_user) = (Topology::of(&server), with_shared_connections(&server));
    let logins = [(&other_user, ""), (&topology, "/1")];
    let possible: &[usize] = if has(Feature::Users) { &[0, 1] } else { &[1] };
    side_by_side(&pairs(&Kind::all(), possible), |(kind, login), name| {
        let (network, database) = (logins[login].0.network(), logins[login].1);
        let client = kind.client(&format!("{}{database}", network.url));
        let holder = Held::new(lock(&client, name), kind.mode);
        network.silence(BOTH_WAYS);
        let next = lock(&kind.client(topology.url()), name);
        next.acquire(wait(1_500)).unwrap_err();
        assert_eq!(topology.keys(name), []);
        holder.stops_before(GRACE, || granted(&next));
    });
}
