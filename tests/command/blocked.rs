//! Runs whose standard error is blocked: nobody reads it, so a write there does not return.

use std::io::{PipeReader, Write};
use std::process::{Child, Command};

use crate::portalock;
use crate::process::{LONG, await_end, await_pid, in_new_session};
use crate::pty::Pty;
use crate::support::{Server, die_with_parent, signal, wait_until};

/// A run whose standard error is a full pipe that nobody reads.
struct BlockedRun {
    child: Child,
    _reader: PipeReader,
}

impl BlockedRun {
    fn start(server: &Server, words: &[&str], log: &str) -> Self {
        let (reader, mut writer) = std::io::pipe().unwrap();
        fill(&mut writer);
        let mut command = Command::new(env!("CARGO_BIN_EXE_portalock"));
        command.arg("run").args(words).env("PORTALOCK_URL", server.url());
        command.env("PORTALOCK_LOG", log).stdin(std::process::Stdio::null());
        command.stdout(std::process::Stdio::null()).stderr(writer);
        in_new_session(&mut command);
        die_with_parent(&mut command);
        Self { child: command.spawn().unwrap(), _reader: reader }
    }

    fn code(&mut self) -> Option<i32> {
        assert!(
            wait_until(LONG, || self.child.try_wait().unwrap().is_some()),
            "the run does not end"
        );
        self.child.wait().unwrap().code()
    }
}

impl Drop for BlockedRun {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn fill(writer: &mut std::io::PipeWriter) {
    use std::os::fd::AsRawFd;
    // SAFETY: plain calls on a descriptor that is ours.
    let size = unsafe { libc::fcntl(writer.as_raw_fd(), libc::F_GETPIPE_SZ) };
    writer.write_all(&vec![b'x'; usize::try_from(size).unwrap()]).unwrap();
}

/// The path of a file to which the command writes its process id.
fn pid_file(dir: &tempfile::TempDir) -> String {
    dir.path().join("pid_file").display().to_string()
}

#[test]
fn a_loss_ends_the_command_while_stderr_is_blocked() {
    let server = Server::start();
    let dir = tempfile::tempdir().unwrap();
    let script = format!("trap '' TERM; echo $$ >{}; while :; do sleep 0.05; done", pid_file(&dir));
    for log in ["off", "debug"] {
        let mut run = BlockedRun::start(&server, &["-v", "--grace=0.3", "x", "-c", &script], log);
        let pid = await_pid(pid_file(&dir));
        assert!(server.kill_client(&server.member("x").unwrap()));
        assert_eq!(run.code(), Some(75));
        await_end(pid);
        std::fs::remove_file(pid_file(&dir)).unwrap();
    }
}

#[test]
fn a_signal_ends_the_run_while_stderr_is_blocked() {
    let server = Server::start();
    let dir = tempfile::tempdir().unwrap();
    let script = format!("echo $$ >{}; exec sleep 60", pid_file(&dir));
    let mut holder = BlockedRun::start(&server, &["-v", "x", "-c", &script], "debug");
    await_pid(pid_file(&dir));
    let mut waiter = BlockedRun::start(&server, &["-v", "x", "true"], "debug");
    assert!(wait_until(LONG, || server.members("x") == 2));
    for run in [&mut waiter, &mut holder] {
        signal(run.child.id() as i32, libc::SIGTERM);
        assert_eq!(run.code(), Some(128 + 15));
    }
}

/// The library writes its log to the blocked pipe. It must still answer pings, for longer than a
/// silent member keeps the lock.
#[test]
fn the_lock_is_kept_while_stderr_is_blocked() {
    let server = Server::start();
    let dir = tempfile::tempdir().unwrap();
    let script = format!("echo $$ >{}; exec sleep 60", pid_file(&dir));
    let mut holder = BlockedRun::start(
        &server,
        &["--session-timeout=2", "--grace=0", "x", "-c", &script],
        "debug",
    );
    await_pid(pid_file(&dir));
    assert_eq!(portalock(&server).args(&["run", "-w", "6", "x", "true"]).code(), 1);
    assert!(holder.child.try_wait().unwrap().is_none());
}

/// Whether a thread of this process sleeps in a write to standard error.
fn is_blocked_on_stderr(pid: u32) -> bool {
    // The file has the number and the arguments of the system call in which a thread sleeps.
    let write = format!("{} 0x2 ", libc::SYS_write);
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let mut calls =
        threads.flat_map(|thread| std::fs::read_to_string(thread.path().join("syscall")));
    calls.any(|call| call.starts_with(&write))
}

#[test]
fn a_paused_terminal_does_not_delay_the_command() {
    let server = Server::start();
    let dir = tempfile::tempdir().unwrap();
    let holder = portalock(&server).args(&["run", "x", "-c", "echo in; sleep 60"]).start();
    holder.await_out("in");
    let mut command = Command::new(env!("CARGO_BIN_EXE_portalock"));
    let script = format!("echo $$ >{}", pid_file(&dir));
    command.args(["run", "x", "-c", &script]).env("PORTALOCK_URL", server.url());
    let mut terminal = Pty::start(
        {
            command.env("TERM", "xterm").env("SHELL", "/bin/sh");
            command
        },
        80,
    );
    terminal.await_shown("1 of 1 in the queue");
    terminal.type_in("\x13");
    let is_blocked = || is_blocked_on_stderr(terminal.child.id());
    assert!(wait_until(LONG, is_blocked), "the pause blocks no update of the status line");
    drop(holder);
    await_pid(pid_file(&dir));
    assert!(wait_until(LONG, || server.members("x") == 0));
}
