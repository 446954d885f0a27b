//! The list, and the members of a semaphore, at a distance, with silent members, and in large
//! numbers.

use portalock::{LockOptions, Status};

use super::{far_from, held};
use crate::support::Server;
use crate::support::recipes::options;
use crate::{LONG, client, failure, ms, sharing_client};

#[test]
fn a_far_holder_of_a_permit_is_shown_and_a_paused_one_is_not_taken_for_gone() {
    let server = Server::with(&[]);
    let (proxy, own) = (far_from(&server, ms(200)), client(&server.url()));
    let patient = options("far").session_timeout(LONG).unwrap().clone();
    let _permit = held(client(&proxy.url()).semaphore("gpu", 2, patient));
    assert_eq!(own.permits("gpu", LONG).unwrap().in_use(), 1);
    assert_eq!(own.list("gpu", LONG).unwrap()[0].holders.len(), 1);
    proxy.hold();
    let error = failure(own.permits("gpu", ms(700)));
    assert!(error.status() == Status::Unclear && error.message().contains("slot 0"), "{error}");
    let listed = &own.list("gpu", LONG).unwrap()[0];
    assert_eq!((listed.permits, listed.holders.len(), listed.silent), (Some(2), 0, 1));
}

/// The questions about the hidden locks are more than a connection may have unwritten. The others
/// need several batches.
#[test]
fn a_long_list_is_complete() {
    needs!(ChannelRules);
    let server = Server::with(&[]);
    server.run_acl(&[
        "ACL",
        "SETUSER",
        "app",
        "on",
        ">secret",
        "~*",
        "resetchannels",
        "&jobs*",
        "+@all",
    ]);
    let (mut connection, stem) = (server.connection(), "x".repeat(1_000));
    let mut hidden = connection.as_pubsub();
    let channels = |number| [format!("{stem}{number}"), format!("{stem}{number}-{:032x}", 3)];
    hidden.subscribe(Vec::from_iter((0..4_500).flat_map(channels))).unwrap();
    let own = sharing_client(&server.url());
    let lock = |number| held(own.lock(&format!("jobs{number}"), LockOptions::new()));
    let locks: Vec<_> = (0..600).map(lock).collect();
    let operator = client(&server.tcp_url().replace("://", "://app:secret@"));
    assert_eq!(operator.list("*", LONG).unwrap().len(), locks.len());
}
