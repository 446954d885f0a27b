//! The job as portalock sees it: the command that runs under the lock, and all processes that it
//! starts.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Signal, getpid, kill_process};

use super::guard::{Gone, Guard, Order, Report};
use super::orphans;
use super::processes::Processes;
use super::start_failure;
use super::tree::{LOOK_EVERY, Process, Tree};
use crate::arguments::Run;
use crate::exit;
use crate::failure::Failure;
use crate::output::say;
use crate::signals::{Notice, without_handler};

/// How long processes may outlast the command, and still count as ending with it.
const LAST_MOMENT: Duration = Duration::from_millis(100);

/// A change in the state of the command.
#[derive(Debug)]
pub enum StateChange {
    /// A signal has stopped the command.
    Stopped,
    Ended(ExitStatus),
}

/// The running job.
pub struct Job<'a> {
    pub guard: &'a Guard,
    pub processes: Processes,
    /// Whether no process is left below the guard.
    is_empty: bool,
    signal_command_only: bool,
}

impl<'a> Job<'a> {
    /// Lets the guard start the command, with this fencing token.
    ///
    /// # Errors
    /// The command does not exist or cannot be run, or the guard was killed.
    pub fn start(guard: &'a Guard, arguments: &Run, token: Option<u64>) -> Result<Self, Failure> {
        guard.deliver(Order::Start(token));
        loop {
            match guard.socket.next_report() {
                Ok(Some(Report::Started(pid))) => {
                    let processes = Processes::new(pid, guard.shares_group, Tree::below(guard.pid));
                    let signal_command_only = arguments.signal_command_only;
                    return Ok(Self { guard, processes, is_empty: false, signal_command_only });
                }
                Ok(Some(Report::Failed(error))) => {
                    return Err(start_failure::explain(
                        arguments,
                        &io::Error::from_raw_os_error(error),
                    ));
                }
                Ok(_) => {
                    guard.keep_running();
                    let _ = poll(&mut [PollFd::new(&guard.socket, PollFlags::IN)], None);
                }
                Err(Gone) => {
                    kill_adopted(guard);
                    return Err(Failure::new(exit::SOFTWARE, "the job-guard process was killed"));
                }
            }
        }
    }

    /// Returns the latest change in the command's state since the last call, if there is one.
    pub fn state_change(&mut self) -> Option<StateChange> {
        let mut change = None;
        while !self.is_empty {
            match self.guard.socket.next_report() {
                Ok(None) => break,
                Ok(Some(Report::Stopped)) if self.is_stopped() => {
                    change = Some(StateChange::Stopped)
                }
                Ok(Some(Report::Ended(status))) => change = self.ended(status),
                Ok(Some(Report::Empty)) => self.is_empty = true,
                Ok(Some(_)) => {}
                Err(Gone) => {
                    say("the job-guard process was killed; portalock kills the job");
                    self.processes.signal_command(Signal::KILL);
                    kill_adopted(self.guard);
                    self.is_empty = true;
                    change = self.ended(libc::SIGKILL).or(change);
                }
            }
        }
        change
    }

    /// Whether the command is still stopped. The guard's report of a stop is out of date if
    /// portalock was stopped and continued together with the command. If /proc does not show the
    /// command, the report is believed.
    fn is_stopped(&self) -> bool {
        let command = self.processes.command.and_then(Process::find);
        command.is_none_or(|command| command.is_stopped || command.is_hidden())
    }

    /// Whether the command is gone, even if the guard has yet to report that. Needs /proc.
    pub fn is_command_gone(&self) -> bool {
        self.processes.command.and_then(Process::find).is_none_or(|command| command.has_exited)
    }

    fn ended(&mut self, status: i32) -> Option<StateChange> {
        self.processes.command.take().map(|_| StateChange::Ended(ExitStatus::from_raw(status)))
    }

    /// Whether processes of the job are left after the end of the command.
    pub fn has_remaining(&mut self) -> bool {
        self.processes.has_group() || !self.is_empty
    }

    /// Like [`has_remaining`](Self::has_remaining), but first gives the guard a moment to report
    /// the end of the job.
    pub fn has_survivors(&mut self) -> bool {
        let until = Instant::now() + LAST_MOMENT;
        while self.has_remaining() && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(1));
            self.state_change();
        }
        self.has_remaining()
    }

    /// Passes a signal on to the processes of the job that have not got it from the terminal. None
    /// may get it twice: a second Ctrl-Z would stop the process again after it is continued.
    pub fn pass_on(&self, notice: Notice) {
        if self.is_from_terminal(notice) {
            // Ctrl-C does not reach a process that has made a group of its own, as timeout(1) does.
            if notice.signal == Signal::INT {
                self.signal_where(Signal::INT, |one, own| {
                    one.session == own.session
                        && !one.shares_group_with(own)
                        && (!self.signal_command_only || Some(one.pid) == self.processes.command)
                });
            }
        } else if self.signal_command_only
            && let Some(command) = self.processes.command
        {
            let _ = kill_process(command, notice.signal);
        } else if is_for_all(notice.signal) || self.processes.command.is_none() {
            self.processes.signal_all(notice.signal);
        } else {
            self.processes.signal_command(notice.signal);
        }
    }

    /// Passes a signal on after the end of the command. A daemon has left the terminal's session,
    /// so a key does not reach it.
    pub fn pass_on_to_remaining(&self, notice: Notice) {
        if self.is_from_terminal(notice) {
            self.signal_where(notice.signal, |one, own| {
                // A daemon has no window. nginx and Unicorn take WINCH as an order to stop working.
                let is_meant = notice.signal != Signal::WINCH || one.session == own.session;
                is_meant && !one.shares_group_with(own)
            });
        } else if self.signal_command_only {
            // The guard has adopted the command's successor, but not the workers that the successor
            // has started.
            self.signal_where(notice.signal, |one, _| one.is_child_of(self.guard.pid));
        } else {
            self.processes.signal_all(notice.signal);
        }
    }

    /// Sends SIGTERM to the command alone. Returns `false` if the command has ended already.
    pub fn end_command(&self) -> bool {
        let Some(command) = self.processes.command else { return false };
        let _ = kill_process(command, Signal::TERM);
        // Continue the whole job, because the command may need its helpers to clean up.
        self.processes.signal_all(Signal::CONT);
        true
    }

    /// Sends SIGTERM to the processes that the command has left behind. Spares those that have
    /// already got the signal `passed_on` and do not ignore it, so that their cleanup is not
    /// interrupted.
    pub fn end_remaining(&self, passed_on: Option<Notice>) {
        match passed_on {
            None => self.processes.signal_all(Signal::TERM),
            Some(notice) if self.signal_command_only && !self.is_from_terminal(notice) => {
                self.processes.signal_all(Signal::TERM);
            }
            Some(notice) => self.signal_where(Signal::TERM, |one, own| {
                let has_it = if !self.is_from_terminal(notice) {
                    is_for_all(notice.signal) || one.is_in(self.processes.group)
                } else if notice.signal == Signal::INT && !self.signal_command_only {
                    one.session == own.session
                } else {
                    one.shares_group_with(own)
                };
                !has_it || one.ignores(notice.signal)
            }),
        }
        // Continue stopped processes, because they cannot handle SIGTERM while they are stopped.
        self.processes.signal_all(Signal::CONT);
    }

    /// Whether a signal has reached the command without portalock.
    pub fn is_from_terminal(&self, notice: Notice) -> bool {
        notice.is_from_system && self.guard.shares_group
    }

    /// Sends a signal to each process of the job that `is_meant` selects. `is_meant` gets that
    /// process, and then portalock's own process.
    fn signal_where(&self, signal: Signal, is_meant: impl Fn(&Process, &Process) -> bool) {
        let Some(own) = Process::find(getpid()) else { return };
        let all = self.processes.tree.without_inner_runs();
        for one in all.iter().filter(|one| is_meant(one, &own)) {
            one.signal(signal);
        }
    }
}

/// Whether a signal goes to every process of the job, and not only to the command and its group.
/// HUP and QUIT do not, because many programs take them as a request to reload or to print their
/// state.
pub fn is_for_all(signal: Signal) -> bool {
    matches!(signal, Signal::TERM | Signal::INT)
}

/// Kills the job of a guard that has ended, and waits for its end.
fn kill_adopted(guard: &Guard) {
    guard.end();
    while orphans::reap()
        && let left @ [_, ..] = &guard.adopted.all()[..]
    {
        for one in left {
            one.signal(Signal::KILL);
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// The exit status of a command as shells report it: 128 + n if signal n has ended it.
pub fn code_of(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| Some(i32::from(exit::SIGNALLED) + status.signal()?));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(exit::SOFTWARE)
}

/// Stops portalock itself until it receives SIGCONT, most often from the shell. Does nothing if
/// there is no shell that could continue it: then the system ignores the default action of this
/// signal.
pub fn stop_here() {
    stop_by(Signal::TSTP);
}

/// Stops portalock itself by SIGTSTP, SIGTTIN or SIGTTOU. The signal matters, because the shell
/// tells the user which one it was.
pub fn stop_by(signal: Signal) {
    without_handler(signal, || {
        let _ = kill_process(getpid(), signal);
    });
}
