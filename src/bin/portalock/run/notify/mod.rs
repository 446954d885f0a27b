//! The notifications of a service manager, as in sd_notify(3): portalock tells its own status, and passes on what the job says.

#[cfg(target_os = "linux")]
mod relay;
mod socket;

use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use self::socket::{Socket, WATCHDOG_VARIABLE, has_watchdog};
use crate::arguments::Run;
use crate::output::quote;

const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";
/// The time between two messages while no job runs.
const EVERY: Duration = Duration::from_secs(1);
/// Puts off the manager's timeout by its usual time for a start. The job has that time after the grant.
const MORE_TIME: &str = "EXTEND_TIMEOUT_USEC=90000000";

/// The service manager, if there is one. Without it, nothing here has an effect.
pub struct Manager {
    socket: Option<Arc<Socket>>,
    #[cfg(target_os = "linux")]
    relay: Option<relay::Relay>,
}

impl Manager {
    /// Finds the manager by the environment. Starts no thread.
    pub fn find() -> Self {
        let socket = std::env::var_os(SOCKET_VARIABLE).and_then(|name| Socket::to(&name).ok());
        let socket = socket.map(Arc::new);
        Self {
            #[cfg(target_os = "linux")]
            relay: socket.clone().and_then(|socket| relay::Relay::open(socket).ok()),
            socket,
        }
    }

    /// Gives the job the variables with which it reaches the manager.
    pub fn introduce_to(&self, job: &mut Command) {
        #[cfg(target_os = "linux")]
        if let Some(relay) = &self.relay {
            job.env(SOCKET_VARIABLE, relay.name());
            // The variable names portalock, and the job would take the watchdog for that of another process.
            if relay.has_watchdog() {
                job.env_remove(WATCHDOG_VARIABLE);
            }
        }
    }

    /// Shows what the run does without a job, and keeps the manager from timing out, until the result is dropped.
    pub fn standby(&self, doing: &str, arguments: &Run) -> Standby {
        let Some(socket) = self.socket.clone() else { return Standby(None) };
        let message = message(doing, arguments);
        socket.send(&message);
        let (alive, ends) = mpsc::channel::<()>();
        let repeat = thread::Builder::new().spawn(move || {
            while ends.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
                socket.send(&message);
            }
        });
        Standby(repeat.ok().map(|thread| (alive, thread)))
    }

    /// Shows that the job starts, and passes on its messages until [`finish`](Self::finish).
    pub fn start_job(&self, arguments: &Run) {
        self.socket.iter().for_each(|socket| socket.send(&message("holds", arguments)));
        #[cfg(target_os = "linux")]
        self.relay.iter().for_each(relay::Relay::start);
    }

    /// Passes on the last messages of the job.
    pub fn finish(&self) {
        #[cfg(target_os = "linux")]
        self.relay.iter().for_each(relay::Relay::finish);
    }
}

/// See [`Manager::standby`].
pub struct Standby(Option<(Sender<()>, JoinHandle<()>)>);

impl Drop for Standby {
    fn drop(&mut self) {
        // A late message would replace the next status.
        if let Some((alive, thread)) = self.0.take() {
            drop(alive);
            let _ = thread.join();
        }
    }
}

fn message(doing: &str, arguments: &Run) -> String {
    let names: Vec<_> = arguments.names().map(|name| quote(name)).collect();
    // The manager drops a message of more than 4,096 bytes.
    let names: String = names.join(" and ").chars().take(500).collect();
    let watchdog = if has_watchdog() { "WATCHDOG=1\n" } else { "" };
    format!("STATUS={doing} {names}\n{MORE_TIME}\n{watchdog}")
}
