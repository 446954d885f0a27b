//! `portalock doctor` on servers that each have one thing wrong.

use std::sync::LazyLock;
use std::time::Duration;

use serde_json::Value;

use crate::process::{Ended, Program};
use crate::support::Server;
use crate::support::features::{Feature, has, is_finding_of_version};
use crate::support::proxy::Proxy;
use crate::support::timing::at_most;

fn doctor(url: &str, words: &[&str]) -> Program {
    let program = Program::new(env!("CARGO_BIN_EXE_portalock"));
    program.arg("doctor").args(words).arg(url)
}

/// All findings that are not fine. The round trip is left out, because the machine may be slow.
fn problems(ended: &Ended) -> Vec<(String, String)> {
    let said: Value = serde_json::from_str(&ended.out).unwrap();
    let text = |finding: &Value, key: &str| finding[key].as_str().unwrap().to_owned();
    let all = said["findings"].as_array().unwrap().iter();
    let pairs = all.map(|finding| (text(finding, "subject"), text(finding, "severity")));
    pairs.filter(|(subject, severity)| severity != "fine" && subject != "round trip").collect()
}

/// The problems and the exit status that every server of this version gets. Redis 7.0 gets none,
/// and 0.
static OF_VERSION: LazyLock<(Vec<(String, String)>, i32)> = LazyLock::new(|| {
    let server = Server::start();
    let ended = doctor(&server.url(), &["--json"]).run();
    let found = problems(&ended);
    assert!(found.iter().all(|(subject, _)| is_finding_of_version(subject)), "{found:?}");
    assert_eq!(found.is_empty(), ended.code() == 0, "{ended:?}");
    (found, ended.code())
});

fn assert_findings(url: &str, words: &[&str], code: i32, wanted: &[(&str, &str)]) {
    let (usual, usual_code) = &*OF_VERSION;
    let ended = doctor(url, &[&["--json"], words].concat()).run();
    let owned = |(subject, severity): &(&str, &str)| (subject.to_string(), severity.to_string());
    let mut found = problems(&ended);
    found.retain(|finding| !usual.contains(finding));
    assert_eq!(found, wanted.iter().map(owned).collect::<Vec<_>>());
    // The statuses for danger, warning, unclear and fine.
    let worst = [3, 1, 2, 0].into_iter().find(|worst| [code, *usual_code].contains(worst));
    assert_eq!((ended.code(), ended.err.as_str()), (worst.unwrap(), ""), "{ended:?}");
}

#[test]
fn a_server_with_default_settings_is_fine() {
    let server = Server::start();
    assert_findings(&server.url(), &[], 0, &[]);
    let ended = doctor(&server.tcp_url(), &[]).run();
    let (usual, usual_code) = &*OF_VERSION;
    assert_eq!(ended.code(), *usual_code, "{ended:?}");
    // Each problem has three lines.
    let lines: Vec<_> = ended.out.lines().skip(3 * usual.len()).collect();
    assert!(
        lines.len() + usual.len() > 8 && lines.iter().all(|line| line.starts_with("fine  ")),
        "{lines:?}"
    );
}

#[test]
fn the_exit_status_is_the_worst_severity() {
    let master = Server::start();
    let port = format!("127.0.0.1 {}", master.port());
    let set = |name: &str, value: &str| Server::with(&[(name, value)]);
    let limit = "client-output-buffer-limit";
    assert_findings(&set("tcp-keepalive", "0").url(), &[], 1, &[("tcp-keepalive", "warning")]);
    if has(Feature::ClientEviction) {
        assert_findings(
            &set("maxmemory-clients", "1gb").url(),
            &[],
            1,
            &[("maxmemory-clients", "warning")],
        );
    }
    assert_findings(&set(limit, "pubsub 64kb 0 0").url(), &[], 3, &[(limit, "danger")]);
    assert_findings(&set("cluster-enabled", "yes").url(), &[], 3, &[("mode", "danger")]);
    assert_findings(&set("replicaof", &port).url(), &[], 3, &[("role", "danger")]);
    let renamed = set("rename-command", "PUBLISH hidden");
    assert_findings(&renamed.url(), &[], 3, &[("+publish", "danger")]);
}

#[test]
fn a_refused_question_is_reported_as_unclear() {
    needs!(ChannelRules);
    let server = Server::start();
    let user = "ACL SETUSER eve on >hunter2 resetchannels &jobs* ~jobs* +@all -config -info";
    server.run_acl(&user.split(' ').collect::<Vec<_>>());
    let url = format!("redis://eve:hunter2@127.0.0.1:{}", server.port());
    let both = [("INFO", "unclear"), ("CONFIG", "unclear")];
    assert_findings(&url, &["--lock", "jobs"], 2, &both);
    let ended = doctor(&url, &["--lock", "other"]).run();
    assert_eq!(ended.code(), 3, "{ended:?}");
    assert!(ended.out.starts_with("danger   +subscribe: "), "{ended:?}");
    assert!(ended.out.contains("\n         why: ") && ended.out.contains("\n         fix: "));
    assert!(!ended.out.contains("hunter2") && ended.err.is_empty(), "{ended:?}");
}

#[test]
fn a_user_without_channels_is_not_told_that_some_locks_work() {
    needs!(ChannelRules);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "app", "on", ">secret", "resetchannels", "~*", "+@all"]);
    let ended = doctor(&format!("redis://app:secret@127.0.0.1:{}", server.port()), &[]).run();
    assert!(ended.out.contains("unclear  +subscribe: "), "{ended:?}");
    assert!(ended.out.contains("&NAME*") && !ended.out.contains("can use some"), "{ended:?}");
}

#[test]
fn a_server_that_is_loading_its_data_is_unclear() {
    needs!(SlowLoading, ChannelRules);
    let mut server = Server::with(&[]);
    server.save_for_loading(120);
    server.begin_loading();
    assert_findings(&server.url(), &["--lock", "report"], 2, &[("loading", "unclear")]);
    let ended = doctor(&server.url(), &["--reconnect", "--json"]).run();
    assert!(ended.out.contains("--once-per") && ended.code() != 3, "{ended:?}");
    // The documented ACL rules do not allow `PING`.
    server.run_acl(&["ACL SETUSER app on >secret ~* &* +@all -ping"]);
    let ended = doctor(&format!("redis://app:secret@127.0.0.1:{}", server.port()), &[]).run();
    assert!(ended.out.contains("unclear  loading: "), "{ended:?}");
    server.finish_loading();
    assert_findings(&server.url(), &["--lock", "report"], 0, &[]);
}

#[test]
fn an_unreachable_server_is_an_error_and_no_finding() {
    let ended = doctor("unix:///nowhere/redis.sock", &[]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (69, ""), "{ended:?}");
    let server = Server::with(&[("requirepass", "hunter2")]);
    let ended = doctor(&server.tcp_url().replace("://", "://:wrong@"), &[]).run();
    assert_eq!(ended.code(), 77, "{ended:?}");
    assert!(!ended.err.contains("wrong@"), "{ended:?}");
    assert_eq!(doctor("redis://a", &["--url", "redis://b"]).code(), 64);
    assert_eq!(doctor("http://a", &[]).code(), 64);
}

/// At this distance the doctor's questions take more than 5 s. The three runs overlap, so that the
/// test stays short.
#[test]
fn the_doctor_goes_on_while_the_server_answers_unless_it_has_a_timeout() {
    let server = Server::start();
    let far = Proxy::far(server.port(), Duration::from_millis(180));
    let falls_silent = Proxy::editing(server.port(), |piece| {
        if piece.is_request() && piece.has("CONFIG") {
            piece.bytes.clear();
        }
    });
    let patient = doctor(&far.url(), &["--json"]).start();
    let limited = doctor(&far.url(), &["--timeout", "2"]).start();
    let unanswered = doctor(&falls_silent.url(), &[]).start();
    for (running, seconds) in [(limited, 2), (unanswered, 5)] {
        let ended = running.wait();
        assert!(ended.code() == 69 && ended.err.contains("does not answer"), "{ended:?}");
        assert!(ended.took < at_most(Duration::from_secs(seconds + 1)), "{ended:?}");
    }
    let ended = patient.wait();
    assert_eq!((ended.code(), ended.err.as_str()), (1, ""), "{ended:?}");
    assert_eq!(problems(&ended), OF_VERSION.0);
    assert!(ended.out.contains(r#""trial":"fine""#), "{ended:?}");
}

#[test]
fn stats_count_the_doctors_own_work() {
    needs!(Resp3);
    let server = Server::start();
    let ended = doctor(&server.url(), &["--json", "--stats"]).run();
    let said: Value = serde_json::from_str(&ended.out).unwrap();
    let number = |name: &str| said["stats"][name].as_u64().unwrap();
    assert_eq!((number("acquires"), number("health_checks"), number("connections")), (21, 1, 2));
    assert_eq!(
        (number("held"), number("waits"), number("failed"), ended.code()),
        (0, 0, 0, OF_VERSION.1)
    );
    let ended = doctor(&server.url(), &["--stats"]).run();
    assert!(ended.out.contains("\n  acquires         21\n"), "{ended:?}");
    let keys: u64 = server.run(&["DBSIZE"]);
    assert_eq!(keys, 0);
}

#[test]
fn the_log_is_written_only_on_request() {
    needs!(Resp3);
    let server = Server::start();
    let said = |level: Option<&str>| {
        let mut program = doctor(&server.url(), &["--stats"]);
        if let Some(level) = level {
            program.env("PORTALOCK_LOG", level);
        }
        program.run().err
    };
    for quiet in [None, Some("off"), Some("error"), Some("warn")] {
        assert_eq!(said(quiet), "", "{quiet:?}");
    }
    let (info, debug) = (said(Some("info")), said(Some("debug")));
    assert_eq!(info.lines().count(), 42, "{info}");
    assert!(info.lines().all(|line| line.starts_with("portalock: 2") && line.contains("Z info: ")));
    assert!(info.contains(" acquired channel=portalock-doctor-") && info.contains(" state=held "));
    assert!(info.contains(" holder=01") && debug.contains("Z debug: a check has come back "));
}

#[test]
fn only_on_a_terminal_the_last_line_is_the_verdict() {
    let server = Server::with(&[("maxmemory", "100mb"), ("maxmemory-policy", "volatile-lru")]);
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_portalock"));
    command.args(["doctor", "--reconnect", &server.url()]);
    let mut terminal = crate::pty::Pty::start(command, 80);

    assert_eq!(terminal.finish(), Some(3));
    let last = terminal.shown.lines().last().unwrap();
    assert!(last.starts_with("verdict: danger; see the first "), "{}", terminal.shown);
    let piped = doctor(&server.url(), &["--reconnect"]).run();
    assert!(piped.code() == 3 && !piped.out.contains("verdict"), "{piped:?}");
}
