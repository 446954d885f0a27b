//! What the doctor says of the pause of a new master, and of `fixed_server=yes`.

use portalock::{Finding, Severity, Wait};

use crate::LONG;
use crate::support::locks::client;
use crate::support::reconnect::{options, settle, store_pause};
use crate::support::{Server, wait_until};

fn finding(url: &str, subject: &str) -> Option<Finding> {
    let all = client(url).examine_reconnect_with(Some("job"), &options(), LONG).unwrap();
    all.into_iter().find(|one| one.subject == subject)
}

fn fine(url: &str, subject: &str) -> String {
    let finding = finding(url, subject).expect(subject);
    assert_eq!(finding.severity, Severity::Fine, "{finding:?}");
    finding.found
}

fn fixed(server: &Server) -> String {
    format!("{}?fixed_server=yes", server.url())
}

#[test]
fn the_wait_is_that_of_the_next_acquire_at_this_address() {
    let server = Server::with(&[]);
    let url = server.url();
    let found = fine(&url, "pause");
    assert!(found.contains("up to 2.3 s") && found.ends_with("up to 12.2 s"), "{found}");
    assert!(fine(&url, "fixed_server").contains("add fixed_server=yes"));
    assert_eq!(server.run::<u64>(&["DBSIZE"]), 0);

    let lock = client(&url).lock("job", options()).unwrap();
    lock.acquire(Wait::For(LONG)).unwrap();
    assert!(fine(&url, "pause").contains("reconnect does not wait, and"));
    let other = format!("redis://localhost:{}", server.port());
    assert!(fine(&other, "pause").contains("up to 2.3 s"));
    assert!(!fine(&format!("{other}?fixed_server=yes"), "pause").contains("up to 2.3 s"));
    settle(&server);
    assert!(fine(&other, "pause").contains("long enough"));
}

#[test]
fn a_stored_pause_is_named_with_its_remedy() {
    let server = Server::with(&[]);
    assert_eq!(finding(&server.url(), "stored pause"), None);
    store_pause(&server, "job");
    assert!(fine(&server.url(), "stored pause").contains("portalock evict"));
}

#[test]
fn a_false_fixed_server_is_a_danger() {
    let objection = |server: &Server| {
        let all = client(&fixed(server)).examine(None, LONG).unwrap();
        let found = all.into_iter().find(|one| one.subject == "fixed_server")?;
        assert_eq!(found.severity, Severity::Danger);
        Some(found.found)
    };
    let master = Server::with(&[]);
    assert_eq!((objection(&master), finding(&fixed(&master), "fixed_server")), (None, None));

    let replica = Server::with(&[("replicaof", &format!("127.0.0.1 {}", master.port()))]);
    assert!(objection(&replica).unwrap().ends_with("is a replica"));
    assert!(wait_until(LONG, || objection(&master).is_some_and(|it| it.ends_with("has replicas"))));
    assert_eq!(finding(&fixed(&master), "fixed_server").unwrap().severity, Severity::Danger);
    assert_eq!(finding(&master.url(), "fixed_server"), None);

    let node = Server::with(&[("cluster-enabled", "yes")]);
    assert!(objection(&node).unwrap().ends_with("cluster node"));
}
