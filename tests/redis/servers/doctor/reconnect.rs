//! What the doctor says of servers that cannot keep a hold with `reconnect`.

use portalock::{Finding, Severity, Status, Wait};

use crate::support::Server;
use crate::support::locks::{client, problems};
use crate::support::proxy::Proxy;
use crate::support::reconnect::{options, settle};
use crate::{LONG, failure};

fn finding(url: &str, subject: &str) -> Finding {
    let found = client(url).examine_reconnect(Some("job"), LONG).unwrap();
    found.iter().find(|one| one.subject == subject).unwrap_or_else(|| panic!("{found:?}")).clone()
}

#[test]
fn the_scripts_leave_no_key_and_disturb_no_holder() {
    let server = Server::with(&[]);
    let found = client(&server.url()).examine_reconnect(None, LONG).unwrap();
    assert!(found.iter().all(|one| one.severity == Severity::Fine), "{found:?}");
    assert!(server.command_counts()["hset"] > 0, "no script has run");
    assert_eq!(server.run::<Vec<String>>(&["KEYS", "*"]), [""; 0]);

    settle(&server);
    let holder = client(&server.url()).lock("job", options()).unwrap();
    holder.acquire(Wait::For(LONG)).unwrap();
    let state = || {
        let values: Vec<String> = server.run(&["MGET", "job-fence", "portalock-master"]);
        (server.run::<u64>(&["DBSIZE"]), values)
    };
    let before = state();
    assert_eq!(finding(&server.url(), "scripts").severity, Severity::Fine);
    assert_eq!(state(), before);
    holder.verify(LONG).unwrap();
}

/// The proxy replaces a command in the scripts by one that Redis allows only outside of them.
#[test]
fn a_command_that_is_refused_only_in_scripts_is_named() {
    let server = Server::with(&[]);
    let proxy =
        Proxy::editing(server.port(), |piece| piece.replace("call('time')", "call('save')"));
    let url = proxy.url();
    let found = finding(&url, "scripts");
    assert!(found.severity == Severity::Danger && found.found.contains("SAVE"), "{found:?}");
    let error = failure(client(&url).lock("job", options()).unwrap().acquire(Wait::For(LONG)));
    assert!(error.status() == Status::Unsupported && error.message().contains("SAVE"), "{error}");
}

#[test]
fn settings_that_refuse_writes_are_found() {
    let server = Server::with(&[("min-replicas-to-write", "1")]);
    assert_eq!(finding(&server.url(), "min-replicas-to-write").severity, Severity::Warning);
    let found = finding(&server.url(), "scripts");
    assert!(found.severity == Severity::Danger && found.found.contains("NOREPLICAS"), "{found:?}");
    assert!(problems(&server.url(), None).iter().any(|one| one.why.contains("reconnect")));
}

#[test]
fn the_recommended_policy_suits_all_locks() {
    let server = Server::with(&[("maxmemory", "100mb"), ("maxmemory-policy", "allkeys-lru")]);
    let found = problems(&server.url(), None);
    let fix = &found.iter().find(|one| one.subject == "maxmemory-policy").unwrap().fix;
    server.run::<()>(&Vec::from_iter(fix.split(' ')));
    assert_eq!(finding(&server.url(), "reservations").severity, Severity::Fine);
}

#[test]
fn a_policy_that_evicts_periods_is_found_also_without_config() {
    let server = Server::with(&[("maxmemory", "100mb"), ("rename-command", "CONFIG HIDDEN")]);
    for (policy, evicts) in [
        ("volatile-lru", true),
        ("volatile-ttl", true),
        ("allkeys-random", true),
        ("noeviction", false),
    ] {
        server.run::<()>(&["HIDDEN", "SET", "maxmemory-policy", policy]);
        let all = client(&server.url()).examine(None, LONG).unwrap();
        let found = all.iter().find(|one| one.subject == "maxmemory-policy").unwrap();
        let severities = (found.severity, finding(&server.url(), "reservations").severity);
        let expected = if evicts {
            (Severity::Warning, Severity::Danger)
        } else {
            (Severity::Fine, Severity::Fine)
        };
        assert_eq!(severities, expected, "{found:?}");
        assert_eq!(found.why.contains("hold periods and reservations"), evicts, "{found:?}");
    }
}
