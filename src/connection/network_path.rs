//! Tells a stale connection from a slow server. A NAT or a load balancer can drop unused connections silently. A connection is
//! stale if a newer one logs in while it still waits for its reply. A *trial* connection is opened only for that test. If an
//! attempt gives up before the test ends, the older unused connections are replaced on suspicion, at most once in 5 s. All times
//! are uptimes.

use std::time::Duration;

/// The least time between two trial connections. Once a connection has proved stale, the next trial may follow at once.
const TRIAL_SPACING: Duration = Duration::from_secs(5);
/// The least time between two replacements of unused connections on suspicion. This limits the extra load on a slow server.
const SUSPICION_SPACING: Duration = Duration::from_secs(5);
/// After a new connection has logged in, an older one still gets the duration of that login plus this margin for its reply.
const MARGIN: Duration = Duration::from_millis(20);

/// What the connections of a client have shown of the path to one address.
#[derive(Default)]
pub(super) struct NetworkPath {
    /// The start of the latest successful login. A command that was sent earlier and still has no reply shows a stale connection.
    overtaken_before: Duration,
    /// A recent login. Its start becomes `overtaken_before` once the older connections have had time for their replies: see
    /// `MARGIN`.
    pending: Option<RecentLogin>,
    next_trial: Duration,
    next_suspicion: Duration,
    stale_before: Duration,
}

struct RecentLogin {
    begun: Duration,
    counts_from: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Staleness {
    Stale,
    /// The caller has to open a trial connection.
    NeedsTrial,
    Unknown,
}

impl NetworkPath {
    pub(super) fn note_login(&mut self, begun: Duration, now: Duration) {
        self.advance(now);
        self.pending.get_or_insert(RecentLogin {
            begun,
            counts_from: now + now.saturating_sub(begun) + MARGIN,
        });
    }

    fn advance(&mut self, now: Duration) {
        if let Some(login) = self.pending.take_if(|login| login.counts_from <= now) {
            self.overtaken_before = self.overtaken_before.max(login.begun);
        }
    }

    /// Judges a connection that sent a command at the uptime `asked`, and has received nothing since.
    pub(super) fn judge(&mut self, asked: Duration, now: Duration) -> Staleness {
        self.advance(now);
        if asked < self.overtaken_before {
            (self.stale_before, self.next_trial) = (self.stale_before.max(asked), now);
            return Staleness::Stale;
        }
        // A login that began before the command proves nothing. Drop it, so that a trial's login can take its place.
        self.pending.take_if(|login| login.begun <= asked && self.next_trial <= now);
        if now < self.next_trial || self.pending.is_some() {
            return Staleness::Unknown;
        }
        self.next_trial = now + TRIAL_SPACING;
        Staleness::NeedsTrial
    }

    /// Notes that an attempt gave up before it was known whether its connection is stale. The next attempt may be just as short,
    /// so it must not take a connection that was already unused at the uptime `asked`.
    pub(super) fn suspect(&mut self, asked: Duration, now: Duration) {
        if self.next_suspicion <= now {
            self.stale_before = self.stale_before.max(asked);
            self.next_suspicion = now + SUSPICION_SPACING;
        }
    }

    /// Whether the network has probably dropped a connection that was last used at this uptime.
    pub(super) fn has_forgotten(&self, used: Duration) -> bool {
        used < self.stale_before
    }
}

#[test]
fn only_a_later_login_makes_a_connection_stale() {
    let (mut path, ms) = (NetworkPath::default(), Duration::from_millis);
    path.note_login(ms(0), ms(900));
    assert_eq!(path.judge(ms(1_000), ms(1_200)), Staleness::NeedsTrial);
    assert!((0..1_000).all(|at| path.judge(ms(1_000 + at), ms(1_200 + at)) == Staleness::Unknown));
    path.note_login(ms(1_200), ms(2_200));
    assert_eq!(path.judge(ms(1_000), ms(3_200)), Staleness::Unknown);
    assert!(!path.has_forgotten(ms(900)));
    assert_eq!(path.judge(ms(1_000), ms(3_200) + MARGIN), Staleness::Stale);
    assert!(path.has_forgotten(ms(900)) && !path.has_forgotten(ms(1_100)));
    assert_eq!(path.judge(ms(3_100), ms(3_300)), Staleness::NeedsTrial);
}

#[test]
fn attempts_that_keep_giving_up_seldom_replace_the_pool() {
    let (mut path, ms) = (NetworkPath::default(), Duration::from_millis);
    (1_000..6_000).for_each(|asked| path.suspect(ms(asked), ms(asked + 100)));
    assert!(path.has_forgotten(ms(999)) && !path.has_forgotten(ms(1_000)));
    path.suspect(ms(6_000), ms(6_100));
    assert!(path.has_forgotten(ms(5_999)));
}
