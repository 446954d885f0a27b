//! Warns of a server that evicts keys. Reservations and periods have an expiry, so every policy but
//! `noeviction` can delete them.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::redis::resp::field;

/// Whether a client has had the answer to `INFO memory`. The client asks only once, even if the
/// server refuses.
#[derive(Debug, Default)]
pub(crate) struct MemoryPolicy {
    is_known: AtomicBool,
}

impl MemoryPolicy {
    pub(super) fn is_known(&self) -> bool {
        self.is_known.load(Ordering::Relaxed)
    }

    /// Reads the reply to `INFO memory`, which shows the policy even at servers that hide `CONFIG`.
    pub(super) fn read(&self, info: &str) {
        if !self.is_known.swap(true, Ordering::Relaxed)
            && field(info, "maxmemory").is_some_and(|limit| limit != "0")
            && let Some(policy) =
                field(info, "maxmemory_policy").filter(|name| *name != "noeviction")
        {
            log::warn!(
                target: "portalock::setup", policy;
                "a server that is out of memory evicts the keys of hold periods and reservations, \
                 so a job can run twice: set maxmemory-policy to noeviction"
            );
        }
    }
}
