//! Locks, sets, permits and places keep the same promises.

use crate::support::Server;
use crate::support::contract::check_all_kinds;

#[test]
fn all_kinds_of_lock_objects_keep_one_contract() {
    let server = Server::with(&[]);
    check_all_kinds(&server.tcp_url(), &[server.port()]);
}
