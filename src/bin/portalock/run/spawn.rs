//! Starts the command's process, with its arguments and its environment.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;

use portalock::retry_at_once;
use rustix::process::{Pid, WaitOptions, getpid, getppid, waitpid};

use super::names;
use super::notify::Manager;
use crate::arguments::Run;
use crate::server::URL_VARIABLE;
use crate::{exit, secret};

const TOKEN_VARIABLE: &str = "PORTALOCK_FENCING_TOKEN";
/// Has the URL if a run has changed `PORTALOCK_URL`. The Ruby gem then warns if that takes a
/// program away from its own server.
const RUN_URL_VARIABLE: &str = "PORTALOCK_RUN_URL";
const SLOT_VARIABLE: &str = "PORTALOCK_SLOT";
const SLOTS_VARIABLE: &str = "PORTALOCK_SLOTS";

/// What is known of the command before the lock is held.
pub struct Setup<'a> {
    pub arguments: &'a Run,
    /// The URL of the server.
    pub url: &'a str,
    /// Whether the command stays in the process group of its parent. Otherwise it gets its own.
    pub shares_group: bool,
    pub manager: &'a Manager,
}

/// Starts the command, with this fencing token and these slots.
///
/// # Errors
/// The program does not exist or cannot be run, or the system allows no more processes.
pub fn spawn(setup: &Setup, token: Option<u64>, slots: &[u32]) -> io::Result<Pid> {
    let mut command = command_of(setup, token, slots);
    if !setup.shares_group {
        command.process_group(0);
    }
    let guard = getpid();
    // `Command::spawn` would do the same. But if it cannot read the outcome, it waits for the end of
    // the command, which nobody guards meanwhile.
    let (mut failures, mut report) = io::pipe()?;
    // SAFETY: the guard has only one thread, so after its fork no other one holds a lock of the
    // allocator or the environment.
    let forked = unsafe { libc::fork() };
    if forked < 0 {
        return Err(io::Error::last_os_error());
    }
    let Some(child) = Pid::from_raw(forked) else {
        let number = execute(command, setup, guard).raw_os_error().unwrap_or(libc::EINVAL);
        let _ = retry_at_once(|| report.write_all(&number.to_ne_bytes()));
        // SAFETY: a plain system call.
        unsafe { libc::_exit(exit::NOT_EXECUTABLE.into()) };
    };
    drop(report);
    let mut number = [0; size_of::<i32>()];
    // A command that starts closes the pipe without a word.
    if failures.read_exact(&mut number).is_err() {
        return Ok(child);
    }
    let _ = waitpid(Some(child), WaitOptions::empty());
    Err(io::Error::from_raw_os_error(i32::from_ne_bytes(number)))
}

/// Turns this child of the guard into the command. Returns only if that fails.
#[cfg_attr(any(not(target_os = "linux"), like_macos), allow(unused_variables))]
fn execute(mut command: Command, setup: &Setup, guard: Pid) -> io::Error {
    #[cfg(all(target_os = "linux", not(like_macos)))]
    {
        end_with_parent(setup.arguments);
        if let Some(pid_variables) = &setup.manager.pid_variables {
            pid_variables.set_in(&mut command);
        }
    }
    // If the guard was killed already, nothing would end the command.
    if getppid() != Some(guard) {
        return rustix::io::Errno::CHILD.into();
    }
    command.exec()
}

/// The command with its arguments and its environment.
fn command_of(setup: &Setup, token: Option<u64>, slots: &[u32]) -> Command {
    let mut command = words(setup.arguments);
    set_environment(&mut command, setup.arguments, setup.url, token);
    setup.manager.introduce_to(&mut command);
    let slots: Vec<_> = slots.iter().map(u32::to_string).collect();
    match slots.first() {
        Some(first) => command.env(SLOT_VARIABLE, first).env(SLOTS_VARIABLE, slots.join(",")),
        None => command.env_remove(SLOT_VARIABLE).env_remove(SLOTS_VARIABLE),
    };
    command
}

/// How many permits the enclosing `portalock run` holds, if it runs under a semaphore. An older
/// portalock does not set `PORTALOCK_SLOTS`, and always holds one permit.
pub fn outer_permits() -> usize {
    std::env::var(SLOTS_VARIABLE).unwrap_or_default().split(',').count()
}

/// The program and its arguments.
pub fn words(arguments: &Run) -> Command {
    if let Some(line) = &arguments.shell_command {
        let shell = std::env::var_os("SHELL").filter(|shell| !shell.is_empty());
        let mut command = Command::new(shell.unwrap_or_else(|| OsString::from("/bin/sh")));
        command.arg("-c").arg(line);
        return command;
    }
    let mut words = arguments.program.iter();
    let mut command = Command::new(words.next().cloned().unwrap_or_default());
    command.args(words);
    command
}

/// Sets the command's environment. In nested runs, these variables replace those of the enclosing
/// run.
fn set_environment(command: &mut Command, arguments: &Run, url: &str, token: Option<u64>) {
    names::set(command, arguments);
    match token {
        Some(token) => command.env(TOKEN_VARIABLE, token.to_string()),
        None => command.env_remove(TOKEN_VARIABLE),
    };
    // Pass the URL on, so that a `portalock run` inside the command uses the same server. Without
    // `--keep-url` the password is removed, or the variable is empty if the URL cannot be parsed.
    // The inner run may then fail. That is safer than an unset variable, with which it would take
    // its lock on the default server.
    let bare = secret::without_password(url).unwrap_or_default();
    command.env(URL_VARIABLE, if arguments.keep_url { url } else { &bare });
    if inherited_url().as_ref() != Some(&bare) {
        command.env(RUN_URL_VARIABLE, bare);
    }
}

/// The `PORTALOCK_URL` that this run was given, without its password.
fn inherited_url() -> Option<String> {
    let url = portalock::normalize_url(&std::env::var(URL_VARIABLE).ok()?).ok()?;
    secret::without_password(&url)
}

/// Lets the system end the command if portalock and the guard are killed together.
#[cfg(all(target_os = "linux", not(like_macos)))]
fn end_with_parent(arguments: &Run) {
    use crate::arguments::OnLost;
    use rustix::process::{Signal, set_parent_process_death_signal};

    let signal = match arguments.on_lost {
        OnLost::Kill | OnLost::Stop => Some(Signal::KILL),
        OnLost::Term => Some(Signal::TERM),
        OnLost::Ignore => None,
    };
    // Ignore an error, because AWS Lambda refuses this call. If only one of portalock and the guard
    // is killed, the other still ends the job.
    let _ = set_parent_process_death_signal(signal);
}
