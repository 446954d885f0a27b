//! Notices sentinels that watch the server although the URL has only the server's own address.
//! After they have promoted a replica, the old master still calls itself a master for some seconds.
//! A proxy that checks for `role:master` then sends clients to both.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// For how long after a failover a master may go on before the sentinels make it a replica.
pub(crate) const DEMOTED_WITHIN: Duration = Duration::from_secs(25);

/// What a client has learned from counting the subscribers of the sentinels' channel.
#[derive(Debug, Default)]
pub(crate) struct HiddenSentinels {
    /// Whether the sentinels were counted for the warning in [`warn`](Self::warn). The client asks
    /// only once, even if the server refuses.
    is_warning_decided: AtomicBool,
    /// Whether the client has found, with any of its claims, that sentinels watch the server. This
    /// stays set if it later counts no sentinels, because each failover disconnects them for a
    /// moment.
    are_seen: AtomicBool,
    /// Whether a claim has counted the sentinels since the latest pause.
    are_counted: AtomicBool,
}

impl HiddenSentinels {
    pub(super) fn is_warning_decided(&self) -> bool {
        self.is_warning_decided.load(Ordering::Relaxed)
    }

    /// Warns if sentinels watch the server although the URL does not name them. `sentinels` is
    /// their number, and only the first call can warn. The warning is for locks that two clients
    /// could hold after a failover: those without a reservation.
    pub(super) fn warn(&self, sentinels: u64) {
        if !self.is_warning_decided.swap(true, Ordering::Relaxed) && sentinels > 0 {
            log::warn!(
                target: "portalock::setup", sentinels;
                "sentinels watch this server, but the URL does not name them, so two clients can hold a lock after a failover: \
                 use redis-sentinel://, or reconnect"
            );
        }
    }

    pub(super) fn are_seen(&self) -> bool {
        self.are_seen.load(Ordering::Relaxed)
    }

    pub(super) fn need_count(&self) -> bool {
        !self.are_seen() && !self.are_counted.load(Ordering::Relaxed)
    }

    /// Notes how many sentinels a claim has found connected to the server (`None` if it did not
    /// count), and warns the first time that there are any. A count of zero during a pause proves
    /// nothing: the sentinels may have just promoted the server, which closes their connections. So
    /// they are counted again after the pause.
    pub(super) fn note_claim(&self, count: Option<u64>, is_in_pause: bool) {
        if let Some(sentinels @ 1..) = count
            && !self.are_seen.swap(true, Ordering::Relaxed)
        {
            log::warn!(
                target: "portalock::setup", sentinels;
                "sentinels watch this server, but the URL does not name them, so locks with reconnect wait {} s longer after a \
                 failover or a holder's crash: use redis-sentinel://",
                DEMOTED_WITHIN.as_secs()
            );
        }
        if is_in_pause || count.is_some() {
            self.are_counted.store(!is_in_pause, Ordering::Relaxed);
        }
    }
}
