//! The version of the protocol that the server speaks.

use std::sync::atomic::{AtomicBool, Ordering};

use super::echo::GARBLING_SETTING;

/// RESP3, until a connection finds out that the server speaks only RESP2, or garbles RESP3.
/// All connections of a client share this value.
#[derive(Debug, Default)]
pub(crate) struct RespVersion {
    resp2: AtomicBool,
    garbles_resp3: AtomicBool,
}

impl RespVersion {
    /// RESP2 from the beginning, as the URL wants it.
    pub(crate) fn resp2_only() -> Self {
        Self { resp2: AtomicBool::new(true), ..Self::default() }
    }

    /// Whether each connection needs two sockets. With RESP2, a connection with subscriptions
    /// cannot send other commands.
    pub(crate) fn is_resp2(&self) -> bool {
        self.resp2.load(Ordering::Acquire)
    }

    /// Notes that the server lacks RESP3, at least for subscriptions, and logs that the first time.
    pub(crate) fn learn_resp2(&self) {
        if !self.resp2.swap(true, Ordering::AcqRel) {
            log::info!(
                "the server speaks RESP2 only: the client opens two connections instead of one"
            );
        }
    }

    /// Notes that the server garbles RESP3, and warns of that the first time.
    pub(super) fn learn_garbling(&self) {
        self.resp2.store(true, Ordering::Release);
        if !self.garbles_resp3.swap(true, Ordering::AcqRel) {
            log::warn!(target: "portalock::setup", "the server garbles RESP3 messages, as Valkey 9 does with 7 or more io-threads; \
                the client falls back to RESP2, which is slower; set {GARBLING_SETTING} to 0 on the server");
        }
    }

    pub(crate) fn garbles_resp3(&self) -> bool {
        self.garbles_resp3.load(Ordering::Acquire)
    }
}
