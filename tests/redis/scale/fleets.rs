//! The connections of a healthy fleet at one server.

use crate::support::Server;
use crate::support::fleet::{RECIPES, assert_steady};

#[test]
fn a_fleet_with_a_connection_for_each_lock_keeps_its_connections() {
    for recipe in RECIPES {
        let server = Server::start();
        assert_steady(&server.url_without_fallback(), &[server], recipe, false);
    }
}

#[test]
fn a_fleet_with_shared_connections_has_one_for_each_client() {
    for recipe in RECIPES {
        let server = Server::start();
        assert_steady(&server.url_without_fallback(), &[server], recipe, true);
    }
}
