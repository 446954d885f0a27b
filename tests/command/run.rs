//! `portalock run`: when it waits, what it runs, and its exit status.

use std::os::unix::fs::PermissionsExt;

use crate::portalock;
use crate::process::{LONG, Program};
use crate::support::{Server, wait_until};

#[test]
fn the_exit_status_is_that_of_the_command() {
    let server = Server::start();
    let code = |words: &[&str]| portalock(&server).args(&["run", "x"]).args(words).code();
    assert_eq!(code(&["true"]), 0);
    assert_eq!(code(&["--", "sh", "-c", "exit 7"]), 7);
    assert_eq!(code(&["sh", "-c", "exit 255"]), 255);
    assert_eq!(code(&["sh", "-c", "kill -TERM $$"]), 128 + 15);
    assert_eq!(code(&["sh", "-c", "kill -KILL $$"]), 128 + 9);
    assert_eq!(code(&["--", "/no/such/program"]), 127);
    assert_eq!(code(&["--", "no-such-program"]), 127);
    assert_eq!(code(&["--", "/etc/passwd"]), 126);
    assert_eq!(code(&["--", "/tmp"]), 126);
    assert_eq!(server.members("x"), 0);
}

/// As with flock(1), all words after the command's name belong to the command.
#[test]
fn options_after_the_command_belong_to_the_command() {
    let server = Server::start();
    for words in
        [&["run", "x", "echo", "-n", "--", "-c"][..], &["run", "x", "--", "echo", "-n", "--", "-c"]]
    {
        let ended = portalock(&server).args(words).run();
        assert_eq!((ended.code(), ended.out.as_str()), (0, "-- -c"));
    }
}

/// Otherwise the connection to the server could be the standard output.
#[test]
fn closed_standard_streams_are_replaced() {
    let server = Server::start();
    let folder = tempfile::tempdir().unwrap();
    let seen = folder.path().join("seen");
    let job = format!("cd /proc/$PPID/fd && readlink 0 1 2 >{}", seen.display());
    let mut program = Program::new("/bin/sh").args(&["-c", "exec \"$0\" \"$@\" <&- >&- 2>&-"]);
    program.env("PORTALOCK_URL", &server.url());
    let program = program.arg(env!("CARGO_BIN_EXE_portalock"));
    assert_eq!(program.args(&["run", "x", "-c", &job]).code(), 0);
    assert_eq!(std::fs::read_to_string(seen).unwrap(), "/dev/null\n".repeat(3));
}

#[test]
fn a_shell_runs_the_line_after_c() {
    let server = Server::start();
    let ended = portalock(&server).args(&["run", "x", "-c", "echo $0; exit 3"]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (3, "/bin/sh\n"));
    let mut program = portalock(&server).args(&["run", "-c", "test -n \"$BASH_VERSION\"", "x"]);
    program.env("SHELL", "/bin/bash");
    assert_eq!(program.code(), 0);
    assert_eq!(portalock(&server).args(&["run", "x", "-c", "true", "echo"]).code(), 64);
}

/// The system cannot run such a script by itself. Then glibc runs a shell with all words.
#[cfg(target_env = "gnu")]
#[test]
fn a_script_without_an_interpreter_gets_all_its_words() {
    let server = Server::start();
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("count");
    std::fs::write(&script, "echo $#\n").unwrap();
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).unwrap();
    let ended = portalock(&server).args(&["run", "x"]).arg(script).args(&vec!["w"; 50_000]).run();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "50000\n"));
}

#[test]
fn a_held_lock_gives_the_conflict_status_without_output() {
    let server = Server::start();
    let holder = portalock(&server).args(&["run", "x", "-c", "echo in; sleep 60"]).start();
    holder.await_out("in");
    for (words, code) in [
        (&["-n"][..], 1),
        (&["--nb"], 1),
        (&["-w", "0"], 1),
        (&["-w", "0.2"], 1),
        (&["-w", "200ms"], 1),
        (&["-w", "0.2s"], 1),
        (&["--timeout=0.2", "-E", "75"], 75),
        (&["-n", "-E0"], 0),
        (&["-n", "-w", "60"], 1),
        (&["-w", "60", "-n"], 1),
        (&["-n", "-s", "--conflict-exit-code", "255"], 255),
    ] {
        let ended = portalock(&server).arg("run").args(words).args(&["x", "echo", "ran"]).run();
        assert_eq!((ended.code(), ended.out.as_str(), ended.err.as_str()), (code, "", ""));
    }
    let ended = portalock(&server).args(&["run", "-nv", "x", "true"]).run();
    assert!(ended.err.contains("another client holds lock \"x\""), "{}", ended.err);
}

#[test]
fn readers_run_together_and_a_writer_runs_alone() {
    let server = Server::start();
    let reader = portalock(&server).args(&["run", "-s", "x", "-c", "echo in; sleep 60"]).start();
    reader.await_out("in");
    assert_eq!(portalock(&server).args(&["run", "-s", "-n", "x", "true"]).code(), 0);
    assert_eq!(portalock(&server).args(&["run", "-x", "-n", "x", "true"]).code(), 1);
    // The last option counts.
    assert_eq!(portalock(&server).args(&["run", "-s", "-e", "-n", "x", "true"]).code(), 1);
    assert_eq!(portalock(&server).args(&["run", "-e", "-s", "-n", "x", "true"]).code(), 0);
}

#[test]
fn a_waiter_runs_after_the_holder() {
    let server = Server::start();
    let mut holder = portalock(&server).args(&["run", "x", "-c", "echo in; cat"]);
    holder.command().stdin(std::process::Stdio::piped());
    let mut holder = holder.start();
    holder.await_out("in");
    let waiter = portalock(&server).args(&["run", "-v", "-w", "20", "x", "echo", "ran"]).start();
    waiter.await_err("acquiring \"x\", exclusive");
    server.await_waiters("x", 1);
    assert_eq!(waiter.out(), "");
    drop(holder.input());
    assert_eq!(holder.wait().code(), 0);
    let ended = waiter.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "ran\n"));
    let lines: Vec<_> = ended.err.lines().collect();
    assert_eq!(lines.len(), 2, "{}", ended.err);
    assert!(lines[1].starts_with("portalock: \"x\" acquired after "), "{}", ended.err);
}

#[test]
fn the_lock_is_free_when_the_run_has_ended() {
    let server = Server::start();
    for _ in 0..30 {
        assert_eq!(portalock(&server).args(&["run", "-n", "x", "true"]).code(), 0);
    }
}

#[test]
fn the_command_gets_the_lock_name_and_token() {
    let server = Server::start();
    let shown = "echo \"$PORTALOCK_NAME/$PORTALOCK_FENCING_TOKEN\"";
    let ended = portalock(&server).args(&["run", "x y", "-c", shown]).run();
    assert_eq!(ended.out, "x y/\n");
    let ahead_of_the_clock = 1_u64 << 60;
    server.run::<()>(&["SET", "x y-fence", &ahead_of_the_clock.to_string()]);
    for token in (ahead_of_the_clock + 1..).take(3) {
        let ended = portalock(&server).args(&["run", "--fence-env", "x y", "-c", shown]).run();
        assert_eq!(ended.out, format!("x y/{token}\n"));
    }
    // The token of another lock is not passed on.
    let mut program = portalock(&server).args(&["run", "x", "-c", shown]);
    program.env("PORTALOCK_FENCING_TOKEN", "99");
    assert_eq!(program.run().out, "x/\n");
    server.run::<()>(&["SET", "z-fence", "no number"]);
    assert_eq!(portalock(&server).args(&["run", "--fence-env", "z", "true"]).code(), 65);
}

/// With an inherited socket the command could keep the lock, or write to its connection.
#[test]
fn the_command_inherits_no_descriptor_of_portalock() {
    let server = Server::start();
    let listing = |program: Program| {
        let out = program.args(&["ls", "-l", "/proc/self/fd"]).run().out;
        let lines = out.lines().filter_map(|line| line.split_once(" -> "));
        let number = |line: &str| line.rsplit(' ').next().unwrap().to_owned();
        lines.map(|(line, target)| (number(line), target.to_owned())).collect::<Vec<_>>()
    };
    // The descriptors that the tests themselves were started with.
    let others = listing(Program::new("/usr/bin/env"));
    for url in [server.url(), server.tcp_url()] {
        let mut program = portalock(&server).args(&["run", "-o", "--label", "l", "x"]);
        program.env("PORTALOCK_URL", &url);
        let found = listing(program);
        let numbers = |list: &[(String, String)]| -> Vec<_> {
            list.iter().map(|(number, _)| number.clone()).collect()
        };
        assert_eq!(numbers(&found), numbers(&others), "{found:?}");
        let are_ours =
            |target: &str| target.starts_with("socket:") || target.starts_with("anon_inode");
        let ours = found.iter().filter(|entry| are_ours(&entry.1) && !others.contains(entry));
        assert_eq!(ours.count(), 0, "{found:?}");
    }
}

#[test]
fn the_command_inherits_the_callers_descriptors() {
    let server = Server::start();
    let dir = tempfile::tempdir().unwrap();
    let script = format!(
        "exec 7>'{}'; exec \"$0\" run x -c 'echo seven >&7'",
        dir.path().join("seven").display()
    );
    let mut program = Program::new("/bin/sh").arg("-c").arg(script);
    program.env("PORTALOCK_URL", &server.url());
    assert_eq!(program.arg(env!("CARGO_BIN_EXE_portalock")).code(), 0);
    assert_eq!(std::fs::read_to_string(dir.path().join("seven")).unwrap(), "seven\n");
}

#[test]
fn a_nested_run_with_another_name_holds_both() {
    let server = Server::start();
    let inner = format!("'{}' run b -c 'echo in; sleep 60'", env!("CARGO_BIN_EXE_portalock"));
    let outer = portalock(&server).args(&["run", "a", "-c", &inner]).start();
    outer.await_out("in");
    assert_eq!((server.members("a"), server.members("b")), (1, 1));
    outer.signal(libc::SIGTERM);
    assert_eq!(outer.wait().code(), 128 + 15);
    assert!(wait_until(LONG, || server.members("a") + server.members("b") == 0));
}

#[test]
fn a_nested_run_with_the_same_name_waits_and_warns() {
    let server = Server::start();
    let run = |options: &str| {
        let inner = format!("'{}' run {options} a true", env!("CARGO_BIN_EXE_portalock"));
        portalock(&server).args(&["run", "a", "-c", &inner]).start()
    };
    let endless = run("");
    endless.await_err("already runs under \"a\"");
    endless.signal(libc::SIGTERM);
    endless.wait();
    let ended = run("-w 0.3").wait();
    assert_eq!((ended.code(), ended.err.as_str()), (1, ""));
}

#[test]
fn a_run_warns_of_its_own_lock_through_another_run() {
    let server = Server::start();
    let (program, name) = (env!("CARGO_BIN_EXE_portalock"), "a, b: c");
    let nested =
        |last| portalock(&server).args(&["run", name, program, "run", "b", program, "run", last]);
    let ended = nested("a").args(&["printenv", "PORTALOCK_NAMES"]).run();
    assert_eq!((ended.out.trim(), ended.err.as_str()), (r#"["a, b: c","b","a"]"#, ""));
    nested(name).arg("true").start().await_err("already runs under \"a, b: c\"");
}

#[test]
fn a_run_announces_its_session_timeout_and_grace() {
    let server = Server::start();
    let client = portalock::Client::new(&server.url(), portalock::ClientOptions::new()).unwrap();
    for (options, ms) in [(&[][..], 20_000), (&["--session-timeout=3s", "--grace=1"], 4_000)] {
        let name = ms.to_string();
        let run = portalock(&server)
            .arg("run")
            .args(options)
            .args(&[&name, "-c", "echo in; sleep 60"])
            .start();
        run.await_out("in");
        assert_eq!(client.holders(&name, LONG).unwrap()[0].reap_after().unwrap().as_millis(), ms);
    }
}
