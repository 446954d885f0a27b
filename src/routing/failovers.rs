//! How long a failover takes with sentinels or in a cluster, and the timeouts and reservation times that follow from it for
//! locks with `reconnect`.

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

/// The default of `down-after-milliseconds` in Redis. The client assumes it if the sentinels do not report their setting.
const DOWN_AFTER: Duration = Duration::from_secs(30);

/// The time allowed for electing a new master once the old one counts as down, and for the client to hear of the result.
const ELECTION_TIME: Duration = Duration::from_secs(3);

/// A holder renews its reservation more often if its session timeout barely outlasts a failover. That rule never shortens the
/// interval below this.
const SHORTEST_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time between two renewals if the session timeout is derived from a setting of the servers. An operator may lower
/// that setting during a hold, and even the shortest session timeout that results has to leave time for one more renewal.
const LONGEST_RENEWAL_INTERVAL: Duration = Duration::from_secs(3);

impl Target {
    /// The session timeout, grace and health check interval of a lock. With `reconnect` they depend on how long a failover
    /// takes, so they are final only once [`knows_overlap`](Self::knows_overlap) is true. Warns once if a failover would end
    /// the hold.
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

    /// The URL's `max_pause`, if it applies to this lock. Locks without `reconnect` have no pause.
    fn max_pause_of(&self, options: &LockOptions) -> Option<MaxPause> {
        self.max_pause().filter(|_| options.reconnect)
    }

    /// Fails if the times of a lock do not fit into `max_pause`.
    pub(crate) fn check_times(&self, options: &LockOptions) -> Result<()> {
        self.max_pause_of(options)
            .map_or(Ok(()), |pause| pause.check(timeouts_within(pause, options)))
    }

    /// The default grace of the `portalock` command: `usual`, or less if that does not fit into the URL's `max_pause`.
    pub(crate) fn default_grace(&self, usual: Duration, session: Option<Duration>) -> Duration {
        self.max_pause().map_or(usual, |pause| pause.default_grace(usual, session))
    }

    /// The timeouts that follow from the lowest `down-after-milliseconds` or `cluster-node-timeout` that the servers report
    /// now. `None` unless the lock's session timeout is derived from that setting. A holder has to adopt a lowered setting:
    /// after a failover, a new client may pause only for the shorter time, and take the lock.
    pub(crate) fn shortest_timeouts(&self, options: &LockOptions) -> Option<HoldTimeouts> {
        let silence = match &self.topology {
            _ if !options.follows_failovers() || self.max_pause().is_some() => None,
            Topology::Single(_) => None,
            Topology::Sentinel(_) => {
                self.router.sentinels(|routes| routes.votes.lowest_down_after(Instant::now()))?
            }
            Topology::Cluster(_) => self.access.node_timeout.latest().map(silence_of_node),
        };
        Some(timeouts_for(options, silence?.min(MAX_SPAN) + ELECTION_TIME))
    }

    /// How long a reservation has to live, which is also how long a new master pauses before it makes any. The URL may ask for
    /// more; see [`least_reservation_time`](Self::least_reservation_time).
    pub(crate) fn needed_life(&self, timeouts: HoldTimeouts, options: &LockOptions) -> Duration {
        if self.max_pause().is_some() {
            // Earlier versions of the library refuse a URL with `max_pause`, so their longer time (see below) is not needed.
            return reservation_life(timeouts, VOUCHES_FOR);
        }
        let by_majority = self.counts_majority();
        let overlap = if by_majority { VOUCHES_FOR } else { self.overlap() };
        // The time must also cover holders that run an earlier version of the library. Those believe a single sentinel, and do
        // not derive their session timeout from the time of a failover.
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
                    + ELECTION_TIME
            }
            Topology::Cluster(_) => self.node_silence() + ELECTION_TIME,
        }
    }

    /// The session timeout that outlasts a failover, in whole seconds.
    pub(crate) fn session_for_failover(&self) -> Duration {
        session_for(self.failover_time())
    }

    /// For how long after a failover the old master may still make and renew reservations. With sentinels, this is the time for
    /// a client that believes a single one, and does not count a majority.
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

    /// Whether a lock with `reconnect` has what it needs from the topology: a cluster's node timeout is known, or the sentinels
    /// vouch for the known master. If not, the caller has to ask for a [`route`](Self::route).
    pub(crate) fn knows_overlap(&self) -> bool {
        self.is_direct() || self.router.lock().allows_reservations(Instant::now())
    }

    /// Whether reservations need a majority of the sentinels.
    pub(crate) fn counts_majority(&self) -> bool {
        self.sentinels().is_some()
            && self.router.sentinels(SentinelRoutes::counts_majority) == Some(true)
    }
}

/// How long a cluster node can take to notice that another has failed. It pings the other after half of the node timeout, and
/// then waits a whole timeout for the answer.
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
        every = every.min(LONGEST_RENEWAL_INTERVAL);
    }
    // An outage can begin just before a renewal, when one interval of the session timeout is already used up. So renew often
    // enough that the rest still outlasts the outage.
    let every = every.min(SHORTEST_RENEWAL_INTERVAL.max(timeout.saturating_sub(outage) / 2));
    HoldTimeouts::Session { timeout, grace, every }
}
