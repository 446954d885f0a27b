//! What `holders` and `doctor --lock` say of a lock that seems stuck, or that seems free in the
//! wrong place.

use serde_json::Value;

use crate::portalock;
use crate::process::{LONG, Running};
use crate::support::reconnect::settled;
use crate::support::{Server, stop, wait_until};
use crate::terminal::on_terminal;

fn holder(server: &Server, options: &str) -> Running {
    let options = Vec::from_iter(options.split_whitespace());
    let job = ["x", "-c", "echo in; exec sleep 600"];
    let holder = portalock(server).arg("run").args(&options).args(&job).start();
    holder.await_out("in");
    holder
}

/// The doctor's exit status, and its finding about the lock.
fn diagnosis(server: &Server) -> (i32, Value) {
    let ended = portalock(server).args(&["doctor", "--json", "--timeout", "12", "-l", "x"]).run();
    let said: Value = serde_json::from_str(&ended.out).unwrap();
    let found = said["findings"].as_array().unwrap().iter().find(|one| one["subject"] == "lock");
    (ended.code(), found.unwrap_or_else(|| panic!("{said}")).clone())
}

/// Checks that the doctor warns, and that `holders` gives the same advice outside its standard
/// output. Returns the finding.
fn warning(server: &Server, status_of_holders: i32) -> [String; 3] {
    let (code, finding) = diagnosis(server);
    assert!(code == 1 && finding["severity"] == "warning", "{code}: {finding}");
    let texts = ["found", "why", "fix"].map(|field| finding[field].as_str().unwrap().to_owned());
    let seen = portalock(server).args(&["holders", "x"]).run();
    assert_eq!(seen.code(), status_of_holders, "{seen:?}");
    for advice in &texts[1..] {
        assert!(seen.err.contains(advice) && !seen.out.contains(advice), "{advice}: {seen:?}");
    }
    texts
}

#[test]
fn a_frozen_holder_is_a_warning_that_says_what_happens_next() {
    let check = |options: &str, time: &str, advice: &str| {
        let server = Server::start();
        let holder = holder(&server, options);
        stop(holder.pid());
        let [found, why, fix] = warning(&server, 2);
        assert!(found.contains("answer; no answer from ") || found.contains("of slot"), "{found}");
        assert!(why.contains("the next waiter disconnects") && why.contains(time), "{why}");
        assert!(fix.contains("portalock reap") && fix.ends_with(advice), "{fix}");
        assert_eq!(portalock(&server).args(&["holders", "--json", "x"]).run().err, "");
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check("", "(20 s)", "name"));
        scope.spawn(|| check("--permits 2", "(20 s)", "name"));
        scope.spawn(|| check("--session-timeout 2m", "(130 s)", "--timeout of at least that time"));
    });
}

#[test]
fn a_holder_that_is_away_is_a_warning() {
    let server = settled();
    let holder = holder(&server, "--reconnect --session-timeout 10m");
    stop(holder.pid());
    assert!(server.kill_client(&server.member("x").unwrap()));
    let [found, why, _] = warning(&server, 1);
    assert!(found.contains(&format!(":{}, which does not answer", holder.pid())), "{found}");
    assert!(why.contains("until its reservation expires"), "{why}");
}

#[test]
fn a_free_lock_a_live_holder_and_a_period_are_fine() {
    let server = Server::start();
    let assert_fine = |wanted: &str| {
        let (_, finding) = diagnosis(&server);
        let found = finding["found"].as_str().unwrap();
        assert!(finding["severity"] == "fine" && found.contains(wanted), "{finding}");
        assert_eq!(portalock(&server).args(&["holders", "--timeout", "30", "x"]).run().err, "");
    };
    assert_fine("nobody holds it");
    let holder = holder(&server, "--session-timeout 10m --hold-at-least 1h");
    assert_fine(&format!(":{}, 0 waiting", holder.pid()));
    drop(holder);
    assert!(wait_until(LONG, || server.members("x") == 0));
    assert_fine("held by the hold period of ");
}

#[test]
fn only_a_terminal_shows_the_server_and_the_prefix() {
    let server = Server::with(&[("requirepass", "hunter2")]);
    let address = format!("127.0.0.1:{}", server.port());
    let url = format!("redis://:hunter2@{address}");
    let shown = |words: &[&str]| {
        let mut terminal = on_terminal(&server, 120, words);
        terminal.finish();
        terminal.shown.clone()
    };
    for view in [&["holders", "x"][..], &["list"], &["doctor"]] {
        let plain = [view, &["--url", &url]].concat();
        let prefixed = [&plain[..], &["--prefix", "staging:"]].concat();
        for (words, prefix) in [(&plain, "no prefix"), (&prefixed, "prefix: \"staging:\"")] {
            let text = shown(words);
            assert!(text.contains(&format!("server: {address}, {prefix}\r\n")), "{text}");
            assert!(!text.contains("hunter2"), "{text}");
        }
        let json = shown(&[&prefixed[..], &["--json"]].concat());
        assert!(serde_json::from_str::<Value>(&json).is_ok(), "{json}");
        let piped = portalock(&server).args(&prefixed).run();
        assert!(!piped.out.contains("staging:") && piped.err.is_empty(), "{piped:?}");
    }
}
