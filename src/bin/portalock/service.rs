//! What a run knows of the service that it is. This outlasts the terms of a campaign.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::signals::Notice;

/// The address of the service manager.
pub const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";
/// The process that systemd has started.
pub const MAIN_VARIABLE: &str = "SYSTEMD_EXEC_PID";
/// The longest time between the two signals of a stop.
const TOGETHER: Duration = Duration::from_secs(1);

static IS_READY: AtomicBool = AtomicBool::new(false);
static ASKED_FOR_WATCHDOG: AtomicBool = AtomicBool::new(false);

/// Notes a line of the job that the manager hears, if its effect outlasts the job.
#[cfg(all(target_os = "linux", not(like_macos)))]
pub fn note(line: &[u8]) {
    IS_READY.fetch_or(line == b"READY=1", Ordering::Relaxed);
    ASKED_FOR_WATCHDOG.fetch_or(line.starts_with(b"WATCHDOG_USEC="), Ordering::Relaxed);
}

/// Whether a job has set a watchdog, which the unit may not have had.
pub fn asked_for_watchdog() -> bool {
    ASKED_FOR_WATCHDOG.load(Ordering::Relaxed)
}

/// Whether a job has told the manager that the start is over.
pub fn is_ready() -> bool {
    IS_READY.load(Ordering::Relaxed)
}

/// Whether the variable has the number of this process.
pub fn names_this_process(variable: &str) -> bool {
    std::env::var(variable).is_ok_and(|pid| pid == std::process::id().to_string())
}

/// Tells the signals that end a run from those of a reload.
pub struct Ends {
    is_service: bool,
    /// The latest SIGHUP of a service.
    reload: Option<(Notice, Instant)>,
}

impl Ends {
    pub fn new() -> Self {
        let has_manager = std::env::var_os(SOCKET_VARIABLE).is_some_and(|name| !name.is_empty())
            || names_this_process(MAIN_VARIABLE);
        // A shell can inherit the manager's address, and there SIGHUP means that the terminal is gone.
        Self { is_service: has_manager && std::fs::File::open("/dev/tty").is_err(), reload: None }
    }

    /// Returns the signal that asks the run to end, if this one completes such a request.
    pub fn hear(&mut self, notice: Notice) -> Option<Notice> {
        match notice.signal {
            Signal::HUP if self.is_service => {
                self.reload = Some((notice, Instant::now()));
                None
            }
            // A stop with `KillSignal=SIGHUP` is followed by SIGCONT, and so is `timeout -s HUP`. A reload of
            // `Type=notify-reload` may look the same, but comes only after `READY=1`.
            Signal::CONT if !is_ready() => {
                self.reload.take().filter(|(_, at)| at.elapsed() < TOGETHER).map(|(hup, _)| hup)
            }
            _ => notice.is_end().then_some(notice),
        }
    }
}
