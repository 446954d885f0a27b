//! Warns of sentinels that watch a server which the URL names by its address. After their failover the old master goes on
//! for some seconds, and a proxy that checks for `role:master` sends clients to both.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// For how long after a failover a master may go on before the sentinels make it a replica.
pub(crate) const DEMOTED_WITHIN: Duration = Duration::from_secs(25);

/// Whether a client has had the count of that channel. It asks no second time, also after a refusal.
#[derive(Debug, Default)]
pub(crate) struct HiddenSentinels {
    is_known: AtomicBool,
}

impl HiddenSentinels {
    pub(super) fn is_known(&self) -> bool {
        self.is_known.load(Ordering::Relaxed)
    }

    pub(super) fn read(&self, sentinels: u64) {
        if !self.is_known.swap(true, Ordering::Relaxed) && sentinels > 0 {
            log::warn!(
                target: "portalock::setup", sentinels;
                "sentinels watch this server, but the URL does not name them, so two clients can hold a lock after a failover: \
                 use redis-sentinel://, or reconnect with the reservation_time that portalock doctor --reconnect names"
            );
        }
    }
}
