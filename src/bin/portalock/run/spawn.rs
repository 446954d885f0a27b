//! Starts the command's process, with its words and its variables.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::Pid;

use super::notify::Manager;
use crate::arguments::Run;
use crate::secret;
use crate::server::URL_VARIABLE;

/// The variable with the name of the lock that the command runs under.
const NAME_VARIABLE: &str = "PORTALOCK_NAME";
/// The variable that also has the names of the outer runs, as a JSON array.
const NAMES_VARIABLE: &str = "PORTALOCK_NAMES";
const TOKEN_VARIABLE: &str = "PORTALOCK_FENCING_TOKEN";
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
    let mut command = words(setup.arguments);
    set_environment(&mut command, setup.arguments, setup.url, token);
    setup.manager.introduce_to(&mut command);
    let slots: Vec<_> = slots.iter().map(u32::to_string).collect();
    match slots.first() {
        Some(first) => command.env(SLOT_VARIABLE, first).env(SLOTS_VARIABLE, slots.join(",")),
        None => command.env_remove(SLOT_VARIABLE).env_remove(SLOTS_VARIABLE),
    };
    if !setup.shares_group {
        command.process_group(0);
    }
    #[cfg(target_os = "linux")]
    end_with_parent(&mut command, setup.arguments);
    command.spawn().map(|child| Pid::from_child(&child))
}

/// How many permits the next outer run has, if it has any. An older portalock has one.
pub fn outer_permits() -> usize {
    std::env::var(SLOTS_VARIABLE).unwrap_or_default().split(',').count()
}

/// The names of the locks that this process runs under, the outermost first.
pub fn outer_names() -> Vec<String> {
    let listed = std::env::var(NAMES_VARIABLE).unwrap_or_default();
    let mut names: Vec<String> = serde_json::from_str(&listed).unwrap_or_default();
    // An older portalock sets only this variable.
    names.extend(std::env::var(NAME_VARIABLE).ok().filter(|name| !names.contains(name)));
    names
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

/// Sets the command's environment. Inside another run, the variables describe the inner lock.
fn set_environment(command: &mut Command, arguments: &Run, url: &str, token: Option<u64>) {
    command.env(NAME_VARIABLE, &arguments.name);
    let names = outer_names().into_iter().chain(arguments.names().cloned());
    command.env(NAMES_VARIABLE, serde_json::Value::from_iter(names).to_string());
    match token {
        Some(token) => command.env(TOKEN_VARIABLE, token.to_string()),
        None => command.env_remove(TOKEN_VARIABLE),
    };
    // So a run inside the command goes to the same server. If the server wants a password, it refuses that run. This is
    // better than a lock on another server. An empty URL is refused, too.
    let shown = match arguments.keep_url {
        true => Some(url.to_owned()),
        false => secret::without_password(url),
    };
    command.env(URL_VARIABLE, shown.unwrap_or_default());
}

/// Lets the system end the command if portalock and the guard are killed together.
#[cfg(target_os = "linux")]
fn end_with_parent(command: &mut Command, arguments: &Run) {
    use crate::arguments::OnLost;
    use rustix::process::{Signal, getpid, getppid, set_parent_process_death_signal};

    let signal = match arguments.on_lost {
        OnLost::Kill => Some(Signal::KILL),
        OnLost::Term => Some(Signal::TERM),
        OnLost::Ignore => None,
    };
    let parent = getpid();
    let set = move || {
        set_parent_process_death_signal(signal)?;
        // The parent may have been killed before the call above.
        match getppid() == Some(parent) {
            true => Ok(()),
            false => Err(rustix::io::Errno::CHILD.into()),
        }
    };
    // SAFETY: between fork and exec, the closure makes only two system calls that are safe there.
    unsafe { command.pre_exec(set) };
}
