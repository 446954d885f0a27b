//! The password in the URL reaches no command, no process list and no error message.

use std::io::Write;
use std::process::Stdio;

use crate::portalock;
use crate::process::Program;
use crate::support::Server;
use crate::support::features::{Feature, has};

const PASSWORD: &str = "hunter2-s3cret";

fn guarded() -> (Server, String) {
    let server = Server::with(&[("requirepass", PASSWORD)]);
    let url = format!("redis://:{PASSWORD}@127.0.0.1:{}", server.port());
    (server, url)
}

fn with_url(url: &str) -> Program {
    let mut program = Program::new(env!("CARGO_BIN_EXE_portalock"));
    program.env("PORTALOCK_URL", url);
    program
}

/// The command lines of all processes.
fn listing() -> String {
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let lines = entries.filter_map(|entry| std::fs::read(entry.path().join("cmdline")).ok());
    lines.map(|line| String::from_utf8_lossy(&line).replace('\0', " ") + "\n").collect()
}

#[test]
fn the_command_gets_the_url_without_its_password() {
    let (server, url) = guarded();
    let shown = ["run", "x", "-c", "echo $PORTALOCK_URL; cat /proc/self/environ"];
    let ended = with_url(&url).args(&shown).run();
    assert!(ended.out.starts_with(&format!("redis://127.0.0.1:{}\n", server.port())), "{ended:?}");
    assert!(!ended.out.contains(PASSWORD), "{ended:?}");
    let ended = with_url(&url).args(&["run", "--keep-url", "x", "-c", "echo $PORTALOCK_URL"]).run();
    assert_eq!(ended.out, format!("{url}\n"));
}

/// The command gets the URL of the run's server, wherever that comes from.
#[test]
fn the_command_gets_the_url_of_an_option() {
    let (server, url) = guarded();
    let file = server.dir().join("url");
    std::fs::write(&file, &url).unwrap();
    let bare = format!("redis://127.0.0.1:{}\n", server.port());
    for option in [["--url", &url], ["--url-file", file.to_str().unwrap()]] {
        let shown = |keep: &[&str]| {
            let program = with_url("redis://elsewhere").args(&option).arg("run").args(keep);
            program.args(&["x", "-c", "echo $PORTALOCK_URL"]).run().out
        };
        assert_eq!(shown(&[]), bare);
        assert_eq!(shown(&["--keep-url"]), format!("{url}\n"));
    }
    // A URL without a password is passed on unchanged.
    let server = Server::start();
    let plain = format!("unix://{}?db=1", server.socket().display());
    let ended = with_url(&plain).args(&["run", "x", "-c", "echo $PORTALOCK_URL"]).run();
    assert_eq!(ended.out, format!("{plain}\n"));
}

/// The variable may come from a terminal with another character set.
#[test]
fn a_url_that_is_not_utf8_is_replaced() {
    use std::os::unix::ffi::OsStrExt;
    let server = Server::start();
    let odd = std::ffi::OsStr::from_bytes(b"unix:///s?pass=hunter2\xff");
    let mut program =
        portalock(&server).args(&["--url", &server.url_without_fallback(), "run", "x", "env"]);
    program.command().env("PORTALOCK_URL", odd);
    let ended = program.run();
    assert_eq!(ended.code(), 0, "{ended:?}");
    assert!(ended.out.contains("PORTALOCK_NAME=x\n"), "{ended:?}");
    assert!(
        ended.out.contains(&format!("PORTALOCK_URL={}\n", server.url_without_fallback())),
        "{ended:?}"
    );
}

/// The inner run has the URL without its password. So the same server refuses it.
#[test]
fn an_inner_run_goes_to_the_same_server() {
    let (_server, url) = guarded();
    let inner = format!("'{}' run y echo ran", env!("CARGO_BIN_EXE_portalock"));
    let ended = with_url(&url).args(&["run", "x", "-c", &inner]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (77, ""), "{ended:?}");
    let ended = with_url(&url).args(&["run", "--keep-url", "x", "-c", &inner]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "ran\n"), "{ended:?}");
}

#[test]
fn a_url_file_keeps_the_url_out_of_process_lists() {
    let (server, url) = guarded();
    let file = server.dir().join("url");
    std::fs::write(&file, format!("{url}\nand a second line\n")).unwrap();
    let program = with_url("redis://127.0.0.1:1").arg("run").arg("--url-file").arg(&file);
    let running = program.args(&["x", "-c", "echo in; cat /proc/self/environ; sleep 60"]).start();
    running.await_out("in");
    let list = listing();
    assert!(list.contains("--url-file"), "{list}");
    assert!(!list.contains(&format!(":{PASSWORD}@")), "{list}");
    assert!(!running.out().contains(PASSWORD));
    running.signal(libc::SIGTERM);
    assert_eq!(running.wait().code(), 128 + 15);
}

#[test]
fn a_file_with_a_long_line_is_refused_and_not_cut() {
    let (server, url) = guarded();
    let file = server.dir().join("long");
    // The first 64 KiB alone are a valid URL, with an empty prefix.
    let start = format!("{url}?client_name=");
    let filler = "x".repeat(portalock::MAX_TEXT_BYTES - start.len() - "&prefix=".len());
    std::fs::write(&file, format!("{start}{filler}&prefix=staging\n")).unwrap();
    for (option, code) in [("--url-file", 66), ("--password-file", 64)] {
        let run = portalock(&server).arg(option).arg(&file).args(&["run", "x", "echo", "ran"]);
        let ended = run.run();
        assert_eq!((ended.code(), &*ended.out), (code, ""), "{ended:?}");
        assert!(ended.err.contains("line is") && !ended.err.contains(PASSWORD), "{ended:?}");
    }
}

#[test]
fn the_login_before_the_path_of_a_socket_works_and_stays_secret() {
    let (server, _) = guarded();
    let path = server.socket().display().to_string();
    let run = with_url(&format!("unix://:{PASSWORD}@{path}"));
    let ended = run.args(&["run", "x", "printenv", "PORTALOCK_URL"]).run();
    assert_eq!(ended.out, format!("unix://{path}\n"), "{ended:?}");
}

#[test]
fn the_url_can_be_the_first_line_of_stdin() {
    let (_server, url) = guarded();
    let mut program = with_url("").args(&["run", "--url-file", "-", "x", "cat"]);
    program.command().stdin(Stdio::piped());
    let mut running = program.start();
    let mut input = running.input();
    writeln!(input, "  {url}\nthe rest\nis the command's").unwrap();
    drop(input);
    let ended = running.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "the rest\nis the command's\n"));
}

#[test]
fn no_error_message_contains_the_password() {
    let (server, url) = guarded();
    let wrong = format!("redis://:{PASSWORD}x@127.0.0.1:{}", server.port());
    let dead =
        format!("redis://me:{PASSWORD}@127.0.0.1:{}", crate::support::nowhere::closed_port());
    let odd = format!("redis://me:{PASSWORD}@127.0.0.1:port/");
    let scheme = format!("http://me:{PASSWORD}@127.0.0.1/");
    for (words, code) in [
        (&["run", "x", "true", "--url"][..], 0),
        (&["--url", &wrong, "run", "x", "true"], 77),
        (&["--url", &dead, "run", "x", "true"], 69),
        (&["--url", &odd, "run", "x", "true"], 64),
        (&["--url", &scheme, "holders", "x"], 64),
        (&[&url, "run", "x", "true"], 64),
        (&["--uri", &url, "holders", "x"], 64),
        (&["holders", "--ur=", &url], 64),
        (&["reap", "x", &url], 64),
        (&["--url-file", &url, "holders", "x"], 66),
        (&["--url", &url, "--url-file", &url, "holders", "x"], 64),
        (&["run", "-w", &url, "x", "true"], 64),
        (&["--url", &url, "run", "x", "--", &url], 127),
        (&["unix:///s?user=me&pass=hunt@hunter2"], 64),
        (&["unix:///s?user=me&pass=my hunter2"], 64),
        (&["redis://:my hunter2@host"], 64),
        (&["redis://:hunter2"], 64),
        (&["me:hunter2@host"], 64),
        (&["run", "-w", "me:hunter2@host", "x", "true"], 64),
        (&["run", "--on-lost", "me:hunter2@host", "x", "true"], 64),
        (&["--redis://:hunter2@host", "holders", "x"], 64),
        (&["run", "x", "--", "redis://:my hunter2@host"], 127),
        (&["--url-file", "redis://:hunter2", "holders", "x"], 66),
    ] {
        let ended = with_url(&url).args(words).run();
        assert_eq!(ended.code(), code, "{words:?}: {ended:?}");
        assert!(!ended.err.contains("hunter2"), "{words:?}: {ended:?}");
        assert!(!ended.out.contains("hunter2"), "{words:?}: {ended:?}");
    }
    let file = server.dir().join("empty");
    std::fs::write(&file, "\n").unwrap();
    assert_eq!(portalock(&server).arg("--url-file").arg(&file).args(&["holders", "x"]).code(), 66);
}

#[test]
fn the_command_gets_the_plain_url_with_the_prefix() {
    let server = Server::with(&[("requirepass", "12/a?b")]);
    let place = format!("127.0.0.1:{}", server.port());
    let program = with_url(&format!("\u{feff}'REDIS://default:12/a?b@{place}'\r"));
    let ended = program.args(&["run", "--prefix", "a b", "x", "-c", "echo $PORTALOCK_URL"]).run();
    assert_eq!(ended.out, format!("redis://default@{place}?prefix=a%20b\n"), "{ended:?}");
}

#[test]
fn a_run_follows_the_credentials_in_its_file() {
    needs!(Users);
    let server = Server::start();
    let url = |login: &str| format!("redis://{login}@127.0.0.1:{}", server.port());
    let file = server.dir().join("login");
    for (option, old, new) in [
        ("--url-file", url("ann:hunter1"), url("ann:hunter2")),
        ("--password-file", "hunter1".to_owned(), "hunter2".to_owned()),
    ] {
        server.run_acl(&["ACL", "SETUSER", "ann", "reset", "on", ">hunter1", "~*", "&*", "+@all"]);
        std::fs::write(&file, old).unwrap();
        let mut program =
            with_url(&url("ann")).arg(option).arg(&file).args(&["run", "x", "-c", "echo in; cat"]);
        program.env("PORTALOCK_LOG", "info").command().stdin(Stdio::piped());
        let mut running = program.start();
        running.await_out("in");
        std::fs::write(&file, new).unwrap();
        running.await_err("the old credentials stay in use");
        server.run::<()>(&["ACL", "SETUSER", "ann", "resetpass", ">hunter2"]);
        running.await_err("uses the credentials from the changed file");
        drop(running.input());
        let ended = running.wait();
        assert!(ended.code() == 0 && !ended.err.contains("hunter"), "{ended:?}");
    }
    // With RESP2 each new connection sends `AUTH`, too.
    if has(Feature::Resp3) {
        assert_eq!(server.command_counts()["auth"], 2);
    }
}

#[test]
fn spaces_at_the_end_of_a_password_file_count_and_are_named_after_a_refusal() {
    let (server, _) = guarded();
    let file = server.dir().join("password");
    let run = |line: &str| {
        std::fs::write(&file, format!("{line}\n")).unwrap();
        // The hint is part of the error, so that programs without a log get it too.
        let mut program = with_url(&format!("redis://127.0.0.1:{}", server.port()));
        program.env("PORTALOCK_LOG", "off");
        program.arg("--password-file").arg(&file).args(&["run", "x", "true"]).run()
    };
    let spaced = format!("{PASSWORD}  ");
    let refused = run(&spaced);
    assert!(refused.code() == 77 && refused.err.contains("ends with white space"), "{refused:?}");
    assert!(!refused.err.contains(PASSWORD) && !run("wrong").err.contains("white space"));
    let mut admin = redis::Client::open(format!("redis://:{PASSWORD}@127.0.0.1:{}", server.port()));
    let mut set = redis::cmd("CONFIG");
    set.arg(&["SET", "requirepass", &spaced]).exec(admin.as_mut().unwrap()).unwrap();
    assert_eq!(run(&spaced).code(), 0);
}

#[test]
fn no_error_shows_a_key_that_was_given_in_place_of_its_file() {
    let body = "MC4CAQAwBQYDK2VwBCIEIHNvbWUgYnl0ZXMgdGhhdCBhcmUgbm8ga2V5IGF0IGFs";
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{body}\n-----END PRIVATE KEY-----");
    for key in [pem.as_str(), body] {
        let words = ["run", "--tls-cert", key, "--tls-key", key, "x", "true"];
        let ended = with_url("rediss://127.0.0.1:1").args(&words).run();
        assert!(!ended.err.is_empty() && !ended.err.contains(body), "{ended:?}");
    }
}
