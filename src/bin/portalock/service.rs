//! The state of `portalock run` as a service of systemd. This state lasts through all restarts of the job with `--campaign`.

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

/// Records a notification of the job that the manager remembers after the job has ended: `READY=1`, or a new watchdog.
#[cfg(all(target_os = "linux", not(like_macos)))]
pub fn note(line: &[u8]) {
    IS_READY.fetch_or(line == b"READY=1", Ordering::Relaxed);
    ASKED_FOR_WATCHDOG.fetch_or(line.starts_with(b"WATCHDOG_USEC="), Ordering::Relaxed);
}

/// Whether a job has asked the manager for a watchdog. portalock then has to send signs of life between jobs, even if the unit
/// has no watchdog.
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

/// Decides which signals ask the run to end. For a service, SIGHUP usually asks for a reload instead.
pub struct EndRequests {
    is_service: bool,
    /// The latest SIGHUP to a service, and when it came. It was taken as a request to reload, but a SIGCONT right after it can
    /// show that it was meant to end the run.
    reload: Option<(Notice, Instant)>,
}

impl EndRequests {
    pub fn new() -> Self {
        let has_manager = std::env::var_os(SOCKET_VARIABLE).is_some_and(|name| !name.is_empty())
            || names_this_process(MAIN_VARIABLE);
        // A run with a terminal is no service. Its shell may have inherited the manager's address, but SIGHUP there means that
        // the terminal is gone.
        Self { is_service: has_manager && std::fs::File::open("/dev/tty").is_err(), reload: None }
    }

    /// Returns the signal that asks the run to end, if there is one. Usually that is `notice` itself. For a service, SIGHUP alone
    /// asks for a reload. But if SIGCONT follows at once, before the service is ready, the SIGHUP was meant to end the run, and
    /// is returned then.
    pub fn hear(&mut self, notice: Notice) -> Option<Notice> {
        match notice.signal {
            Signal::HUP if self.is_service => {
                self.reload = Some((notice, Instant::now()));
                None
            }
            // systemd with `KillSignal=SIGHUP`, and `timeout -s HUP`, both send SIGCONT after the SIGHUP that is to end the
            // run. A reload with `Type=notify-reload` may send these two signals too, but only after the job has sent
            // `READY=1`.
            Signal::CONT if !is_ready() => {
                self.reload.take().filter(|(_, at)| at.elapsed() < TOGETHER).map(|(hup, _)| hup)
            }
            _ => notice.is_end().then_some(notice),
        }
    }
}
