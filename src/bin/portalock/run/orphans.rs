//! Child processes that this process has not started.
//!
//! As process 1 of a container, or after [`adopt`], a process becomes the parent of each process below it whose own
//! parent has ended. They remain as zombies until it collects their exit status.

use rustix::process::{WaitOptions, wait};

/// Whether [`adopt`] works. Only then can a process know that none is left below it.
pub const ARE_ADOPTED: bool = cfg!(target_os = "linux");

/// Makes this process the parent of such processes. Works only on Linux.
pub fn adopt() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
}

/// Collects the status of all children that have ended. Returns whether others are left.
pub fn reap() -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            rest => return rest.is_ok(),
        }
    }
}
