//! What reservations have to know about the failovers of a topology.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::cluster::NODE_TIMEOUT;
use super::router::SentinelRoutes;
use super::target::{Target, Topology};
use crate::base::error::Result;
use crate::base::options::{LockOptions, MAX_SPAN};
use crate::protocol::{HoldTimeouts, reservation_life};
use crate::redis::reservations::{MaxPause, VOUCHES_FOR};

/// How late the timers of a node may run.
const NODE_SLACK: Duration = Duration::from_millis(500);

/// The default of `down-after-milliseconds`. It stands in for that of sentinels that do not tell.
const DOWN_AFTER: Duration = Duration::from_secs(30);

/// How long an election takes, and its news.
const ELECTION: Duration = Duration::from_secs(3);

/// The shortest time between two renewals for the sake of a failover.
const BRISK: Duration = Duration::from_secs(1);

/// The longest one for a session that follows a setting. The shortest such session leaves time for one more renewal.
const ALERT: Duration = Duration::from_secs(3);

impl Target {
    /// The times by which a lock is held. With `reconnect` they need [`knows_overlap`](Self::knows_overlap).
    pub(crate) fn timeouts(&self, options: &LockOptions) -> HoldTimeouts {
        if let Some(max_pause) = self.max_pause_of(options) {
            return timeouts_within(max_pause, options);
        }
        let outage = if options.reconnect { self.failover_time() } else { Duration::ZERO };
        if outage.is_zero() {
            return options.timeouts();
        }
        let (timeouts, enough) = (timeouts_for(options, outage), session_for(outage));
        let timeout = timeouts.certain_for();
        let is_new = || !self.has_warned.load(Ordering::Relaxed) && self.knows_overlap();
        if timeout < enough && is_new() && !self.has_warned.swap(true, Ordering::Relaxed) {
            log::warn!(
                target: "portalock::setup", session_timeout_ms = timeout.as_millis();
                "a failover can take {} s and then ends the hold: set session_timeout to {} s, or leave it unset",
                outage.as_millis().div_ceil(1_000), enough.as_secs()
            );
        }
        timeouts
    }

    /// The parameter `max_pause` of the URL.
    pub(crate) fn max_pause(&self) -> Option<MaxPause> {
        self.sentinels()?.max_pause
    }

    /// Locks without `reconnect` have no pause, so the parameter does not concern them.
    fn max_pause_of(&self, options: &LockOptions) -> Option<MaxPause> {
        self.max_pause().filter(|_| options.reconnect)
    }

    /// Fails if the times of a lock do not fit into `max_pause`.
    pub(crate) fn check_times(&self, options: &LockOptions) -> Result<()> {
        self.max_pause_of(options)
            .map_or(Ok(()), |pause| pause.check(timeouts_within(pause, options)))
    }

    /// The grace of the command, whose `usual` one may not fit into `max_pause`.
    pub(crate) fn default_grace(&self, usual: Duration, session: Option<Duration>) -> Duration {
        self.max_pause().map_or(usual, |pause| pause.default_grace(usual, session))
    }

    /// The times by the lowest setting that the servers tell now, if the session follows one. A new client may pause only for those.
    pub(crate) fn shortest_timeouts(&self, options: &LockOptions) -> Option<HoldTimeouts> {
        let silence = match &self.topology {
            _ if !options.follows_failovers() || self.max_pause().is_some() => None,
            Topology::Single(_) => None,
            Topology::Sentinel(_) => {
                self.router.sentinels(|routes| routes.votes.lowest_down_after(Instant::now()))?
            }
            Topology::Cluster(_) => self.access.node_timeout.latest().map(silence_of_node),
        };
        Some(timeouts_for(options, silence?.min(MAX_SPAN) + ELECTION))
    }

    /// How long a reservation has to live, and a new master has to make none. The URL may ask for more.
    pub(crate) fn needed_life(&self, timeouts: HoldTimeouts, options: &LockOptions) -> Duration {
        if self.max_pause().is_some() {
            // Earlier versions refuse this URL.
            return reservation_life(timeouts, VOUCHES_FOR);
        }
        let by_majority = self.counts_majority();
        let overlap = if by_majority { VOUCHES_FOR } else { self.overlap() };
        // Members of earlier versions believe one sentinel, and their session does not follow the topology.
        let earlier = reservation_life(options.timeouts(), self.overlap());
        reservation_life(timeouts, overlap).max(earlier)
    }

    /// The longer one of the parameters `reservation_time` and `max_pause` of the URL, or zero.
    pub(crate) fn least_reservation_time(&self) -> Duration {
        self.reservation_times.least()
    }

    /// How long there may be no master after one has failed. Zero for a plain URL.
    pub(crate) fn failover_time(&self) -> Duration {
        match &self.topology {
            Topology::Single(_) => Duration::ZERO,
            Topology::Sentinel(_) => {
                self.router.sentinels(SentinelRoutes::down_after).flatten().unwrap_or(DOWN_AFTER)
                    + ELECTION
            }
            Topology::Cluster(_) => self.node_silence() + ELECTION,
        }
    }

    /// The session timeout that outlasts a failover, in whole seconds.
    pub(crate) fn session_for_failover(&self) -> Duration {
        session_for(self.failover_time())
    }

    /// For how long after a failover the old master may still make and renew reservations, if no majority of sentinels
    /// says otherwise.
    pub(crate) fn overlap(&self) -> Duration {
        match &self.topology {
            Topology::Single(_) => Duration::ZERO,
            Topology::Sentinel(_) => {
                self.router.sentinels(SentinelRoutes::overlap_by_one).unwrap_or_default()
            }
            Topology::Cluster(_) => self.node_silence() + NODE_SLACK,
        }
    }

    fn node_silence(&self) -> Duration {
        let first = self.router.lock().cluster().and_then(|cluster| cluster.node_timeout);
        let latest = self.access.node_timeout.latest().unwrap_or_default();
        silence_of_node(latest.max(first.unwrap_or(NODE_TIMEOUT)))
    }

    /// Whether the times of a failover are known, and the sentinels vouch for the known master. If not, the caller has to
    /// ask for a [`route`](Self::route).
    pub(crate) fn knows_overlap(&self) -> bool {
        self.is_direct() || self.router.lock().allows_reservations(Instant::now())
    }

    /// Whether reservations need a majority of the sentinels.
    pub(crate) fn counts_majority(&self) -> bool {
        self.sentinels().is_some()
            && self.router.sentinels(SentinelRoutes::counts_majority) == Some(true)
    }
}

/// A node asks the others after half of the timeout, and gives up on them after the whole.
fn silence_of_node(timeout: Duration) -> Duration {
    timeout * 3 / 2
}

fn session_for(outage: Duration) -> Duration {
    Duration::from_secs((outage * 4 / 3).as_millis().div_ceil(1_000) as u64).min(MAX_SPAN)
}

fn timeouts_within(max_pause: MaxPause, options: &LockOptions) -> HoldTimeouts {
    options.timeouts_with_session(max_pause.default_session(options.grace_period()))
}

fn timeouts_for(options: &LockOptions, outage: Duration) -> HoldTimeouts {
    let timeouts = options.timeouts_with_default(session_for(outage));
    let HoldTimeouts::Session { timeout, grace, mut every } = timeouts else { return timeouts };
    if options.follows_failovers() {
        every = every.min(ALERT);
    }
    // An outage can begin just before a renewal, and then has only the rest of the session.
    let every = every.min(BRISK.max(timeout.saturating_sub(outage) / 2));
    HoldTimeouts::Session { timeout, grace, every }
}
