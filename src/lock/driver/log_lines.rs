//! The log lines about one lock.

use std::fmt::Display;
use std::time::Instant;

use crate::connection::session::Obstacle;
use crate::lock::state::{NEW_MASTER, Notice};
use crate::protocol::HolderId;

/// The lock and the acquire that a line is about.
pub(super) struct LogSubject<'a> {
    pub(super) channel: &'a str,
    pub(super) id: Option<HolderId>,
    pub(super) owner: Owner,
}

/// Who has asked for a lock. The program may never hold what a composite has taken, so the grants,
/// releases and losses of parts are logged only at `debug`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Program,
    Set,
    /// The program does not know these locks, so their failures are logged at `debug`, too.
    Semaphore,
}

pub(super) fn log(notice: &Notice, subject: &LogSubject<'_>, pause_hint: &str) {
    let LogSubject { channel, id, owner } = *subject;
    let is_inner = owner != Owner::Program;
    let holder = id.as_ref().map_or(&"-" as &dyn Display, |id| id);
    match notice {
        Notice::Trouble(error) => {
            log::info!(channel, holder:%, state = "waiting", status:? = error.status(); "continuing after: {error}");
        }
        Notice::Stalled(error) => log::warn!(
            channel, holder:%, state = "waiting", status:? = error.status();
            "the server cannot be used, and the acquire keeps trying: {error}"
        ),
        Notice::Queued(ahead) => {
            log::debug!(channel, holder:%, state = "waiting", ahead; "others come first")
        }
        Notice::Silence(why) => {
            log::info!(target: "portalock::silence", channel, holder:%, state = "waiting"; "{why}");
        }
        Notice::Blocked(Obstacle::Period(until)) => log::info!(
            channel, holder:%, state = "waiting",
            wait_ms = until.saturating_duration_since(Instant::now()).as_millis();
            "a hold period keeps the lock taken"
        ),
        Notice::Unused if is_inner => {
            log::debug!(channel, holder:%, state = "released"; "inner lock: its hold period is removed");
        }
        Notice::Unused => {
            log::info!(channel, holder:%, state = "released"; "the lock was given up unused, so its hold period is removed");
        }
        Notice::Blocked(Obstacle::Pause(until)) => log::info!(
            target: "portalock::pause",
            channel, holder:%, state = "waiting",
            wait_ms = until.saturating_duration_since(Instant::now()).as_millis();
            "the server is in its recovery pause after a start or promotion, so that holders can reconnect{pause_hint}"
        ),
        Notice::NewMaster(until) => log::info!(
            target: "portalock::pause",
            channel, holder:%, state = "waiting",
            wait_ms = until.saturating_duration_since(Instant::now()).as_millis();
            "{NEW_MASTER}"
        ),
        Notice::Failed(error, _) if owner == Owner::Semaphore => {
            log::debug!(channel, holder:%, state = "failed", status:? = error.status(); "inner lock: {error}");
        }
        Notice::Failed(error, _) => {
            log::info!(channel, holder:%, state = "failed", status:? = error.status(); "{error}");
        }
        Notice::Granted { .. } if is_inner => {
            log::debug!(channel, holder:%, state = "held"; "inner lock: acquired");
        }
        Notice::Granted { waited, .. } => {
            let waited_ms = waited.map_or(0, |wait| wait.as_millis());
            log::info!(channel, holder:%, state = "held", waited_ms; "acquired");
        }
        Notice::Shortened(timeouts) => log::warn!(
            channel, holder:%, state = "held", session_timeout_ms = timeouts.timeout.as_millis();
            "the failover timeout of a sentinel or the cluster node was lowered, so this lock now \
             has a shorter session timeout"
        ),
        Notice::Verified => log::debug!(channel, holder:%, state = "held"; "a check has come back"),
        Notice::Suspended(cause) => log::warn!(
            channel, holder:%, state = "away", reason:? = cause.reason;
            "the lock needs another connection: {}", cause.message
        ),
        Notice::Resumed(away) => {
            log::warn!(channel, holder:%, state = "held", away_ms = away.as_millis(); "returned");
        }
        Notice::Released if is_inner => {
            log::debug!(channel, holder:%, state = "released"; "inner lock: released");
        }
        Notice::Released => {
            log::info!(channel, holder:%, state = "released"; "released")
        }
        Notice::Lost(loss) if is_inner => log::debug!(
            channel, holder:%, state = "lost", reason:? = loss.reason;
            "inner lock: lost: {}", loss.message
        ),
        Notice::Lost(loss) => log::error!(
            channel, holder:%, state = "lost", reason:? = loss.reason;
            "the lock is lost: {}", loss.message
        ),
        Notice::Reaped(_)
        | Notice::Renewed(_)
        | Notice::Limited(_)
        | Notice::Expired
        | Notice::Unheld
        | Notice::Period(_)
        | Notice::Orphaned(..) => {}
    }
}
