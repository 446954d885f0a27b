//! The state of `portalock run` as a service of systemd. This state lasts through all restarts of
//! the job with `--campaign`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::signals::Notice;

/// The address of the service manager.
pub const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";
/// The variable in which systemd gives the id of the process that it has started.
pub const MAIN_VARIABLE: &str = "SYSTEMD_EXEC_PID";
/// If SIGCONT follows SIGHUP within this time, the SIGHUP was a request to stop, and not to reload.
const TOGETHER: Duration = Duration::from_secs(1);

static IS_READY: AtomicBool = AtomicBool::new(false);
static ASKED_FOR_WATCHDOG: AtomicBool = AtomicBool::new(false);

/// Records a notification of the job that the manager remembers after the job has ended: `READY=1`,
/// or a new watchdog.
#[cfg(all(target_os = "linux", not(like_macos)))]
pub fn note(line: &[u8]) {
    IS_READY.fetch_or(line == b"READY=1", Ordering::Relaxed);
    ASKED_FOR_WATCHDOG.fetch_or(line.starts_with(b"WATCHDOG_USEC="), Ordering::Relaxed);
}

/// Whether a job has asked the manager for a watchdog. portalock then has to send signs of life
/// between jobs, even if the unit has no watchdog.
pub fn asked_for_watchdog() -> bool {
    ASKED_FOR_WATCHDOG.load(Ordering::Relaxed)
}

/// Whether a job has sent `READY=1`, which tells the service manager that the service has started.
pub fn is_ready() -> bool {
    IS_READY.load(Ordering::Relaxed)
}

/// Whether this environment variable contains the id of this process.
pub fn names_this_process(variable: &str) -> bool {
    std::env::var(variable).is_ok_and(|pid| pid == std::process::id().to_string())
}

/// Decides which signals ask the run to end. For a service, SIGHUP usually asks for a reload
/// instead.
pub struct EndRequests {
    is_service: bool,
    had_terminal: bool,
    /// The latest SIGHUP, and when it came. A SIGCONT right after it can show that it was no
    /// reload.
    reload: Option<(Notice, Instant)>,
    /// Whether a signal has come that cannot have been a reload.
    is_final: bool,
}

impl EndRequests {
    pub fn new() -> Self {
        let has_manager = std::env::var_os(SOCKET_VARIABLE).is_some_and(|name| !name.is_empty())
            || names_this_process(MAIN_VARIABLE);
        // A run with a terminal is no service. Its shell may have inherited the manager's address,
        // but SIGHUP there means that the terminal is gone.
        let had_terminal = has_terminal();
        Self {
            is_service: has_manager && !had_terminal,
            had_terminal,
            reload: None,
            is_final: false,
        }
    }

    /// Returns the signal that asks the run to end, if there is one. Usually that is `notice`
    /// itself. For a service, SIGHUP alone asks for a reload. But if SIGCONT follows at once,
    /// before the service is ready, the SIGHUP was meant to end the run, and is returned then.
    pub fn hear(&mut self, notice: Notice) -> Option<Notice> {
        let end = match notice.signal {
            Signal::HUP => {
                self.reload = Some((notice, Instant::now()));
                self.is_final |= notice.is_from_system;
                return (!self.is_service).then_some(notice);
            }
            // systemd with `KillSignal=SIGHUP`, and `timeout -s HUP`, both send SIGCONT after the
            // SIGHUP that is to end the run. A reload with `Type=notify-reload` may send these two
            // signals too, but only after the job has sent `READY=1`.
            Signal::CONT if !(self.is_service && is_ready()) => {
                self.reload.filter(|(_, at)| at.elapsed() < TOGETHER).map(|(hup, _)| hup)
            }
            _ => notice.is_end().then_some(notice),
        };
        self.is_final |= end.is_some();
        end
    }

    /// Whether only SIGHUP has asked the run to end, the latest at least this long ago. A shell
    /// that loses its terminal sends SIGHUP as `kill` does, so the terminal has to be there still.
    pub fn were_reloads(&self, age: Duration) -> bool {
        !self.is_final
            && self.reload.is_some_and(|(_, at)| at.elapsed() >= age)
            && has_terminal() == self.had_terminal
    }
}

fn has_terminal() -> bool {
    std::fs::File::open("/dev/tty").is_ok()
}
