//! Users that may use only some databases.

use portalock::{LockOptions, Status, Wait};

use crate::support::Server;
use crate::support::locks::problems;
use crate::{LONG, client, failure, fenced_lock};

#[test]
fn a_denied_database_is_named_and_no_rule_that_the_user_has() {
    needs!(DatabaseRules);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "db=1"]);
    let url = |database| format!("redis://app:secret@127.0.0.1:{}/{database}", server.port());
    fenced_lock(&client(&url(1)), "jobs").acquire(Wait::For(LONG)).unwrap();
    let mut reconnect = LockOptions::new();
    reconnect.reconnect(true);
    for database in [0, 2] {
        let client = client(&url(database));
        for lock in [fenced_lock(&client, "jobs"), client.lock("jobs", reconnect.clone()).unwrap()]
        {
            let error = failure(lock.acquire(Wait::For(LONG)));
            assert_eq!(error.status(), Status::Denied, "{error}");
            let text = error.message();
            assert!(text.contains(&format!("database {database}")), "{text}");
            assert!(!text.contains("missing rule"), "{text}");
        }
    }
    let found = problems(&url(0), Some("jobs"));
    let of_tokens = found.iter().find(|finding| finding.subject == "+incr").unwrap();
    assert!(of_tokens.found.contains("database") && !of_tokens.fix.contains('~'), "{of_tokens:?}");
}
