//! Watches the job: passes signals on, and ends the job if a signal or a loss ends the run.

use std::os::fd::AsFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use portalock::protocol::Uptime;
use portalock::{Lock, LossReason, uptime};
use rustix::process::Signal;

use super::deadline::Deadline;
use super::guard::{Guard, Order};
use super::job::{Job, StateChange, code_of, is_for_all, stop_here};
use super::orphans;
use super::time_limit::JobLimit;
use super::tree::LOOK_EVERY;
use crate::arguments::{OnLost, Run};
use crate::failure::Failure;
use crate::news::{Inbox, News};
use crate::output::{quote, say};
use crate::signals::{Notice, time_until};

/// After the command has stopped, how long the rest of the job may run before the guard stops it
/// too. An editor needs a moment to restore the terminal.
const TIME_TO_STOP: Duration = Duration::from_millis(200);
/// After this time, portalock reports processes that outlast SIGKILL, and tries less often.
const TIME_TO_DIE: Duration = Duration::from_secs(2);

/// How far the run has come.
enum Phase {
    /// The command runs. The value is the latest signal that has asked it to end, if any.
    Running(Option<Notice>),
    /// With `--hold-for-job`: the command has ended by itself with this status, and the rest of the
    /// job goes on under the lock.
    Outlasting { code: u8 },
    /// The command has ended with this status, and the rest of the job has to end too. `was_asked`
    /// says that a signal has asked the run to end since then; a second one kills the rest at once.
    Ending { code: u8, was_asked: bool },
}

/// When the job gets SIGKILL.
enum Kill {
    Never,
    At(Uptime),
    /// The job has got its first SIGKILL at this time.
    Since(Uptime),
    /// Some processes have outlasted SIGKILL, and the user has been told.
    InVain,
}

/// Watches a running job until it has ended.
pub struct Watch<'a> {
    job: Job<'a>,
    arguments: &'a Run,
    deadline: Deadline<'a>,
    limit: Option<JobLimit>,
    phase: Phase,
    kill: Kill,
    lost: bool,
    /// With `--on-lost=stop`: whether only the command has got SIGTERM after the loss.
    has_spared_rest: bool,
    /// A SIGCONT that is held back until the lock is known to be still held. Otherwise the job
    /// could resume after a loss.
    resume: Option<Notice>,
    /// With `--hold-for-job`: signals that came after the end of the command, but before its status
    /// was known.
    late_signals: Vec<Notice>,
}

impl<'a> Watch<'a> {
    /// Starts the job. Fails as [`Job::start`].
    pub fn start(
        guard: &'a Guard,
        lock: &'a Lock,
        limit: Option<JobLimit>,
        grace: Duration,
        arguments: &'a Run,
    ) -> Result<Self, Failure> {
        let may_shorten = arguments.reconnect && arguments.session_timeout.is_none();
        let deadline = Deadline::of(lock, grace, may_shorten, limit.map(|limit| limit.ends));
        if arguments.on_lost != OnLost::Ignore {
            guard.socket.order(Order::RunUntil(Some(deadline.limit())));
        }
        if arguments.permits.is_some() {
            guard.socket.order(Order::Slots(lock.slots()));
        }
        let token = lock.fencing_token().or_else(|| lock.fencing_token_of(&arguments.name));
        let job = Job::start(guard, arguments, token)?;
        let phase = Phase::Running(None);
        Ok(Self {
            job,
            arguments,
            deadline,
            limit,
            phase,
            kill: Kill::Never,
            lost: false,
            has_spared_rest: false,
            resume: None,
            late_signals: Vec::new(),
        })
    }

    /// Waits until the lock may be released. Returns the exit status, and whether a loss was
    /// reported.
    pub fn until_it_ends(mut self, inbox: &mut Inbox) -> (u8, bool) {
        loop {
            let change = self.job.state_change();
            // Handle signals and losses before the command's change of state. They may have caused
            // it, and decide whether the command counts as having ended by itself.
            while let Some(news) = inbox.next(Some(Instant::now())) {
                match news {
                    News::Signal(notice) if self.is_late(notice) => self.late_signals.push(notice),
                    News::Signal(notice) => self.signalled(notice),
                    News::Lost(loss) => self.lost(loss.reason, &loss.message, inbox),
                    _ => {}
                }
            }
            if let Some(why) = self.limit.and_then(JobLimit::loss) {
                self.limit = None;
                self.lost(LossReason::Evicted, &why, inbox);
            }
            if matches!(change, Some(StateChange::Ended(status)) if status.signal() != Some(libc::SIGINT))
            {
                inbox.forget_ctrl_c();
            }
            match change {
                Some(StateChange::Ended(status)) if self.holds_on_after(status) => {
                    self.phase = Phase::Outlasting { code: code_of(status) };
                }
                Some(StateChange::Ended(status)) if self.is_own_end(status) => {
                    self.warn_of_survivors();
                    return (code_of(status), self.lost);
                }
                Some(StateChange::Ended(status)) => self.end_remaining(status),
                Some(StateChange::Stopped) => self.stopped(),
                None => {}
            }
            if !matches!(self.phase, Phase::Running(_)) {
                for notice in std::mem::take(&mut self.late_signals) {
                    self.signalled(notice);
                }
            }
            let next_look = match self.phase {
                Phase::Running(_) => None,
                Phase::Outlasting { code } | Phase::Ending { code, .. }
                    if !self.job.has_remaining() =>
                {
                    return (code, self.lost);
                }
                // Poll, because without /proc nothing reports the end of a process group.
                Phase::Outlasting { .. } | Phase::Ending { .. } => Some(uptime() + TIME_TO_DIE),
            };
            let limit = self.limit.map(|limit| limit.ends);
            let socket = &self.job.guard.socket;
            let due = [self.kill_if_due(), self.extend(), socket.send_rest(), next_look, limit];
            inbox.wait(Some(socket.as_fd()), due.into_iter().flatten().min().map(time_until));
        }
    }

    /// Tells the guard how long the job may run. Returns when to do it again.
    fn extend(&mut self) -> Option<Uptime> {
        let is_certain = self.deadline.refresh();
        let needs_lock = match self.arguments.on_lost {
            OnLost::Kill | OnLost::Stop => true,
            OnLost::Term => !self.lost,
            OnLost::Ignore => false,
        };
        self.job.guard.socket.order(Order::RunUntil(needs_lock.then(|| self.deadline.limit())));
        if (is_certain || !needs_lock)
            && let Some(notice) = self.resume.take()
        {
            self.job.pass_on(notice);
        }
        (needs_lock && !self.lost).then(|| self.deadline.next_look())
    }

    /// Whether a signal has missed the command, and may be meant for its successor. SIGTERM and
    /// SIGINT reach the whole job anyway, unless portalock passes them to the command alone.
    fn is_late(&self, notice: Notice) -> bool {
        let is_for_command =
            self.arguments.signal_command_only && !self.job.is_from_terminal(notice);
        self.arguments.hold_for_job
            && matches!(self.phase, Phase::Running(_))
            && !matches!(notice.signal, Signal::CHILD | Signal::CONT)
            && (is_for_command || !is_for_all(notice.signal))
            && self.job.is_command_gone()
    }

    fn signalled(&mut self, notice: Notice) {
        match notice.signal {
            Signal::CHILD => {
                orphans::reap();
                self.job.guard.keep_running();
            }
            // The guard sends SIGCONT because the command is running again, so there is nothing to
            // pass on.
            Signal::CONT if notice.sender == Some(self.job.guard.pid) => {}
            Signal::CONT => self.resume = Some(notice),
            _ if matches!(self.phase, Phase::Outlasting { .. }) => {
                self.job.pass_on_to_remaining(notice);
                // The guard reports only a stop of the command, and the shell waits for portalock
                // to stop.
                if notice.signal == Signal::TSTP {
                    self.stopped();
                }
            }
            _ => self.job.pass_on(notice),
        }
        match &mut self.phase {
            _ if !notice.is_end() => {}
            Phase::Running(asked) => *asked = Some(notice),
            // The remaining processes stand for the command, so they decide what the signal means.
            Phase::Outlasting { .. } => {}
            Phase::Ending { was_asked: true, .. } => self.kill_by(uptime()),
            Phase::Ending { was_asked, .. } => *was_asked = true,
        }
    }

    /// Stops portalock after the command has stopped, if both share a process group on a terminal.
    /// The shell sees a job as stopped only when portalock is stopped too. portalock must not stop
    /// before the command, because it has to keep the lock alive while the command runs. Without a
    /// terminal, portalock keeps running, and keeps the lock.
    fn stopped(&self) {
        let guard = self.job.guard;
        // If portalock has yet to send the job a SIGKILL, it must not suspend itself, or it could
        // not send that signal.
        if !guard.shares_group || !matches!(self.kill, Kill::Never) {
            return;
        }
        if self.arguments.on_lost != OnLost::Ignore {
            let until = self.deadline.limit().min(uptime() + TIME_TO_STOP);
            guard.deliver(Order::RunUntil(Some(until)));
        }
        if self.job.processes.command.is_some() {
            guard.deliver(Order::WakeMe);
        }
        stop_here();
    }

    fn lost(&mut self, reason: LossReason, why: &str, inbox: &mut Inbox) {
        if std::mem::replace(&mut self.lost, true) {
            return;
        }
        if self.arguments.campaign && !matches!(self.phase, Phase::Ending { .. }) {
            inbox.forget_reloads(self.deadline.grace);
        }
        self.deadline.refresh();
        // After an eviction, or the loss of a permit or of one lock of a set, other clients can get
        // the lock one grace from now. So count the job's grace from now, and not from the
        // deadline.
        if reason == LossReason::Evicted || !self.arguments.is_plain() {
            self.deadline.has_come();
        }
        let (now, limit) = (uptime(), self.deadline.limit());
        let then = match self.arguments.on_lost {
            OnLost::Ignore => "the command continues without the lock",
            // The grace is over, so another client may already run its job. This job gets no time
            // to clean up.
            OnLost::Kill | OnLost::Stop if limit <= now => "portalock kills the command",
            on_lost => {
                self.has_spared_rest = on_lost == OnLost::Stop && self.job.end_command();
                if !self.has_spared_rest {
                    self.job.end_remaining(None);
                }
                "portalock ends the command"
            }
        };
        if self.arguments.on_lost.kills() {
            self.kill_by(limit.min(now + self.deadline.grace));
        }
        say(&format!("{} is lost: {why}; {then}", quote(&self.arguments.name)));
    }

    fn is_ended_by_loss(&self) -> bool {
        self.lost && self.arguments.on_lost != OnLost::Ignore
    }

    /// Whether the command has ended by itself, and not by a signal or a loss. Only then are its
    /// background processes left running.
    fn is_own_end(&self, status: ExitStatus) -> bool {
        matches!(self.phase, Phase::Running(None))
            && status.signal().is_none()
            && !self.is_ended_by_loss()
    }

    /// Whether the rest of the job goes on under the lock. Unlike in
    /// [`is_own_end`](Self::is_own_end), an earlier HUP or QUIT does not count: a server that has
    /// reloaded its settings may replace itself later.
    fn holds_on_after(&self, status: ExitStatus) -> bool {
        let is_told_to_stop =
            matches!(self.phase, Phase::Running(Some(notice)) if is_for_all(notice.signal));
        self.arguments.hold_for_job
            && !is_told_to_stop
            && status.signal().is_none()
            && !self.is_ended_by_loss()
    }

    /// Warns if a leader leaves processes behind, because the standby will start beside them.
    fn warn_of_survivors(&mut self) {
        if self.arguments.campaign && self.job.has_survivors() {
            say(&format!(
                "the command has left processes behind, and they keep running after the release \
                 of {}; --hold-for-job keeps the lock until they have exited",
                quote(&self.arguments.name)
            ));
        }
    }

    fn end_remaining(&mut self, status: ExitStatus) {
        if let Phase::Running(passed_on) = self.phase
            && (!self.is_ended_by_loss() || self.has_spared_rest)
            && self.job.has_remaining()
        {
            // After a loss, an earlier HUP or QUIT is no reason to spare a helper.
            let has_asked_rest =
                |notice: &Notice| !self.has_spared_rest || is_for_all(notice.signal);
            self.job.end_remaining(passed_on.filter(has_asked_rest));
        }
        if self.arguments.on_lost.kills() {
            self.kill_by(uptime() + self.deadline.grace);
        }
        self.phase = Phase::Ending { code: code_of(status), was_asked: false };
    }

    fn kill_by(&mut self, time: Uptime) {
        match self.kill {
            Kill::Never => self.kill = Kill::At(time),
            Kill::At(other) => self.kill = Kill::At(time.min(other)),
            Kill::Since(_) | Kill::InVain => {}
        }
    }

    /// Kills the job if it is time. Returns when to call this again.
    fn kill_if_due(&mut self) -> Option<Uptime> {
        let now = uptime();
        match self.kill {
            Kill::Never => return None,
            Kill::At(time) if now < time => return Some(time),
            Kill::At(_) => self.kill = Kill::Since(now),
            Kill::Since(time) if time + TIME_TO_DIE < now => {
                say("SIGKILL does not end all processes of the job; portalock waits for them");
                self.kill = Kill::InVain;
            }
            Kill::Since(_) | Kill::InVain => {}
        }
        self.job.processes.kill();
        Some(now + if matches!(self.kill, Kill::InVain) { TIME_TO_DIE } else { LOOK_EVERY })
    }
}
