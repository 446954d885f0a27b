//! Servers that fail or are silent, and wrong command lines.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::portalock;
use crate::process::{LONG, Program};
use crate::support::fake::{Fake, swallow};
use crate::support::timing::at_most;
use crate::support::{Server, stop, wait_until};

#[test]
fn without_a_server_the_command_fails_at_once() {
    let mut server = Server::start();
    server.kill();
    let begun = Instant::now();
    for words in
        [&["run", "x", "true"][..], &["run", "-n", "x", "true"], &["holders", "x"], &["wait", "x"]]
    {
        let ended = portalock(&server).args(words).run();
        assert_eq!(ended.code(), 69, "{words:?}: {ended:?}");
        assert_eq!(ended.err.lines().count(), 1, "{words:?}: {ended:?}");
    }
    assert!(begun.elapsed() < LONG);
}

/// The command has a network of its own, because another program's server may listen at the default
/// address of this host.
#[test]
#[cfg(target_os = "linux")]
fn a_refusal_at_the_default_address_says_that_it_is_the_default() {
    let isolated = || {
        let script = r#"PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@""#;
        Program::new("unshare").args(&["--map-root-user", "--net", "sh", "-c", script, "sh"])
    };
    if !isolated().arg("true").command().status().is_ok_and(|status| status.success()) {
        return crate::support::skip("a network namespace needs unshare(1), ip(8) and permission");
    }
    let says_so = |words: &[&str]| {
        let ended = isolated().arg(env!("CARGO_BIN_EXE_portalock")).args(words).run();
        assert!(ended.code() == 69 && ended.err.contains("127.0.0.1:6379"), "{ended:?}");
        ended.err.lines().all(|line| line.contains("this is the default address"))
    };
    for words in [&["run", "x", "true"][..], &["holders", "x"], &["leader", "x"], &["doctor"]] {
        assert!(says_so(words), "{words:?}");
    }
    assert!(!says_so(&["--url", "redis://127.0.0.1:6379", "run", "x", "true"]));
}

#[test]
fn with_a_timeout_run_keeps_trying_to_connect() {
    let mut server = Server::start();
    server.kill();
    let begun = Instant::now();
    let ended = portalock(&server).args(&["run", "-w", "0.7", "x", "true"]).run();
    assert_eq!(ended.code(), 69, "{ended:?}");
    assert!(begun.elapsed() >= Duration::from_millis(700));
    let waiting = portalock(&server).args(&["run", "-w", "60", "x", "echo", "ran"]).start();
    waiting.await_err("keeps trying");
    server.restart();
    let ended = waiting.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "ran\n"));
}

#[test]
fn a_server_that_refuses_clients_ends_the_command_at_once() {
    let server = Server::start();
    let _admin = server.connection();
    server.run::<()>(&["CONFIG", "SET", "maxclients", "1"]);
    for words in [&["run", "x", "true"][..], &["run", "-n", "x", "true"], &["wait", "x"]] {
        let ended = portalock(&server).args(words).run();
        assert_eq!(ended.code(), 69, "{words:?}: {ended:?}");
        assert!(ended.err.contains("no room for another client"), "{words:?}: {ended:?}");
    }
}

/// A silent server or member gets as much time as the timeout leaves, and no more.
#[test]
fn a_silent_server_or_holder_does_not_extend_the_timeout() {
    let server = Server::start();
    let holder = portalock(&server)
        .args(&["run", "--session-timeout=5m", "x", "-c", "echo in; exec sleep 60"])
        .start();
    holder.await_out("in");
    stop(holder.pid());
    let timed = |words: &[&str], code: i32| {
        let begun = Instant::now();
        let mut program = portalock(&server).args(words);
        program.env("PORTALOCK_URL", &format!("{}?dial_timeout=300s", server.url()));
        let ended = program.run();
        let (all, took) = (begun.elapsed(), ended.took);
        assert_eq!(ended.code(), code, "{words:?}: {ended:?}");
        assert!(!ended.err.contains("keeps trying"), "{words:?}: {ended:?}");
        // The program may have started a while before the test notices.
        assert!(all >= Duration::from_millis(300), "{words:?}: {all:?}");
        assert!(took < at_most(Duration::from_millis(1600)), "{words:?}: {took:?}");
    };
    timed(&["wait", "-w", "0.3", "x"], 2);
    server.stop();
    timed(&["wait", "-w", "0.3", "x"], 69);
    timed(&["run", "-w", "0.5", "y", "true"], 69);
    server.cont();
}

/// A server that closes the first connection and is silent on the others. Returns its URL and the
/// number of connections.
fn mute_server() -> (String, Arc<AtomicUsize>) {
    let count = Arc::new(AtomicUsize::new(0));
    let own = count.clone();
    let fake = Fake::talking(move |stream| {
        if own.fetch_add(1, Ordering::SeqCst) > 0 {
            swallow(stream);
        }
    });
    (format!("redis://{}", fake.address), count)
}

/// A server that expects TLS does so when it reads a plain greeting.
#[test]
fn a_server_that_hangs_up_before_the_login_ends_a_run() {
    let server = Server::start();
    let url = format!("redis://{}", Fake::talking(drop).address);
    let ended = portalock(&server).args(&["--url", &url, "run", "x", "true"]).run();
    assert_eq!(ended.code(), 69, "{ended:?}");
    assert_eq!(ended.err.lines().count(), 1, "{ended:?}");
    assert!(ended.err.contains("expects TLS") && ended.err.contains("a proxy"), "{ended:?}");
}

/// The server answers a ping, and refuses to draw a token.
#[test]
fn a_refused_token_is_reported_while_the_run_waits() {
    let server = Server::with(&[("maxmemory", "1"), ("maxmemory-policy", "noeviction")]);
    let waiting = portalock(&server).args(&["run", "--fence-env", "x", "echo", "ran"]).start();
    waiting.await_err("keeps trying");
    server.run::<()>(&["CONFIG", "SET", "maxmemory", "0"]);
    let ended = waiting.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "ran\n"), "{ended:?}");
    assert!(ended.err.contains("OOM") && ended.err.lines().count() == 1, "{ended:?}");
}

/// After trouble the run checks whether the server answers, which may take two seconds.
#[test]
fn a_signal_does_not_wait_for_a_silent_server() {
    let server = Server::start();
    let (url, count) = mute_server();
    let mut program = portalock(&server).args(&["run", "x", "true"]);
    program.env("PORTALOCK_URL", &url);
    let running = program.start();
    // The attempt that fails, the next one, and the check.
    assert!(wait_until(LONG, || count.load(Ordering::SeqCst) >= 3));
    let begun = Instant::now();
    running.signal(libc::SIGTERM);
    let ended = running.wait();
    assert_eq!(ended.code(), 128 + libc::SIGTERM, "{ended:?}");
    // The limit stays below the connect timeout, which the attempt has just begun.
    let limit = at_most(Duration::from_millis(1200)).min(Duration::from_secs(4));
    assert!(begun.elapsed() < limit, "{:?}", begun.elapsed());
}

#[test]
fn run_without_waiting_does_not_retry() {
    let mut server = Server::start();
    server.kill();
    for words in [&["-w", "0"][..], &["-n"]] {
        let ended = portalock(&server).arg("run").args(words).args(&["x", "true"]).run();
        assert_eq!(ended.code(), 69, "{words:?}: {ended:?}");
        assert_eq!(ended.err.lines().count(), 1, "{words:?}: {ended:?}");
    }
}

#[test]
fn a_waiter_outlasts_a_restart_of_the_server() {
    let mut server = Server::start();
    let holder = portalock(&server).args(&["run", "x", "-c", "echo in; sleep 60"]).start();
    holder.await_out("in");
    let waiting = portalock(&server).args(&["run", "x", "echo", "ran"]).start();
    // The server counts a member before that has its first answer.
    assert!(wait_until(LONG, || portalock(&server)
        .args(&["holders", "x"])
        .run()
        .out
        .contains("waiting")));
    server.kill();
    waiting.await_err("keeps trying");
    server.restart();
    assert_eq!(holder.wait().code(), 75);
    let ended = waiting.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "ran\n"));
}

#[test]
fn a_host_name_with_a_dead_address_works() {
    let server = Server::start();
    // On most hosts localhost has an IPv4 and an IPv6 address. The server listens on one.
    let mut program = portalock(&server).args(&["run", "x", "true"]);
    program.env("PORTALOCK_URL", &format!("redis://localhost:{}", server.port()));
    let ended = program.run();
    assert_eq!((ended.code(), ended.err.as_str()), (0, ""));
}

#[test]
fn wrong_arguments_are_refused_with_status_64() {
    let server = Server::start();
    for (words, said) in [
        (&["run"][..], "NAME"),
        (&["run", "x"], "CMD"),
        (&["run", "x", "-u", "true"], "--url sets the server"),
        (&["run", "-F", "x", "true"], "-F is not supported"),
        (&["run", "-w", "-1", "x", "true"], "-1"),
        (&["run", "-w", "soon", "x", "true"], "not a number"),
        (&["run", "-w", "5M", "x", "true"], "500ms, 5s, 5m or 1h"),
        (&["run", "-w", "9000h", "x", "true"], "to a year"),
        (&["run", "-w", "NaN", "x", "true"], "the time must be"),
        (&["run", "--session-timeout=99ms", "x", "true"], "from 100 milliseconds to a year"),
        (&["run", "--session-timeout=400d", "x", "true"], "from 100 milliseconds to a year"),
        (&["run", "--session-timeout", "-1", "x", "true"], "from 100 milliseconds to a year"),
        (&["run", "--grace", "-1", "x", "true"], "from 0 seconds to a year"),
        (&["run", "-E", "256", "x", "true"], "256"),
        (&["run", "--on-lost=cry", "x", "true"], "kill, term, ignore"),
        (&["run", "", "true"], "name"),
        (&["run", "x-lock-events", "true"], "events"),
        (&["holders"], "NAME"),
        (&["holders", "--timeout=0", "x"], "millisecond"),
        (&["--url", "", "holders", "x"], "URL"),
        (&[], "Usage"),
    ] {
        let ended = portalock(&server).args(words).run();
        assert_eq!(ended.code(), 64, "{words:?}: {ended:?}");
        assert!(ended.err.contains(said), "{words:?}: {ended:?}");
        assert_eq!(ended.out, "", "{words:?}");
    }
    let long = "l".repeat(257);
    assert_eq!(portalock(&server).args(&["run", "--label", &long, "x", "true"]).code(), 64);
}

#[test]
fn the_exit_status_is_right_if_stderr_cannot_be_written() {
    let program = env!("CARGO_BIN_EXE_portalock");
    for words in ["run", "", "--url http://h holders x"] {
        let script = format!("'{program}' {words} 2>/dev/full; echo status $?");
        let ended = Program::new("/bin/sh").args(&["-c", &script]).run();
        assert_eq!((ended.out.as_str(), ended.err.as_str()), ("status 64\n", ""), "{words}");
    }
}

#[test]
fn a_full_stdout_is_an_error_and_a_closed_pipe_is_not() {
    let server = Server::start();
    let program = env!("CARGO_BIN_EXE_portalock");
    let run = |script: &str| {
        let mut shell = Program::new("/bin/sh").args(&["-c", script]);
        shell.env("PORTALOCK_URL", &server.url());
        shell.run()
    };
    for words in [
        "holders x",
        "holders --json x",
        "reap x",
        "doctor --json",
        "--help",
        "run -h",
        "--version",
    ] {
        let ended = run(&format!("'{program}' {words} >/dev/full"));
        assert_eq!(ended.code(), 74, "{words}: {ended:?}");
        assert!(ended.err.starts_with("portalock: standard output cannot be written"), "{ended:?}");
        assert_eq!(ended.err.lines().count(), 1, "{words}: {ended:?}");
    }
    // `head` closes the pipe after the first line.
    for words in ["holders --watch x", "--help"] {
        let ended = run(&format!("{{ '{program}' {words}; echo status $? >&2; }} | head -n 1"));
        assert_eq!((ended.err.as_str(), ended.out.lines().count()), ("status 0\n", 1), "{words}");
    }
}

/// The limit hits another file each time.
#[test]
fn the_limit_of_open_files_is_named_in_the_error() {
    let server = Server::start();
    let program = env!("CARGO_BIN_EXE_portalock");
    for words in ["run x true", "run -s x -c true", "--url redis://localhost run -n x true"] {
        let mut refused = 0;
        // The system's loader needs one descriptor, too.
        let words = words.replace("localhost", &format!("localhost:{}", server.port()));
        let works = |limit: &u32| {
            let script = format!("ulimit -n {limit}; exec '{program}' {words}");
            let mut shell = Program::new("/bin/sh").args(&["-c", &script]);
            shell.env("PORTALOCK_URL", &server.url());
            let ended = shell.run();
            let said = format!("portalock: this process may open no more files (limit {limit})\n");
            if ended.code() != 0 {
                refused += 1;
                assert_eq!((ended.code(), ended.err), (69, said), "{words}");
            }
            ended.status.success()
        };
        let enough = (4..40).find(works);
        println!("{words}: a limit of {enough:?} is enough");
        assert!(enough.is_some() && refused > 0, "{words}");
    }
}

#[test]
fn missing_permissions_give_status_77() {
    needs!(Users);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "nobody", "on", ">pass", "resetchannels", "-@all"]);
    let mut program = portalock(&server).args(&["run", "x", "true"]);
    program.env("PORTALOCK_URL", &format!("redis://nobody:pass@127.0.0.1:{}", server.port()));
    assert_eq!(program.code(), 77);
}

#[test]
fn the_command_refuses_memory_urls() {
    let server = Server::start();
    for words in [&["run", "x", "true"][..], &["holders", "x"], &["doctor"]] {
        let mut program = portalock(&server);
        program.env("PORTALOCK_URL", "memory://x");
        let ended = program.args(words).run();
        assert_eq!(ended.code(), 64, "{words:?}: {ended:?}");
        assert!(ended.err.contains("memory://"), "{words:?}: {ended:?}");
    }
}

#[test]
fn an_empty_url_variable_is_refused() {
    let server = Server::start();
    let mut program = portalock(&server).args(&["wait", "x"]);
    program.env("PORTALOCK_URL", "");
    let ended = program.run();
    assert_eq!(ended.code(), 64, "{ended:?}");
    assert!(ended.err.contains("PORTALOCK_URL is set but empty"), "{ended:?}");
}
