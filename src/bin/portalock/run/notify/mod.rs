//! Notifications for a service manager, as in sd_notify(3). portalock reports its own status, and
//! passes on those of the job.

#[cfg(all(target_os = "linux", not(like_macos)))]
mod pid_variables;
#[cfg(all(target_os = "linux", not(like_macos)))]
mod relay;
mod socket;

use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

#[cfg(all(target_os = "linux", not(like_macos)))]
pub use self::pid_variables::PidVariables;
use self::socket::{Socket, has_watchdog};
use crate::arguments::Run;
use crate::output::quote;
use crate::service::{self, SOCKET_VARIABLE};
use crate::threads;

/// The time between two messages while no job runs.
const EVERY: Duration = Duration::from_secs(1);
/// Extends the manager's start timeout to 90 s from now, which is systemd's default. So the wait
/// for the lock does not use up the time that the job has for its start.
const MORE_TIME: &str = "EXTEND_TIMEOUT_USEC=90000000\n";

/// The service manager, if there is one. Without it, nothing here has an effect.
pub struct Manager {
    socket: Option<Arc<Socket>>,
    #[cfg(all(target_os = "linux", not(like_macos)))]
    relay: Option<relay::Relay>,
    #[cfg(all(target_os = "linux", not(like_macos)))]
    pub pid_variables: Option<PidVariables>,
}

impl Manager {
    /// Finds the manager by the environment. Starts no thread.
    pub fn find() -> Self {
        let socket = std::env::var_os(SOCKET_VARIABLE).and_then(|name| Socket::to(&name).ok());
        let socket = socket.map(Arc::new);
        Self {
            #[cfg(all(target_os = "linux", not(like_macos)))]
            relay: socket.clone().and_then(|socket| relay::Relay::open(socket).ok()),
            #[cfg(all(target_os = "linux", not(like_macos)))]
            pid_variables: PidVariables::find(),
            socket,
        }
    }

    /// Gives the job the variables with which it reaches the manager.
    #[cfg_attr(any(not(target_os = "linux"), like_macos), allow(unused_variables))]
    pub fn introduce_to(&self, job: &mut Command) {
        #[cfg(all(target_os = "linux", not(like_macos)))]
        if let Some(relay) = &self.relay {
            job.env(SOCKET_VARIABLE, relay.name());
            // `WATCHDOG_PID` has the id of portalock. If the job saw it, it would conclude that the
            // watchdog is not its own, and send no signs of life.
            if relay.has_watchdog() {
                job.env_remove(socket::WATCHDOG_VARIABLE);
            }
        }
    }

    /// While no job runs, sends the status `doing` to the manager every second, so that the manager
    /// does not time out. That ends when the result is dropped.
    pub fn standby(&self, doing: &str, arguments: &Run) -> Standby {
        let Some(socket) = self.socket.clone() else { return Standby(None) };
        let status = status(doing, arguments);
        socket.send(&message(&status));
        let ((alive, ends), own) = (mpsc::channel::<()>(), socket.clone());
        let repeat = threads::start("standby", move || {
            while ends.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
                own.send(&message(&status));
            }
        });
        Standby(repeat.ok().map(|thread| (socket, alive, thread)))
    }

    /// Shows that the job starts, and passes on its messages until [`finish`](Self::finish).
    pub fn start_job(&self, arguments: &Run) {
        if let Some(socket) = &self.socket {
            socket.send(&message(&status("holds", arguments)));
        }
        #[cfg(all(target_os = "linux", not(like_macos)))]
        if let Some(relay) = &self.relay {
            let has_period = arguments.period().is_some();
            relay.start(arguments.campaign || has_period || arguments.hold_for_job);
        }
    }

    /// Passes on the last messages of the job.
    pub fn finish(&self) {
        #[cfg(all(target_os = "linux", not(like_macos)))]
        if let Some(relay) = &self.relay {
            relay.finish();
        }
    }
}

/// Repeats the status until it is dropped: see [`Manager::standby`].
pub struct Standby(Option<(Arc<Socket>, Sender<()>, JoinHandle<()>)>);

impl Standby {
    /// Confirms a reload (SIGHUP) while no job runs that could do so. With `Type=notify-reload` the
    /// manager waits for these two messages.
    pub fn confirm_reload(&self) {
        let Some((socket, ..)) = &self.0 else { return };
        if !service::is_ready() {
            return;
        }
        let now = Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default();
        socket.send(&format!("RELOADING=1\nMONOTONIC_USEC={}\n", now.as_micros()));
        socket.send("READY=1\n");
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        // Wait for the thread to end. Otherwise its last message could overwrite the next status.
        if let Some((_, alive, thread)) = self.0.take() {
            drop(alive);
            let _ = thread.join();
        }
    }
}

fn status(doing: &str, arguments: &Run) -> String {
    let names: Vec<_> = arguments.names().map(|name| quote(name)).collect();
    // The manager drops a message of more than 4,096 bytes.
    let names: String = names.join(" and ").chars().take(500).collect();
    format!("STATUS={doing} {names}\n")
}

fn message(status: &str) -> String {
    // Ask for more time only until the service is ready. After that, `EXTEND_TIMEOUT_USEC` would
    // extend the wrong limits: the timeout of a stop or a reload, or `RuntimeMaxSec`.
    let more_time = if service::is_ready() { "" } else { MORE_TIME };
    let watchdog =
        if has_watchdog() || service::asked_for_watchdog() { "WATCHDOG=1\n" } else { "" };
    format!("{status}{more_time}{watchdog}")
}
