//! What the guard does in its own process.

use std::io;
use std::os::fd::AsFd;

use portalock::protocol::Uptime;
use portalock::{Backoff, StoredEntry, uptime};
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, setpgid, setsid, wait,
};

use super::messages::{Order, Report};
use super::socket::{Gone, Socket};
use crate::arguments::OnLost;
use crate::run::orphans;
use crate::run::processes::Processes;
use crate::run::spawn::{Setup, spawn};
use crate::run::tree::{self, LOOK_EVERY, Process, Tree};
use crate::signals::{Notice, Signals, time_until};

/// The delays between attempts to kill the job. They grow, because a process of another user cannot
/// be killed, and the attempts then go on until it exits.
const KILL_EVERY: Backoff = Backoff::from_millis(1, 10_000);

/// Starts the command when portalock says so, and guards it until portalock has ended. If portalock
/// was killed and no process of the job is left, returns the reservations that have to be removed.
///
/// # Errors
/// The command cannot be started.
pub fn run(portalock: Pid, socket: &Socket, setup: &Setup) -> io::Result<Vec<StoredEntry>> {
    let mut signals = Signals::open()?;
    tree::name_as_guard();
    orphans::adopt();
    if !setup.shares_group {
        setpgid(None, None)?;
    }
    let (mut early, mut until, mut slots, mut reservations) = (None, None, Vec::new(), Vec::new());
    let token = loop {
        // portalock does not pass on the terminal's signals, because they reach the command
        // directly. A Ctrl-C just before the command starts would then be lost. Remember it, to
        // send it after the start.
        early = signals
            .pending()
            .filter(|notice| notice.is_from_system && notice.is_end())
            .last()
            .or(early);
        match socket.next_order() {
            Ok(Some(Order::Start(token))) => break token,
            Ok(Some(Order::Slots(own))) => slots = own,
            Ok(Some(Order::RunUntil(time))) => until = time,
            Ok(Some(Order::Reservations(all))) => reservations = all,
            Ok(Some(Order::Leave)) => return Ok(Vec::new()),
            Err(Gone) => return Ok(reservations),
            Ok(_) => signals.wait(&[socket.as_fd()], None),
        }
    };
    let command = spawn(setup, token, &slots)?;
    if setup.shares_group {
        // Move the guard out of the terminal's session, or Ctrl-Z could stop the job for good. If
        // no shell could continue a process group, the system protects it by ignoring Ctrl-Z. It
        // takes that to be so if no process of the group has a parent in another group of the same
        // session. The guard, as the job's parent, would remove that protection.
        let _ = setsid();
    }
    let job = Processes::new(command, setup.shares_group, Tree::below(getpid()));
    if let Some(notice) = early {
        job.signal_command(notice.signal);
    }
    socket.report(Report::Started(command));
    let mut guarding = Guarding {
        portalock,
        socket,
        job,
        limit: RunLimit::Until(until),
        command: CommandState::Running,
        wakes_portalock: false,
    };
    let is_orphaned = guarding.until_the_end(&mut signals, setup.arguments.on_lost).is_err();
    let is_dead = guarding.command == CommandState::AllEnded && orphans::are_adopted();
    Ok(if is_orphaned && is_dead { reservations } else { Vec::new() })
}

/// Whether the job may run.
enum RunLimit {
    Until(Option<Uptime>),
    /// The time for which the job may run has passed, and the guard has stopped these processes of
    /// the job.
    Over(Vec<Process>),
}

/// What the guard has last seen of the command.
#[derive(PartialEq)]
enum CommandState {
    Running,
    Stopped,
    Ended,
    /// The command has ended, and so has every other process of the job.
    AllEnded,
}

struct Guarding<'a> {
    portalock: Pid,
    socket: &'a Socket,
    job: Processes,
    limit: RunLimit,
    command: CommandState,
    wakes_portalock: bool,
}

impl Guarding<'_> {
    fn until_the_end(&mut self, signals: &mut Signals, on_lost: OnLost) -> Result<(), Gone> {
        // Read all waiting orders, and apply only the last `RunUntil`. Applying one can take longer
        // than portalock needs to send the next, so the guard would fall behind.
        let mut latest = None;
        loop {
            match self.socket.next_order() {
                Ok(Some(Order::RunUntil(until))) => {
                    self.wakes_portalock = false;
                    latest = Some(until);
                }
                Ok(Some(Order::WakeMe)) => self.wakes_portalock = true,
                Ok(Some(Order::Leave)) => {
                    self.set_limit(None);
                    return Ok(());
                }
                Err(Gone) => {
                    self.end_job(on_lost);
                    return Err(Gone);
                }
                Ok(_) => {
                    if let Some(until) = latest.take() {
                        self.set_limit(until);
                    }
                    for notice in signals.pending() {
                        self.pass_up(notice);
                    }
                    self.collect();
                    let next = [self.stop_if_due(), self.wake_portalock(), self.socket.send_rest()];
                    let next = next.into_iter().flatten().min();
                    signals.wait(&[self.socket.as_fd()], next.map(time_until));
                }
            }
        }
    }

    fn set_limit(&mut self, until: Option<Uptime>) {
        if let RunLimit::Over(stopped) = &mut self.limit {
            if until.is_some_and(|until| until <= uptime()) {
                // The job was stopped because its time to run was over, and the new time has passed
                // too. Stop it again, because a shell may have sent it SIGCONT meanwhile.
                return stopped.extend(self.job.tree.stop());
            }
            // Continue children before their parents, so that no parent finds its child stopped.
            for one in stopped.iter().rev().filter(|one| one.exists()) {
                one.signal(Signal::CONT);
            }
        }
        self.limit = RunLimit::Until(until);
    }

    /// Stops the job if its time is over. Otherwise returns when it will be.
    fn stop_if_due(&mut self) -> Option<Uptime> {
        let RunLimit::Until(Some(until)) = self.limit else { return None };
        if uptime() < until {
            return Some(until);
        }
        self.limit = RunLimit::Over(self.job.tree.stop());
        None
    }

    /// After `WakeMe`, sends portalock SIGCONT if the command runs again, because somebody may have
    /// continued only the command. Returns when to repeat that: the signal has no effect if it
    /// comes before portalock has stopped.
    fn wake_portalock(&self) -> Option<Uptime> {
        (self.wakes_portalock && self.command != CommandState::Stopped).then(|| {
            let _ = kill_process(self.portalock, Signal::CONT);
            uptime() + LOOK_EVERY
        })
    }

    /// Passes a signal from the job on to portalock: `kill $PPID` reaches the guard, but is meant
    /// for portalock. Signals of other senders, such as a service manager, are dropped, because
    /// those signal portalock too.
    fn pass_up(&self, notice: Notice) {
        let may_be_job = |sender| sender != self.portalock && self.job.may_contain(sender);
        if notice.sender.is_some_and(may_be_job) {
            let _ = kill_process(self.portalock, notice.signal);
        }
    }

    /// Collects the status of all children, and reports what has changed.
    fn collect(&mut self) {
        while self.command != CommandState::AllEnded {
            match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED) {
                Ok(Some((pid, status))) if Some(pid) == self.job.command => self.changed(status),
                Ok(Some(_)) => {}
                Ok(None) => return,
                Err(_) => {
                    self.command = CommandState::AllEnded;
                    self.socket.report(Report::Empty);
                }
            }
        }
    }

    fn changed(&mut self, status: WaitStatus) {
        if status.continued() {
            self.command = CommandState::Running;
        } else if !status.stopped() {
            self.command = CommandState::Ended;
            self.job.command = None;
            self.socket.report(Report::Ended(status.as_raw()));
        } else if matches!(self.limit, RunLimit::Until(_)) {
            self.command = CommandState::Stopped;
            self.socket.report(Report::Stopped);
        }
    }

    /// Ends the job as `--on-lost` says, after portalock was killed. Nothing keeps the lock alive
    /// for the job any more.
    fn end_job(&mut self, on_lost: OnLost) {
        match on_lost {
            OnLost::Kill | OnLost::Stop => {
                let mut pause = KILL_EVERY;
                while self.command != CommandState::AllEnded {
                    self.job.kill();
                    std::thread::sleep(pause.advance());
                    self.collect();
                }
            }
            OnLost::Term => {
                self.job.signal_all(Signal::TERM);
                self.job.signal_all(Signal::CONT);
                // Wait for the job. If the guard exited now, the system would send the command a
                // second SIGTERM, its parent-death signal.
                while wait(WaitOptions::empty()).is_ok() {}
                self.collect();
            }
            OnLost::Ignore => {}
        }
    }
}
