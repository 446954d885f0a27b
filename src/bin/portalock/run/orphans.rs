//! Child processes that this process has not started.
//!
//! As process 1 of a container, or after [`adopt`], a process becomes the parent of each process
//! below it whose own parent has ended. They remain as zombies until it collects their exit status.

use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::{WaitOptions, wait};

static ARE_ADOPTED: AtomicBool = AtomicBool::new(false);

/// Whether [`adopt`] has worked. Otherwise orphans get another parent, and this process cannot know
/// that the whole job has ended.
pub fn are_adopted() -> bool {
    ARE_ADOPTED.load(Ordering::Relaxed)
}

/// Makes this process the parent of the orphans among its descendants. Works only on Linux, and a
/// sandbox can refuse it.
pub fn adopt() {
    #[cfg(all(target_os = "linux", not(like_macos)))]
    {
        let outcome = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        ARE_ADOPTED.store(outcome.is_ok(), Ordering::Relaxed);
    }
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
