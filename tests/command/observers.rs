//! What `holders`, `list`, `wait`, `leader` and `evict` say of semaphores, and of members that
//! stand still.

use std::collections::HashMap;

use serde_json::Value;

use crate::portalock;
use crate::process::{LONG, Running};
use crate::support::{Server, wait_until};

fn holder(server: &Server, words: &[&str]) -> Running {
    let run =
        portalock(server).arg("run").args(words).args(&["-c", "echo in; exec sleep 60"]).start();
    run.await_out("in");
    run
}

fn json(server: &Server, words: &[&str]) -> Value {
    serde_json::from_str(&portalock(server).args(words).arg("--json").run().out).unwrap()
}

#[test]
fn a_semaphore_is_shown_as_one_thing() {
    let server = Server::start();
    let _holder = holder(&server, &["--permits", "2", "--label", "train", "gpu"]);
    let shown = portalock(&server).args(&["holders", "gpu"]).run();
    assert!(
        shown.code() == 1 && shown.out.starts_with("\"gpu\": 1 of 2 permits in use\n"),
        "{shown:?}"
    );
    let gpu = &json(&server, &["holders", "gpu"])[0];
    assert!(gpu["state"] == "held" && gpu["permits"] == 2 && gpu["permits_in_use"] == 1, "{gpu}");
    assert!(gpu["members"][0]["slot"] == 0 && gpu["members"][0]["label"] == "train", "{gpu}");

    let table = portalock(&server).arg("list").run().out;
    let rows: Vec<_> = table.lines().skip(1).collect();
    assert!(matches!(rows[..], [row] if row.starts_with("gpu   1/2 permits")), "{table}");
    let listed = json(&server, &["list"]);
    assert!(listed[0]["permits"] == 2 && listed[1]["part_of"] == "gpu", "{listed}");
    assert!(portalock(&server).args(&["list", "gpu-permit-0"]).run().out.contains("train"));

    assert_eq!(portalock(&server).args(&["wait", "-n", "gpu"]).code(), 1);
    let refused = portalock(&server).args(&["evict", "gpu"]).run();
    assert!(refused.code() == 64 && refused.err.contains("\"gpu-permit-1\""), "{refused:?}");
}

#[test]
fn a_leader_that_stands_still_is_unclear() {
    let server = Server::start();
    let leader = holder(&server, &["--label", "paused", "boss"]);
    crate::support::stop(leader.pid());
    let watcher = portalock(&server).args(&["leader", "--watch", "--json", "boss"]).start();
    let once = portalock(&server).args(&["leader", "boss"]).run();
    assert_eq!((once.code(), once.out.as_str()), (2, "unclear\n"));
    watcher.await_out("\"state\":\"unclear\"");
    leader.signal(libc::SIGCONT);
    watcher.await_out("paused");
}

/// Whether the server has refused a login or a command of this user.
pub fn has_refused(server: &Server, user: &str) -> bool {
    let log: Vec<HashMap<String, redis::Value>> = server.run(&["ACL", "LOG"]);
    log.iter().any(|entry| entry["username"] == redis::Value::BulkString(user.into()))
}

#[test]
fn observers_wait_for_a_password_that_comes_late() {
    needs!(Users);
    let server = Server::with(&[]);
    // Each observer has a user of its own, so that the server's log shows which one was refused.
    let users = ["waiting", "watching"];
    let set_password = |password| {
        for user in users {
            server.run_acl(&[
                "ACL",
                "SETUSER",
                user,
                "on",
                "resetpass",
                password,
                "~*",
                "&*",
                "+@all",
            ]);
        }
    };
    set_password(">secret");
    let job = holder(&server, &["job"]);
    let observer = |user: &str, words: &[&str]| {
        let url = server.tcp_url().replace("://", &format!("://{user}:secret@"));
        portalock(&server).args(&["--url", &url]).args(words).start()
    };
    let subscriptions = || server.command_counts()["subscribe"];
    let before = subscriptions();
    let waiting = observer("waiting", &["wait", "job"]);
    // `wait` outlasts a fault only after a complete check. Each check subscribes to a few channels.
    assert!(wait_until(LONG, || subscriptions() >= before + 6));
    let watching = observer("watching", &["holders", "--watch", "job"]);
    assert!(wait_until(LONG, || watching.out().matches("held").count() >= 2));
    set_password(">other");
    // A connection keeps its login, so only a new one meets the other password.
    for user in users {
        server.run::<()>(&["CLIENT", "KILL", "USER", user]);
    }
    let are_refused = || users.iter().all(|user| has_refused(&server, user));
    assert!(wait_until(LONG, are_refused), "an observer does not log in again");
    set_password(">secret");
    job.signal(libc::SIGTERM);
    watching.await_out("free");
    assert_eq!(waiting.wait().code(), 0);
}
