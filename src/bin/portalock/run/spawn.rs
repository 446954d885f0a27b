//! Starts the command's process, with its arguments and its environment.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::Pid;

use super::names;
use super::notify::Manager;
use crate::arguments::Run;
use crate::secret;
use crate::server::URL_VARIABLE;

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
    #[cfg(all(target_os = "linux", not(like_macos)))]
    {
        let with_own_pid =
            setup.manager.pid_variables.clone().map(|it| (it, command_of(setup, token, slots)));
        prepare_process(&mut command, setup.arguments, with_own_pid);
    }
    command.spawn().map(|child| Pid::from_child(&child))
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
///
/// A service manager's variables, such as `LISTEN_PID`, may need the id of the new process. That id
/// is known only after the fork, when the environment of `command` is fixed. So the new process
/// sets them in a copy of the command, which is in `with_own_pid`, and executes that copy.
#[cfg(all(target_os = "linux", not(like_macos)))]
fn prepare_process(
    command: &mut Command,
    arguments: &Run,
    mut with_own_pid: Option<(super::notify::PidVariables, Command)>,
) {
    use crate::arguments::OnLost;
    use rustix::process::{Signal, getpid, getppid, set_parent_process_death_signal};

    let signal = match arguments.on_lost {
        OnLost::Kill | OnLost::Stop => Some(Signal::KILL),
        OnLost::Term => Some(Signal::TERM),
        OnLost::Ignore => None,
    };
    let parent = getpid();
    let set = move || {
        // Ignore an error, because AWS Lambda refuses this call. If only one of portalock and the
        // guard is killed, the other still ends the job.
        let _ = set_parent_process_death_signal(signal);
        // If the parent was killed before the call above, the parent-death signal will never come.
        // So do not start the command.
        if getppid() != Some(parent) {
            return Err(rustix::io::Errno::CHILD.into());
        }
        let Some((pid_variables, copy)) = &mut with_own_pid else { return Ok(()) };
        pid_variables.set_in(copy);
        Err(copy.exec())
    };
    // SAFETY: the guard has only one thread, so after its fork no other one holds a lock of the
    // allocator or the environment.
    unsafe { command.pre_exec(set) };
}
