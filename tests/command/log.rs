//! The log tells what the program holds, and the trace tells why.

use crate::portalock;
use crate::process::{LONG, Program, Running};
use crate::support::{Server, wait_until};

fn logged(server: &Server, level: &str, words: &str) -> Program {
    let mut program = portalock(server).arg("run").args(&Vec::from_iter(words.split(' ')));
    program.env("PORTALOCK_LOG", level);
    program
}

fn holding(program: Program) -> Running {
    let running = program.args(&["-c", "echo in; exec sleep 60"]).start();
    running.await_out("in");
    running
}

/// The grants, releases and losses in a log, each as `STATE CHANNEL`.
fn holds_in(log: &str) -> Vec<String> {
    let change = |line: &str| {
        let field = |name| line.split(' ').find_map(|word| word.strip_prefix(name));
        let state = field("state=").filter(|state| ["held", "released", "lost"].contains(state))?;
        Some(format!("{state} {}", field("channel=")?))
    };
    log.lines().filter_map(change).collect()
}

#[test]
fn a_permit_is_logged_once_and_a_set_for_each_name() {
    let server = Server::start();
    let holds = |words| holds_in(&logged(&server, "info", words).run().err);
    assert_eq!(holds("--permits 3 --take 2 gpu true"), ["held gpu", "released gpu"]);
    assert_eq!(holds("--with a b true"), ["held a", "held b", "released a", "released b"]);
}

#[test]
fn an_acquire_that_fails_logs_no_grant_of_its_parts() {
    let server = Server::start();
    for (held, wanted) in [("--permits 1 gpu", "--permits 1 gpu"), ("b", "--with a b")] {
        let _holder = holding(logged(&server, "off", held));
        let log = logged(&server, "info", &format!("-w 0.3 {wanted} true")).run().err;
        assert!(holds_in(&log).is_empty() && log.contains(" state=failed "), "{log}");
    }
}

#[test]
fn an_unused_period_is_logged_once_for_a_semaphore_and_for_each_name_of_a_set() {
    let server = Server::start();
    for (words, names) in [("--permits 3 --take 2 gpu", &["gpu"][..]), ("--with a b", &["a", "b"])]
    {
        let words = format!("--hold-at-least 1m {words} /nonexistent");
        let log = logged(&server, "info", &words).run().err;
        let lines: Vec<_> = log.lines().filter(|line| line.contains("given up unused")).collect();
        assert_eq!(lines.len(), names.len(), "{log}");
        for (line, name) in lines.iter().zip(names) {
            assert!(line.contains(&format!(" channel={name} ")), "{log}");
        }
    }
}

#[test]
fn a_lost_permit_is_one_error() {
    let mut server = Server::with(&[]);
    let holder = holding(logged(&server, "error", "--permits 2 gpu"));
    server.kill();
    assert_eq!(holds_in(&holder.wait().err), ["lost gpu"]);
}

#[test]
fn the_trace_has_only_the_selected_locks_and_only_at_debug() {
    let server = Server::start();
    for (pattern, level, words, traced) in [
        ("a*", "debug", "--with ab b", Some("ab")),
        ("a", "debug", "--prefix app: a", Some("app:a")),
        ("gpu", "debug", "--permits 1 gpu", Some("gpu")),
        ("*", "info", "a", None),
        ("", "trace", "a", None),
    ] {
        let mut program = logged(&server, level, words).arg("true");
        program.env("PORTALOCK_TRACE", pattern);
        let log = program.run().err;
        for step in ["contender > Join", "contender < Joined", "hold < Promoted", "hold > Granted"]
        {
            let lines = Vec::from_iter(log.lines().filter(|line| line.contains(step)));
            assert_eq!(lines.is_empty(), traced.is_none(), "{pattern}: {log}");
            let channel = format!(" channel={}", traced.unwrap_or_default());
            assert!(lines.iter().all(|line| line.contains(&channel)), "{pattern}: {log}");
        }
    }
}

#[test]
fn the_trace_escapes_what_a_peer_has_sent() {
    let server = Server::start();
    let mut program = logged(&server, "debug", "jobs");
    program.env("PORTALOCK_TRACE", "*");
    let holder = holding(program);
    let ping = r#"{"message":"ping","response_channel":"a\u001b[2J\nb"}"#;
    server.run::<()>(&["PUBLISH", "jobs", ping]);
    let is_escaped = || holder.err().contains(r#"Name("a\u{1b}[2J\nb")"#);
    assert!(wait_until(LONG, is_escaped), "{}", holder.err());
}

/// The log of a run that has a setup warning: its name ends in a carriage return.
fn log_with_a_warning(server: &Server, level: &str) -> String {
    let ended = logged(server, level, "x\r true").run();
    assert_eq!(ended.code(), 0, "{ended:?}");
    ended.err
}

#[test]
fn an_empty_or_misspelt_level_does_not_hide_warnings() {
    let server = Server::start();
    let misspelt = ["warning", "\"info\"", "true", "verbose", "portalock=warning", "/dev/stderr"];
    for (levels, complaints) in [(&["", " "][..], 0), (&misspelt, 1)] {
        for level in levels {
            let log = log_with_a_warning(&server, level);
            assert!(log.contains("carriage return"), "{level}: {log}");
            assert_eq!(log.matches("PORTALOCK_LOG").count(), complaints, "{level}: {log}");
            assert_eq!(log.lines().count(), 1 + complaints, "{level}: {log}");
        }
    }
}

#[test]
fn a_filter_selects_lines_and_the_words_for_off_select_none() {
    let server = Server::start();
    for level in ["off", "OFF", "none", "0", "false", "False", "error", "portalock=off", "/lost"] {
        assert_eq!(log_with_a_warning(&server, level), "", "{level}");
    }
    for level in ["INFO ", "portalock", "portalock::lock", "other,portalock=info", "info/acquired"]
    {
        let log = log_with_a_warning(&server, level);
        assert!(log.contains(" state=held") && !log.contains("PORTALOCK_LOG"), "{level}: {log}");
    }
}
