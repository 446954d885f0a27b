//! `portalock holders`, `wait` and `reap`.

use serde_json::{Value, json};

use crate::portalock;
use crate::process::{LONG, Running};
use crate::support::{Server, stop, wait_until};

fn holder(server: &Server, words: &[&str]) -> Running {
    let holder = portalock(server).arg("run").args(words);
    let holder = holder.args(&["x", "-c", "echo in; exec sleep 60"]).start();
    holder.await_out("in");
    holder
}

/// A run that waits behind this many members.
fn waiter(server: &Server, words: &[&str], members: u64) -> Running {
    let waiter = portalock(server).arg("run").args(words).args(&["x", "sleep", "60"]).start();
    assert!(wait_until(LONG, || server.members("x") == members + 1));
    waiter
}

#[test]
fn members_are_listed_in_the_order_of_the_queue() {
    let server = Server::start();
    let first = holder(&server, &["--label", "first one"]);
    let second = waiter(&server, &["-s"], 1);
    let third = waiter(&server, &["--label", "third"], 2);
    let ended = portalock(&server).args(&["holders", "x"]).run();
    assert_eq!(ended.code(), 1);
    let lines: Vec<_> = ended.out.lines().collect();
    assert_eq!(lines[0], "\"x\":");
    let words = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(
        words(lines[1]),
        ["STATE", "MODE", "HOST", "PID", "SINCE", "FOR", "DB", "REAP-AFTER", "LABEL"]
    );
    for (line, running, state, mode, label) in [
        (lines[2], &first, "held", "exclusive", "first one"),
        (lines[3], &second, "waiting", "shared", "-"),
        (lines[4], &third, "waiting", "exclusive", "third"),
    ] {
        let cells = words(line);
        assert_eq!(cells[..2], [state, mode], "{line}");
        assert_eq!(cells[3], running.pid().to_string(), "{line}");
        assert!(cells[4].starts_with("20") && cells[4].ends_with('Z'), "{line}");
        assert!(line.ends_with(label), "{line}");
    }
    assert_eq!(lines.len(), 5);
}

#[test]
fn holders_can_be_printed_as_json() {
    let server = Server::start();
    let one = holder(&server, &["-s", "--label", "reader \"1\""]);
    let ended = portalock(&server).args(&["holders", "--json", "x", "free"]).run();
    assert_eq!(ended.code(), 1);
    assert_eq!(ended.out.lines().count(), 1);
    let found: Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!((&found[0]["name"], &found[0]["state"]), (&json!("x"), &json!("held")));
    let member = &found[0]["members"][0];
    assert_eq!(member["pid"], json!(one.pid()));
    assert_eq!(member["label"], json!("reader \"1\""));
    assert_eq!((&member["mode"], &member["state"]), (&json!("shared"), &json!("held")));
    assert_eq!(member["id"].as_str().unwrap().len(), 32);
    assert!(member["since_ms"].as_u64().unwrap() > 1_700_000_000_000);
    let free = json!({
        "name": "free", "state": "free", "members": [], "error": null, "unknown_subscribers": null,
        "pause_ends_ms": null, "pause_stored": false,
    });
    assert_eq!(found[1], free);
}

#[test]
fn the_exit_status_of_holders_says_whether_the_lock_is_free() {
    let server = Server::start();
    let ended = portalock(&server).args(&["holders", "x", "y"]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "\"x\": free\n\"y\": free\n"));
    let holder = holder(&server, &[]);
    assert_eq!(portalock(&server).args(&["holders", "y", "x"]).code(), 1);
    stop(holder.pid());
    let ended = portalock(&server).args(&["holders", "--timeout", "0.3", "x", "y"]).run();
    assert_eq!(ended.code(), 2);
    assert!(ended.out.contains("\"x\": 0 of 1 clients"), "{ended:?}");
    assert!(ended.out.contains("\"y\": free"), "{ended:?}");
    let ended = portalock(&server).args(&["holders", "--timeout", "0.3", "--json", "x"]).run();
    assert!(ended.out.contains("\"state\":\"unclear\""), "{ended:?}");
}

#[test]
fn a_watch_shows_members_that_come_later() {
    let server = Server::start();
    let watch = portalock(&server).args(&["holders", "--watch", "x"]).start();
    watch.await_out("\"x\": free");
    let _holder = holder(&server, &["--label", "newcomer"]);
    watch.await_out("newcomer");
    // With --json each look is one line.
    let watch = portalock(&server).args(&["holders", "--watch", "--json", "x"]).start();
    assert!(wait_until(LONG, || watch.out().lines().count() > 2));
    let lines = watch.out();
    let first: Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert_eq!(first[0]["members"][0]["label"], json!("newcomer"));
}

#[test]
fn wait_ends_when_the_lock_is_free_and_does_not_join() {
    let server = Server::start();
    assert_eq!(portalock(&server).args(&["wait", "x"]).code(), 0);
    let holder = holder(&server, &[]);
    for (words, code) in [
        (&["-n"][..], 1),
        (&["-n", "-w", "60"], 1),
        (&["-w", "0.3"], 1),
        (&["-w", "0", "-E", "9"], 9),
    ] {
        assert_eq!(portalock(&server).arg("wait").args(words).arg("x").code(), code);
    }
    let mut waiting = portalock(&server).args(&["wait", "-w", "30", "x"]).start();
    assert!(!wait_until(std::time::Duration::from_millis(500), || {
        assert_eq!(server.members("x"), 1);
        waiting.is_over()
    }));
    holder.signal(libc::SIGTERM);
    assert_eq!(waiting.wait().code(), 0);
}

#[test]
fn reap_ends_a_member_that_does_not_answer() {
    let server = Server::start();
    let ended = portalock(&server).args(&["reap", "x"]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "0 ended, 0 alive\n"));
    let reader = holder(&server, &["-s", "--session-timeout=2", "--grace=0"]);
    let other = holder(&server, &["-s"]);
    stop(reader.pid());
    let ended = portalock(&server).args(&["reap", "--timeout", "1", "x"]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "1 ended, 1 alive\n"));
    assert!(wait_until(LONG, || server.members("x") == 1));
    reader.signal(libc::SIGCONT);
    assert_eq!(reader.wait().code(), 75);
    other.signal(libc::SIGTERM);
    assert_eq!(other.wait().code(), 128 + 15);
}

#[test]
fn reap_spares_a_member_that_announces_a_long_time() {
    let server = Server::start();
    let holder = holder(&server, &["--session-timeout=1h"]);
    stop(holder.pid());
    let ended = portalock(&server).args(&["reap", "--timeout", "1", "x"]).run();
    assert_eq!((ended.code(), server.members("x")), (2, 1), "{ended:?}");
    assert!(ended.err.contains("may keep working"), "{ended:?}");
}

#[test]
fn evict_removes_a_stalled_holder_with_long_timeouts_if_given_the_timeout_that_it_names() {
    let server = Server::start();
    let holder = holder(&server, &["--session-timeout=60", "--grace=0.5"]);
    stop(holder.pid());
    let ended = portalock(&server).args(&["evict", "--timeout", "1", "x"]).run();
    assert_eq!((ended.code(), server.members("x")), (2, 1), "{ended:?}");
    let advised = ended.err.split("a timeout of ").nth(1).and_then(|rest| rest.split(' ').next());
    let begun = std::time::Instant::now();
    let evict = portalock(&server).args(&["evict", "--timeout", advised.unwrap(), "x"]).start();
    assert!(wait_until(LONG * 4, || server.members("x") == 0));
    assert!(begun.elapsed().as_secs_f64() > 60.5, "the holder was reaped too early");
    assert_eq!(evict.wait().out, "reaped 1 silent\n");
}

/// A user who has access only to locks whose names begin with `app`.
fn restricted(server: &Server) -> String {
    let user =
        ["ACL", "SETUSER", "me", "on", ">pass", "+@all", "allkeys", "resetchannels", "&app*"];
    server.run::<()>(&user);
    format!("redis://me:pass@127.0.0.1:{}", server.port())
}

#[test]
fn a_watch_ends_after_a_permanent_error() {
    needs!(ChannelRules);
    let server = Server::start();
    for name in ["", "a-lock-events"] {
        let ended = portalock(&server).args(&["holders", "--watch", name]).run();
        assert_eq!((ended.code(), ended.out.as_str()), (64, ""), "{name}: {ended:?}");
        assert_eq!(ended.err.lines().count(), 1, "{name}: {ended:?}");
    }
    let mut program = portalock(&server).args(&["holders", "--watch", "zzz"]);
    program.env("PORTALOCK_URL", &restricted(&server));
    assert_eq!(program.code(), 77);
}

#[test]
fn a_watch_continues_after_a_restart_of_the_server() {
    let mut server = Server::start();
    let watch = portalock(&server).args(&["holders", "--watch", "--json", "x"]).start();
    watch.await_out("free");
    server.kill();
    watch.await_out("unavailable");
    server.restart();
    let last = || watch.out().lines().last().unwrap_or_default().to_owned();
    assert!(wait_until(LONG, || last().contains("free")));
}

#[test]
fn an_error_on_one_lock_does_not_hide_the_others() {
    needs!(ChannelRules);
    let mut server = Server::start();
    let url = restricted(&server);
    let look = |words: &[&str]| {
        let mut program = portalock(&server).arg("holders").args(words);
        program.env("PORTALOCK_URL", &url);
        program.run()
    };
    let ended = look(&["app1", "zzz", "app2"]);
    assert_eq!((ended.code(), ended.out.as_str()), (77, "\"app1\": free\n\"app2\": free\n"));
    assert!(ended.err.starts_with("portalock: \"zzz\": "), "{ended:?}");
    assert_eq!(ended.err.lines().count(), 1, "{ended:?}");
    let ended = look(&["--json", "app1", "zzz"]);
    assert_eq!(ended.code(), 77);
    let found: Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!((&found[0]["state"], &found[0]["error"]), (&json!("free"), &Value::Null));
    assert_eq!((&found[1]["name"], &found[1]["state"]), (&json!("zzz"), &json!("unavailable")));
    assert!(found[1]["error"].is_string(), "{found}");
    server.kill();
    let ended = portalock(&server).args(&["holders", "--json", "x"]).run();
    assert_eq!((ended.code(), ended.err.lines().count()), (69, 1), "{ended:?}");
    let found: Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!(found[0]["state"], json!("unavailable"));
}

/// Control characters in a label could make it look like another label or another row.
#[test]
fn control_characters_in_a_label_are_replaced() {
    let server = Server::start();
    let _holder = holder(&server, &["--label", "a\u{202e}b\u{2028}c\u{200b}d"]);
    let ended = portalock(&server).args(&["holders", "x"]).run();
    assert!(ended.out.ends_with("  a\u{fffd}b\u{fffd}c\u{fffd}d\n"), "{ended:?}");
}

/// A plain subscriber counts as a member and answers no ping. Each command reports it, and names
/// the connection.
#[test]
fn every_command_reports_a_plain_subscriber() {
    let server = Server::start();
    let mut plain = server.connection();
    redis::cmd("CLIENT").arg("SETNAME").arg("somebody").exec(&mut plain).unwrap();
    let id: u64 = redis::cmd("CLIENT").arg("ID").query(&mut plain).unwrap();
    let mut subscription = plain.as_pubsub();
    subscription.subscribe("x").unwrap();
    let who = format!("(id {id}, name \"somebody\")");

    let ended = portalock(&server).args(&["reap", "--timeout", "1", "x"]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (2, "0 ended, 0 alive\n"), "{ended:?}");
    assert!(ended.err.contains("1 subscriber of the lock's channel does not answer"), "{ended:?}");
    assert!(ended.err.contains(&who), "{ended:?}");

    let ended = portalock(&server).args(&["holders", "--timeout", "1", "x"]).run();
    assert_eq!(ended.code(), 2, "{ended:?}");
    assert!(ended.out.contains(&who), "{ended:?}");
    let ended = portalock(&server).args(&["holders", "--json", "--timeout", "1", "x"]).run();
    let found: Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!(found[0]["unknown_subscribers"]["count"], 1, "{found}");
    assert_eq!(found[0]["unknown_subscribers"]["candidates"][0]["client"], id, "{found}");

    let wait_names_it = |words: &[&str]| {
        let ended = portalock(&server).arg("wait").args(words).arg("x").run();
        assert_eq!(ended.code(), 2, "{words:?}: {ended:?}");
        ended.err.lines().count() == 2 && ended.err.contains(&who)
    };
    assert!(wait_names_it(&["-n"]));
    // When its time is over, the command has only 100 ms for this hint, and a busy server can take
    // longer.
    assert!(wait_until(LONG, || wait_names_it(&["-w", "0.5"])));
    let waiting = portalock(&server).args(&["wait", "x"]).start();
    waiting.await_err(&who);

    let ended = portalock(&server).args(&["doctor", "--lock", "x"]).run();
    assert_eq!(ended.code(), 3, "{ended:?}");
    assert!(ended.out.contains(&who), "{ended:?}");

    // Nobody ended it, and it is not reported for another lock.
    assert_eq!(server.members("x"), 1);
    let ended = portalock(&server).args(&["doctor", "--lock", "y"]).run();
    assert!(!ended.out.contains("somebody"), "{ended:?}");
    drop(subscription);
    drop(plain);
    assert!(wait_until(LONG, || server.members("x") == 0));
    assert_eq!(waiting.wait().code(), 0);
    let ended = portalock(&server).args(&["reap", "x"]).run();
    assert_eq!((ended.code(), ended.err.as_str()), (0, ""), "{ended:?}");
}

#[test]
fn a_configured_time_is_shown_with_its_fraction_of_a_second() {
    let server = Server::start();
    let _holder = holder(&server, &["--session-timeout", "64", "--grace", "0.5"]);
    let table = portalock(&server).args(&["holders", "x"]).run().out;
    assert!(table.contains(" 1m 4.5s "), "{table}");
    let ended = portalock(&server).args(&["run", "-v", "--once-per=2.5", "--with=b", "a", "true"]);
    let said = ended.run().err;
    assert!(said.contains(" for 2.5s"), "{said}");
}
