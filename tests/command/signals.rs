//! Signals to `portalock run`, and processes that are stopped or killed.

use crate::portalock;
use crate::process::{LONG, Running, await_end};
use crate::support::{Server, is_alive, process_state, signal, stop, wait_until};

/// A run, and the process id that its command has printed.
fn busy(server: &Server, words: &[&str], script: &str) -> (Running, i32) {
    let script = format!("echo pid $$ end; {script}");
    let running = portalock(server).arg("run").args(words).args(&["x", "-c", &script]).start();
    let pid = pid_after(&running, "pid ");
    (running, pid)
}

/// The number after these words in the output.
fn pid_after(running: &Running, words: &str) -> i32 {
    running.await_out(words);
    assert!(wait_until(LONG, || running
        .out()
        .split(words)
        .nth(1)
        .is_some_and(|rest| rest.contains(' '))));
    let out = running.out();
    out.split(words).nth(1).unwrap().split(' ').next().unwrap().parse().unwrap()
}

#[test]
fn signals_are_passed_on_to_the_command() {
    let server = Server::start();
    for (name, number) in [
        ("TERM", libc::SIGTERM),
        ("INT", libc::SIGINT),
        ("HUP", libc::SIGHUP),
        ("QUIT", libc::SIGQUIT),
        ("USR1", libc::SIGUSR1),
        ("USR2", libc::SIGUSR2),
        ("WINCH", libc::SIGWINCH),
    ] {
        let script = format!(
            "trap 'echo got {name}; exit 5' {name}; echo set; while :; do sleep 0.01; done"
        );
        let (running, _) = busy(&server, &[], &script);
        running.await_out("set");
        running.signal(number);
        let ended = running.wait();
        assert_eq!(ended.code(), 5, "{name}: {ended:?}");
        assert!(ended.out.contains(&format!("got {name}")), "{ended:?}");
    }
}

#[test]
fn the_status_of_a_killed_command_is_128_plus_the_signal() {
    let server = Server::start();
    for number in [libc::SIGTERM, libc::SIGINT, libc::SIGUSR1] {
        let (running, pid) = busy(&server, &[], "exec sleep 60");
        running.signal(number);
        assert_eq!(running.wait().code(), 128 + number);
        await_end(pid);
    }
    assert_eq!(server.members("x"), 0);
}

#[test]
fn signals_reach_the_whole_process_group_of_the_command() {
    let server = Server::start();
    let (running, pid) = busy(&server, &[], "sleep 60 & echo child $! end; wait");
    let child = pid_after(&running, "child ");
    assert!(is_alive(pid) && is_alive(child));
    running.signal(libc::SIGTERM);
    assert_eq!(running.wait().code(), 128 + 15);
    await_end(child);
}

#[test]
fn a_signal_ends_the_wait() {
    let server = Server::start();
    let (_holder, _) = busy(&server, &[], "exec sleep 60");
    for number in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGQUIT] {
        let waiter = portalock(&server).args(&["run", "x", "echo", "ran"]).start();
        assert!(wait_until(LONG, || server.members("x") == 2));
        // These are for the command, which does not run yet.
        waiter.signal(libc::SIGUSR1);
        waiter.signal(libc::SIGWINCH);
        waiter.signal(number);
        let ended = waiter.wait();
        assert_eq!((ended.code(), ended.out.as_str()), (128 + number, ""));
        assert!(wait_until(LONG, || server.members("x") == 1));
    }
}

#[test]
fn a_signal_that_is_ignored_at_the_start_stays_ignored() {
    let server = Server::start();
    // The command waits until the signal is sent, and then for a time in which the signal must not
    // end it.
    let script = "trap '' HUP; exec \"$0\" run x -c 'echo in; cat; sleep 0.5; echo out'";
    let mut program = crate::process::Program::new("/bin/sh").args(&["-c", script]);
    program.env("PORTALOCK_URL", &server.url());
    program.command().stdin(std::process::Stdio::piped());
    let mut running = program.arg(env!("CARGO_BIN_EXE_portalock")).start();
    running.await_out("in");
    // portalock has replaced the shell and ignores SIGHUP. So does the command.
    running.signal(libc::SIGHUP);
    drop(running.input());
    let ended = running.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (0, "in\nout\n"));
}

/// portalock itself ignores SIGPIPE and handles others.
#[test]
fn the_command_has_the_signals_of_portalocks_parent() {
    let server = Server::start();
    let words = ["-E", "Sig(Blk|Ign)", "/proc/self/status"];
    let direct = crate::process::Program::new("grep").args(&words).run();
    let ended = portalock(&server).args(&["run", "x", "grep"]).args(&words).run();
    assert_eq!(ended.out, direct.out);
    assert!(ended.out.contains("SigIgn"));
}

/// A parent may have blocked signals that portalock needs. The command gets the original mask.
#[test]
fn signals_blocked_at_the_start_still_reach_portalock() {
    use std::os::unix::process::CommandExt;
    let server = Server::start();
    let script = "echo mask $(grep SigBlk /proc/self/status) end; exec sleep 60";
    for words in [["run", "x", "true"].as_slice(), &["run", "x", "-c", script]] {
        let mut program = portalock(&server).args(words);
        // SAFETY: plain system calls between fork and exec.
        unsafe {
            program.command().pre_exec(|| {
                let mut set = std::mem::zeroed();
                libc::sigemptyset(&raw mut set);
                libc::sigaddset(&raw mut set, libc::SIGCHLD);
                libc::sigaddset(&raw mut set, libc::SIGHUP);
                libc::sigprocmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut());
                Ok(())
            });
        }
        let running = program.start();
        if words.contains(&"true") {
            assert_eq!(running.wait().code(), 0);
            continue;
        }
        running.await_out("end");
        assert!(running.out().contains("0000000000010001 end"), "{}", running.out());
        // The command has SIGHUP blocked, but gets the later SIGTERM through portalock.
        running.signal(libc::SIGHUP);
        running.signal(libc::SIGTERM);
        assert_eq!(running.wait().code(), 128 + 15);
    }
}

/// The signal comes before, during or after the start of the command.
#[test]
fn no_signal_is_lost_while_the_command_starts() {
    let server = Server::start();
    for pause in 0..40 {
        let running = portalock(&server).args(&["run", "x", "sleep", "60"]).start();
        std::thread::sleep(std::time::Duration::from_millis(5 + pause));
        running.signal(libc::SIGTERM);
        let ended = running.wait();
        // A signal that comes before the handlers are set ends the process itself.
        let code = ended.status.code().unwrap_or(128 + 15);
        assert_eq!(code, 128 + 15, "{ended:?}");
    }
}

#[test]
fn a_stopped_command_keeps_its_lock() {
    let server = Server::start();
    let (running, pid) = busy(&server, &["--session-timeout=2", "--grace=0"], "exec sleep 60");
    stop(pid);
    // Longer than a holder that does not answer keeps the lock.
    assert_eq!(portalock(&server).args(&["run", "-w", "4", "x", "true"]).code(), 1);
    running.signal(libc::SIGCONT);
    assert!(wait_until(LONG, || !is_stopped(pid)));
    running.signal(libc::SIGTERM);
    assert_eq!(running.wait().code(), 128 + 15);
}

pub fn is_stopped(pid: i32) -> bool {
    !is_running(pid).expect("the process does not exist")
}

/// Returns `None` if the process does not exist. A shell that is stopped in the middle of a vfork
/// stays in the state `D`, because it waits for its child, which is stopped too.
pub fn is_running(pid: i32) -> Option<bool> {
    Some(match process_state(pid)? {
        'T' => false,
        'D' => !has_stopped_child(pid),
        _ => true,
    })
}

fn has_stopped_child(pid: i32) -> bool {
    let list = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    let is_stopped = |child: &str| process_state(child.parse().unwrap()) == Some('T');
    list.is_ok_and(|list| list.split_whitespace().any(is_stopped))
}

/// Without a terminal only the command stops, because no shell would continue portalock.
#[test]
fn sigtstp_stops_only_the_command() {
    let server = Server::start();
    let (running, pid) = busy(&server, &[], "exec sleep 60");
    running.signal(libc::SIGTSTP);
    assert!(wait_until(LONG, || is_stopped(pid)));
    assert!(!is_stopped(running.pid()));
    running.signal(libc::SIGCONT);
    assert!(wait_until(LONG, || !is_stopped(pid)));
}

#[test]
fn the_command_dies_with_portalock() {
    let server = Server::start();
    for words in [&[][..], &["--on-lost=stop"]] {
        let (running, pid) = busy(&server, words, "trap '' TERM; exec sleep 600");
        running.signal(libc::SIGKILL);
        await_end(pid);
    }
    let (running, pid) = busy(
        &server,
        &["--on-lost=term"],
        "trap 'echo told; exit 0' TERM; while :; do sleep 0.01; done",
    );
    running.signal(libc::SIGKILL);
    running.await_out("told");
    await_end(pid);
}

#[test]
fn with_on_lost_ignore_the_command_outlives_portalock() {
    let server = Server::start();
    // The command runs while this file exists, and then for a time in which nothing may end it.
    let gate = tempfile::NamedTempFile::new().unwrap();
    let path = gate.path().display();
    let script = format!("while [ -e '{path}' ]; do sleep 0.01; done; sleep 1; echo done");
    let (running, pid) = busy(&server, &["--on-lost=ignore"], &script);
    running.signal(libc::SIGKILL);
    // The lock is free although the command still runs.
    assert_eq!(portalock(&server).args(&["run", "-w", "10", "x", "true"]).code(), 0);
    drop(gate);
    running.await_out("done");
    await_end(pid);
}

#[test]
fn a_child_that_outlives_the_command_does_not_hold_the_lock() {
    let server = Server::start();
    let (running, _) = busy(&server, &[], "sleep 60 & echo child $! end");
    let child = pid_after(&running, "child ");
    assert_eq!(running.wait().code(), 0);
    assert_eq!(portalock(&server).args(&["run", "-n", "x", "true"]).code(), 0);
    assert!(is_alive(child));
    signal(child, libc::SIGKILL);
}

#[test]
fn a_signal_to_the_parent_of_the_command_reaches_portalock() {
    let server = Server::start();
    for job in ["kill $PPID; exec sleep 60", "x=$(kill $PPID); exec sleep 60"] {
        let (running, _) = busy(&server, &[], job);
        assert_eq!(running.wait().code(), 128 + 15, "{job}");
    }
}

/// Such a process often reads the output, as in `exec > >(tee log)`.
#[test]
fn a_child_that_portalock_has_inherited_is_no_part_of_the_job() {
    let server = Server::start();
    for name in ["TERM", "KILL"] {
        let script = format!(
            "sleep 60 & echo child $! end; exec \"$0\" run x -c 'kill -{name} $PPID; sleep 60'"
        );
        let mut program = crate::process::Program::new("/bin/sh").args(&["-c", &script]);
        program.env("PORTALOCK_URL", &server.url());
        let running = program.arg(env!("CARGO_BIN_EXE_portalock")).start();
        let child = pid_after(&running, "child ");
        assert_ne!(running.wait().code(), 0);
        assert!(is_alive(child), "{name}");
        signal(child, libc::SIGKILL);
    }
}
