//! Judges what `min-replicas-to-write` means for holds with `reconnect`. A master that refuses
//! writes renews no reservation.

use std::time::Duration;

use super::ask::{info_fields, questions};
use super::finding::Finding;
use super::seen::{Reading, number};
use crate::base::error::Result;
use crate::redis::server::BlockingConnection;
use crate::routing::Target;

const NAME: &str = "min-replicas-to-write";

/// The shortest `max_pause` whose default session timeout outlasts a replica's synchronisation,
/// which Redis delays by 5 s (`repl-diskless-sync-delay`). `portalock run` needs more for the same
/// session timeout, because it keeps half for its grace.
const LEAST_MAX_PAUSE: Duration = Duration::from_secs(12);
const LEAST_OF_COMMAND: Duration = Duration::from_secs(21);

/// What a master needs of its replicas before it accepts writes.
pub(super) struct Replicas {
    /// The setting, if the user may read it.
    least: Option<u64>,
    connected: Option<u64>,
    /// Whether the master refuses writes without replicas.
    pub(super) are_needed: bool,
}

impl Replicas {
    pub(super) fn ask(connection: &mut BlockingConnection, config: &Reading) -> Result<Self> {
        let text = questions(connection, [&["INFO", "replication"][..]])?.remove(0).text();
        let info = info_fields(&text.unwrap_or_default());
        Ok(Self {
            least: config.as_ref().ok().and_then(|config| number(config, NAME)),
            connected: number(&info, "connected_slaves"),
            // The server has this field only while the setting is in force, so a user without
            // `CONFIG GET` can tell too.
            are_needed: info.contains_key("min_slaves_good_slaves"),
        })
    }

    /// A finding if the master would refuse writes as soon as one replica is down.
    pub(super) fn of_spare(&self) -> Option<Finding> {
        let least = self.least.filter(|least| *least > 0)?;
        self.connected.is_none_or(|connected| connected <= least).then(|| {
            Finding::warning(
                NAME,
                format!("{least}, and the master has no replica to spare"),
                "while a replica is down, as after each failover, the master renews no \
                 reservation: holders with reconnect lose their locks after their session timeout",
                "CONFIG SET min-replicas-to-write 0, or add a replica",
            )
        })
    }

    /// A finding if `max_pause` leaves holders too little time to wait until a new master has a
    /// replica.
    pub(super) fn of_max_pause(&self, target: &Target) -> Option<Finding> {
        let max_pause = target.max_pause()?.span;
        if !self.are_needed || max_pause >= LEAST_OF_COMMAND {
            return None;
        }
        let of_command = LEAST_OF_COMMAND.as_secs();
        if max_pause >= LEAST_MAX_PAUSE {
            let found = format!(
                "with {NAME}, portalock run with its default timeouts needs \
                 max_pause={of_command} to outlast a planned failover"
            );
            return Some(Finding::fine("max_pause", found));
        }
        Some(Finding::warning(
            "max_pause",
            format!("{} is too short for a master with {NAME}", max_pause.as_secs_f64()),
            "a new master refuses writes until a replica has synchronised, so holders with \
             reconnect lose their locks even in a planned failover",
            &format!(
                "{}; for portalock run, use {of_command} or more for both, and still more if a large data set takes time to copy",
                target.steps_to_raise(LEAST_MAX_PAUSE)
            ),
        ))
    }
}
