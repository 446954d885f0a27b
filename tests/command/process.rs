//! Starts programs, watches them and ends them.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

pub use crate::support::process::{Ended, LONG, Running};
use crate::support::{die_with_parent, is_alive, wait_until};

/// A program that is about to be started.
pub struct Program {
    command: Command,
}

impl Program {
    pub fn new(path: &str) -> Self {
        let mut command = Command::new(path);
        for name in ["URL", "NAME", "FENCING_TOKEN", "LOG"] {
            command.env_remove(format!("PORTALOCK_{name}"));
        }
        command.env_remove("NOTIFY_SOCKET");
        command.env("SHELL", "/bin/sh").env("TERM", "xterm");
        command.stdin(Stdio::null());
        in_new_session(&mut command);
        die_with_parent(&mut command);
        Self { command }
    }

    pub fn env(&mut self, name: &str, value: &str) -> &mut Self {
        self.command.env(name, value);
        self
    }

    pub fn arg(mut self, word: impl AsRef<OsStr>) -> Self {
        self.command.arg(word);
        self
    }

    pub fn args(mut self, words: &[&str]) -> Self {
        self.command.args(words);
        self
    }

    pub fn command(&mut self) -> &mut Command {
        &mut self.command
    }

    pub fn start(mut self) -> Running {
        Running::start(&mut self.command)
    }

    /// Runs it to its end.
    pub fn run(self) -> Ended {
        self.start().wait()
    }

    /// Runs it to its end, and returns its exit status.
    pub fn code(self) -> i32 {
        self.run().code()
    }
}

/// Puts a program into a session of its own, without a terminal. Resets the signals that the caller
/// of the tests ignores or blocks.
pub fn in_new_session(command: &mut Command) {
    // SAFETY: plain system calls between fork and exec.
    unsafe {
        command.pre_exec(|| {
            libc::setsid();
            for number in 1..32 {
                libc::signal(number, libc::SIG_DFL);
            }
            let mut none = std::mem::zeroed();
            libc::sigemptyset(&raw mut none);
            libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut());
            Ok(())
        });
    }
}

/// Waits until a process has written its id into this file.
pub fn await_pid(path: impl AsRef<Path>) -> i32 {
    let read = || std::fs::read_to_string(&path).unwrap_or_default();
    assert!(wait_until(LONG, || read().ends_with('\n')), "the process does not start");
    read().trim().parse().unwrap()
}

pub fn await_end(pid: i32) {
    assert!(wait_until(LONG, || !is_alive(pid)), "process {pid} does not end");
}
