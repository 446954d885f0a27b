//! Checks to which master a plain URL leads. `src/connection/session/master_check.rs` says when, and what the result proves.
//! A client runs one check at a time, on a thread. If that cannot start, the holder stays, and a later refusal tries again.

use std::time::{Duration, Instant};

use super::connector::{Connector, Via};
use crate::base::mutex::lock;
use crate::connection::session::RefusingMaster;
use crate::redis::server::ask_master_id;
use crate::runtime::spawn;

/// A check may take the session timeout divided by this. After a lost packet there must be time left for another check, and for
/// the holder's return.
const PATIENCE_PART: u32 = 4;

impl Connector {
    /// Whether the URL is known to lead to another master than `master`. Starts a check in the background if one is due.
    pub(crate) fn is_replaced(
        &self,
        master: &RefusingMaster<'_>,
        session: Duration,
        now: Instant,
    ) -> bool {
        if lock(&self.master_check).begin(master, session, now) {
            self.check_master(session);
        }
        lock(&self.master_check).has_found_other(master)
    }

    /// Looks the server up and asks it for its id. Both can block, so this starts a thread.
    fn check_master(&self, session: Duration) {
        let own = self.clone();
        let patience = (session / PATIENCE_PART).min(self.connect_timeout);
        let started = spawn("portalock-check", move || {
            let id = own.run(None, Via::Background { patience, login: None }, &ask_master_id);
            lock(&own.master_check).end(id.ok().flatten(), Instant::now());
        });
        if started.is_err() {
            lock(&self.master_check).end(None, Instant::now());
        }
    }
}
