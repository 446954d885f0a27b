//! The socket through which portalock sends to the service manager.

use std::ffi::OsStr;
use std::io;
#[cfg(all(target_os = "linux", not(like_macos)))]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// The variable in which the service manager names the process that has to send `WATCHDOG=1`.
pub(super) const WATCHDOG_VARIABLE: &str = "WATCHDOG_PID";

/// An unconnected socket, which sends each message to the service manager's address. A connected
/// one would stop working when the manager restarts and opens its socket anew.
pub(super) struct Socket {
    pub(super) own: UnixDatagram,
    pub(super) manager: SocketAddr,
}

/// Whether the manager expects signs of life from this process.
pub(super) fn has_watchdog() -> bool {
    let is_own = |pid: String| pid == std::process::id().to_string();
    std::env::var_os("WATCHDOG_USEC").is_some()
        && std::env::var(WATCHDOG_VARIABLE).ok().is_none_or(is_own)
}

impl Socket {
    pub(super) fn to(name: &OsStr) -> io::Result<Self> {
        let manager = match name.as_bytes() {
            [b'/', ..] => SocketAddr::from_pathname(name)?,
            #[cfg(all(target_os = "linux", not(like_macos)))]
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
            _ => return Err(io::ErrorKind::Unsupported.into()),
        };
        let own = UnixDatagram::unbound()?;
        // A manager that does not read must not hold up the run.
        own.set_write_timeout(Some(Duration::from_millis(200)))?;
        Ok(Self { own, manager })
    }

    pub(super) fn send(&self, message: &str) {
        let _ =
            portalock::retry_at_once(|| self.own.send_to_addr(message.as_bytes(), &self.manager));
    }
}
