//! The URL that applies if the user names none.

use std::sync::atomic::{AtomicBool, Ordering};

use portalock::{Error, Status};

pub const DEFAULT_URL: &str = "redis://127.0.0.1:6379";

static IS_USED: AtomicBool = AtomicBool::new(false);

/// Returns the default URL, and notes for [`explain`] that this process uses it.
pub fn choose() -> String {
    IS_USED.store(true, Ordering::Relaxed);
    DEFAULT_URL.to_owned()
}

/// The error's message. If nothing listens at the default URL, it also says where the address comes from: a user whose
/// variable has not reached the command, as under cron or sudo, has never written that address.
pub fn explain(error: &Error) -> String {
    if error.status() == Status::Refused && IS_USED.load(Ordering::Relaxed) {
        return format!(
            "{error}; this is the default address, because neither --url nor PORTALOCK_URL is set"
        );
    }
    error.message().to_owned()
}
