//! Says how long an acquire with `reconnect` would wait for a new master, now and after the next
//! failover. A pause ends by itself, so these findings are all rated as fine.

use std::time::{Duration, Instant};

use super::finding::Finding;
use super::replicas::Replicas;
use super::seen::span;
use crate::base::error::Result;
use crate::base::options::LockOptions;
use crate::observe::Pause;
use crate::protocol::Names;
use crate::redis::server::{BlockingConnection, DEMOTED_WITHIN};
use crate::routing::Target;

/// The default of both `--session-timeout` and `--grace` of `portalock run`.
const OF_COMMAND: Duration = Duration::from_secs(10);

/// How long a failover takes with sentinels whose `down-after-milliseconds` is 5000, and in a
/// cluster whose `cluster-node-timeout` is 5000. If failovers take longer than this, the doctor
/// advises setting that value to 5000.
const QUICK_SENTINELS: Duration = Duration::from_secs(8);
const QUICK_CLUSTER: Duration = Duration::from_millis(10_500);

/// The shortest `max_pause` in whole seconds with which the default session timeout is at least
/// 4 s, both in the library and in `portalock run`.
const SUGGESTED_MAX_PAUSE: Duration = Duration::from_secs(8);

/// How long a new master pauses: for a lock with the caller's options, and for `portalock run` with
/// its default grace.
pub(super) struct Lengths {
    own: Duration,
    of_command: Duration,
    /// Whether the pause is longer because sentinels watch a server that the URL names directly.
    is_extended: bool,
}

impl Lengths {
    /// Call this after `target` has found the master, because only then does it know how long a
    /// failover takes.
    pub(super) fn new(
        target: &Target,
        options: &LockOptions,
        hidden_sentinels: i64,
    ) -> Result<Self> {
        let least = target.least_reservation_time();
        let is_extended = hidden_sentinels > 0;
        let extension = if is_extended { DEMOTED_WITHIN } else { Duration::ZERO };
        let length = |options: &mut LockOptions| {
            let options = options.reconnect(true);
            let needed = target.needed_life(target.timeouts(options), options);
            least.max(needed + extension)
        };
        let grace = target.default_grace(OF_COMMAND, options.session_timeout);
        let of_command =
            length(options.clone().raise_default_session_timeout(OF_COMMAND).grace(grace)?);
        Ok(Self { own: length(&mut options.clone()), of_command, is_extended })
    }

    /// What has to go with each advice that shortens the pause. Holders that still run with the old
    /// URL need the old pause.
    pub(super) fn precaution(&self) -> String {
        let seconds = self.own.max(self.of_command).as_millis().div_ceil(1_000);
        format!(
            "until all clients have restarted with this change, also set reservation_time={seconds}"
        )
    }
}

/// Says how long the pause after the next failover will be, and what would shorten it.
pub(super) fn of_next_failover(target: &Target, lengths: &Lengths) -> Finding {
    let mut remedies = Vec::new();
    if lengths.is_extended {
        remedies.push("use redis-sentinel:// with down-after-milliseconds 5000");
    }
    if target.sentinels().is_some() {
        if target.failover_time() > QUICK_SENTINELS {
            remedies.push("set down-after-milliseconds to 5000");
        }
        if !target.counts_majority() {
            remedies.push("name all sentinels in the URL");
        }
    } else if target.failover_time() > QUICK_CLUSTER {
        remedies.push("set cluster-node-timeout to 5000");
    }
    let advice = if target.max_pause().is_some_and(|pause| pause.span == lengths.own) {
        "max_pause in the URL sets this recovery pause".to_owned()
    } else if lengths.own == target.least_reservation_time() {
        "reservation_time in the URL sets this recovery pause".to_owned()
    } else if remedies.is_empty() {
        "this recovery pause grows with session_timeout and grace".to_owned()
    } else if lengths.is_extended || (target.sentinels().is_some() && !target.counts_majority()) {
        // These remedies change the URL. Running holders follow a changed setting of the servers,
        // but not a changed URL.
        format!(
            "to shorten this recovery pause, {}; {}",
            remedies.join(", and "),
            lengths.precaution()
        )
    } else {
        format!("to shorten this recovery pause, {}", remedies.join(", and "))
    };
    let found = format!(
        "a new master will grant no lock with reconnect for {}, and for {} to portalock run with \
         its default grace period; {advice}",
        span(lengths.own),
        span(lengths.of_command)
    );
    Finding::fine("next failover", found)
}

/// Suggests `max_pause` if that would at least halve the pause, and holds would still outlast a
/// planned failover.
pub(super) fn offer_of_max_pause(
    target: &Target,
    lengths: &Lengths,
    replicas: &Replicas,
) -> Option<Finding> {
    let helps = target.sentinels().is_some()
        && target.max_pause().is_none()
        && !replicas.are_needed
        && lengths.own >= 2 * SUGGESTED_MAX_PAUSE;
    helps.then(|| {
        let found = format!(
            "max_pause={} in a URL with all sentinels would shorten the recovery pause and the \
             wait after a holder's crash to that many seconds, but holders could then lose their \
             locks if the master crashes; {}",
            SUGGESTED_MAX_PAUSE.as_secs(),
            lengths.precaution()
        );
        Finding::fine("max_pause", found)
    })
}

/// Says how long the next acquire would wait for the pause of the present master.
pub(super) fn of_master(
    connection: &mut BlockingConnection,
    target: &Target,
    names: &Names,
    lengths: &Lengths,
) -> Result<Option<Finding>> {
    let quorum = target.router.sentinels(|routes| routes.quorum(Instant::now())).flatten();
    let Some(age) = connection.age_of_master(names, quorum)? else { return Ok(None) };
    let [own, of_command] =
        [lengths.own, lengths.of_command].map(|length| length.saturating_sub(age));
    let says = |wait: Duration| {
        if wait.is_zero() {
            "does not wait".to_owned()
        } else {
            format!("waits up to {}", span(wait))
        }
    };
    let found = if own.max(of_command).is_zero() {
        "the server has been the master for long enough: an acquire with reconnect does not wait"
            .to_owned()
    } else {
        format!(
            "the server counts as a new master at this address, so the recovery pause applies: \
             the next acquire with reconnect {}, and portalock run with its default grace period \
             {}",
            says(own),
            says(of_command)
        )
    };
    Ok(Some(Finding::fine("pause", found)))
}

/// Reports the pause that `portalock holders` shows. It follows the times of the lock's own
/// clients, of which [`of_master`] knows nothing.
pub(super) fn of_record(name: &str, pause: Pause) -> Finding {
    let found = format!(
        "the server counts as a new master, so the recovery pause applies: {name:?} is paused for up to {}",
        span(pause.left)
    );
    Finding::fine("pause", found)
}

/// A finding if a member has stored a longer pause for this lock. Such a pause delays every client,
/// with or without `reconnect`.
pub(super) fn of_lock(name: &str, pause: Pause) -> Option<Finding> {
    let found = format!(
        "no client can acquire {name:?} for another {}, because the recovery pause was extended \
         so that a holder with longer timeouts can reconnect; if that holder has exited, \
         portalock evict ends the pause",
        span(pause.left)
    );
    pause.is_stored.then(|| Finding::fine("stored pause", found))
}
