//! URLs that lead to a replica, to an untested server, or to another database than the other
//! members use.

use serde_json::Value;

use crate::portalock;
use crate::process::{LONG, Program, Running};
use crate::support::features::{Feature, has, known_rules};
use crate::support::proxy::Proxy;
use crate::support::{Server, wait_until};

fn at(server: &Server, port: u16, database: u8) -> Program {
    let mut program = portalock(server);
    program.env("PORTALOCK_URL", &format!("redis://127.0.0.1:{port}/{database}"));
    program
}

fn hold(program: Program) -> Running {
    let holder = program
        .args(&[
            "run",
            "--session-timeout",
            "8",
            "--grace",
            "2",
            "x",
            "-c",
            "echo in; exec sleep 60",
        ])
        .start();
    holder.await_out("in");
    holder
}

#[test]
fn members_with_different_databases_are_reported() {
    const WARNING: &str = "clients use different databases";
    let server = Server::start();
    let with = |database| at(&server, server.port(), database);
    let _holder = hold(with(1));
    let same = with(1).args(&["run", "-n", "x", "true"]).run();
    assert!(same.code() == 1 && !same.err.contains(WARNING), "{}", same.err);
    assert!(!with(1).args(&["holders", "x"]).run().out.contains(WARNING));
    let found = with(0).args(&["doctor", "--lock", "x"]).run().out;
    assert!(found.contains("the URL has database 0, and clients of the lock use 1"), "{found}");

    let waiter = with(0).args(&["run", "x", "true"]).start();
    waiter.await_err(WARNING);
    assert!(wait_until(LONG, || server.members("x") == 2));
    assert!(with(0).args(&["holders", "x"]).run().out.contains(WARNING));
    let found: Value =
        serde_json::from_str(&with(0).args(&["holders", "--json", "x"]).run().out).unwrap();
    let members = &found[0]["members"];
    assert!(members[0]["database"] == 1 && members[1]["database"] == 0, "{members}");
    assert_eq!(members[0]["reap_after_ms"], 10_000);
}

#[test]
fn a_replica_does_not_call_a_held_lock_free() {
    let master = Server::start();
    let replica = Server::with(&[("replicaof", &format!("127.0.0.1 {}", master.port()))]);
    let _holder = hold(portalock(&master));
    for subcommand in ["holders", "wait", "list"] {
        let ended = portalock(&replica).args(&[subcommand, "x"]).run();
        assert_eq!(ended.code(), 69);
        assert!(ended.err.contains("is a replica") && ended.out.is_empty(), "{}", ended.err);
    }
}

#[test]
fn an_untested_or_unsafe_server_is_reported_once() {
    needs!(Hello);
    let server = Server::start();
    for (field, line) in [
        ("$17\r\ndragonfly_version", "warn: locks are untested"),
        ("$14\r\ngarnet_version", "error: two clients can hold a lock"),
    ] {
        let proxy = Proxy::editing(server.port(), move |piece| {
            if piece.is_reply() {
                piece.replace("$7\r\nversion", field);
            }
        });
        for words in [["holders", "x", "y"], ["run", "x", "true"]] {
            let ended = at(&server, proxy.port(), 0).args(&words).run();
            assert_eq!((ended.code(), ended.err.lines().count()), (0, 1), "{}", ended.err);
            assert!(ended.err.contains(line), "{}", ended.err);
        }
    }
}

#[test]
fn without_names_for_connections_locks_exclude_and_warn_once() {
    let rules = known_rules("default on nopass ~* &* +@all -client");
    let refusal =
        if has(Feature::Users) { ("user", &*rules) } else { ("rename-command", "CLIENT hidden") };
    let server = Server::with(&[refusal]);
    let _holder = hold(portalock(&server));
    for (name, code) in [("x", 1), ("free", 0)] {
        let ended = portalock(&server).args(&["run", "-n", name, "--with", "y", "true"]).run();
        assert_eq!(ended.code(), code, "{ended:?}");
        assert_eq!(ended.err.matches("cannot be disconnected").count(), 1, "{ended:?}");
    }
}

/// Sentinels show themselves by their subscription, as this one.
#[test]
fn sentinels_behind_a_plain_url_are_reported_once() {
    let server = Server::start();
    let mut connection = redis::Client::open(server.url()).unwrap().get_connection().unwrap();
    let mut sentinel = connection.as_pubsub();
    sentinel.subscribe("__sentinel__:hello").unwrap();
    let warnings = |query: &str, options: &[&str]| {
        let mut run = portalock(&server);
        run.env("PORTALOCK_URL", &format!("redis://127.0.0.1:{}?{query}", server.port()));
        let ended =
            run.arg("run").args(options).args(&["-w", "0.1", "x", "--with", "y", "true"]).run();
        ended.err.matches("use redis-sentinel://").count()
    };
    assert_eq!(warnings("protocol=3", &[]), 1);
    assert_eq!(warnings("protocol=2&reservation_time=60", &[]), 1);
    assert_eq!(warnings("protocol=3", &["--reconnect"]), 1);
    assert_eq!(warnings("reservation_time=30", &["--reconnect"]), 1);
}

#[test]
fn a_run_that_does_not_get_past_a_stopped_holder_says_so() {
    needs!(Users);
    let server = Server::with(&[]);
    server.run_acl(&["ACL", "SETUSER", "u", "on", ">p", "~*", "&*", "+@all", "-@dangerous"]);
    if !has(Feature::Subcommands) {
        // There all of `CLIENT` counts as dangerous.
        server.run_acl(&["ACL", "SETUSER", "u", "+client|setname"]);
    }
    let stopped = hold(portalock(&server));
    stopped.signal(libc::SIGSTOP);
    let limited = || {
        let mut run = portalock(&server);
        run.env("PORTALOCK_URL", &server.tcp_url().replace("//", "//u:p@"));
        run
    };
    let single = limited().args(&["run", "-n", "-E", "0", "x", "true"]).start();
    let patient = limited().args(&["run", "x", "true"]).start();
    let allowed = portalock(&server).args(&["run", "-w", "1.5", "x", "true"]).start();
    for run in [&single, &patient] {
        run.await_err(
            "do not answer, and the server refuses a command that needs the ACL rule +client|list",
        );
    }
    allowed.await_err("\"x\" may be stuck: some clients of the lock do not answer\n");
    // In the line a run meets no holder.
    let crowd = [(); 5].map(|()| limited().args(&["run", "x", "true"]).start());
    assert!(wait_until(LONG, || server.members("x") >= 7));
    let last = limited().args(&["run", "-n", "-E", "0", "x", "true"]).run();
    assert!(last.code() == 0 && last.err.contains("\"x\" may be stuck"), "{last:?}");
    stopped.signal(libc::SIGKILL);
    assert_eq!(crowd.map(|run| run.wait().code()), [0; 5]);
    let ended = patient.wait();
    assert_eq!((ended.code(), ended.err.lines().count()), (0, 1), "{ended:?}");
}
