//! Tells a stale connection from a slow server. A NAT or a load balancer can forget unused connections without a word. The
//! evidence is a new connection that logs in while an older one still waits for its answer. All times are uptimes.
//! If an attempt gives up before there is evidence, the older unused connections are replaced on suspicion, at most once in 5 s.

use std::time::Duration;

/// The time between two trial connections, unless the first has exposed a stale one.
const TRIAL_SPACING: Duration = Duration::from_secs(5);
/// How often unused connections are given up without evidence. This and the trials are all that a slow server costs.
const SUSPICION_SPACING: Duration = Duration::from_secs(5);
/// How much later than a login an earlier answer may arrive, on top of the time that the login has taken.
const MARGIN: Duration = Duration::from_millis(20);

/// What the connections of a client have shown of the path to one address.
#[derive(Default)]
pub(super) struct NetworkPath {
    /// Commands from before this time have been overtaken by a login.
    overtaken_before: Duration,
    /// A login that counts when its margin is over.
    pending: Option<Login>,
    next_trial: Duration,
    next_suspicion: Duration,
    stale_before: Duration,
}

struct Login {
    begun: Duration,
    counts_from: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Stale,
    /// The caller has to open a trial connection.
    NeedsTrial,
    Unknown,
}

impl NetworkPath {
    pub(super) fn note_login(&mut self, begun: Duration, now: Duration) {
        self.advance(now);
        self.pending
            .get_or_insert(Login { begun, counts_from: now + now.saturating_sub(begun) + MARGIN });
    }

    fn advance(&mut self, now: Duration) {
        if let Some(login) = self.pending.take_if(|login| login.counts_from <= now) {
            self.overtaken_before = self.overtaken_before.max(login.begun);
        }
    }

    /// Judges a connection that has received nothing since it has `asked`.
    pub(super) fn judge(&mut self, asked: Duration, now: Duration) -> Finding {
        self.advance(now);
        if asked < self.overtaken_before {
            (self.stale_before, self.next_trial) = (self.stale_before.max(asked), now);
            return Finding::Stale;
        }
        // An older login is no evidence, and must not keep out that of a trial.
        self.pending.take_if(|login| login.begun <= asked && self.next_trial <= now);
        if now < self.next_trial || self.pending.is_some() {
            return Finding::Unknown;
        }
        self.next_trial = now + TRIAL_SPACING;
        Finding::NeedsTrial
    }

    /// Notes that an attempt has ended before either its answer or the evidence came. The next one may have no more time, so it
    /// must not take another connection that was unused when this one `asked`.
    pub(super) fn suspect(&mut self, asked: Duration, now: Duration) {
        if self.next_suspicion <= now {
            self.stale_before = self.stale_before.max(asked);
            self.next_suspicion = now + SUSPICION_SPACING;
        }
    }

    /// Whether a connection that was last used at this time probably shares the fate of a stale one.
    pub(super) fn has_forgotten(&self, used: Duration) -> bool {
        used < self.stale_before
    }
}

#[test]
fn only_a_later_login_makes_a_connection_stale() {
    let (mut path, ms) = (NetworkPath::default(), Duration::from_millis);
    path.note_login(ms(0), ms(900));
    assert_eq!(path.judge(ms(1_000), ms(1_200)), Finding::NeedsTrial);
    assert!((0..1_000).all(|at| path.judge(ms(1_000 + at), ms(1_200 + at)) == Finding::Unknown));
    path.note_login(ms(1_200), ms(2_200));
    assert_eq!(path.judge(ms(1_000), ms(3_200)), Finding::Unknown);
    assert!(!path.has_forgotten(ms(900)));
    assert_eq!(path.judge(ms(1_000), ms(3_200) + MARGIN), Finding::Stale);
    assert!(path.has_forgotten(ms(900)) && !path.has_forgotten(ms(1_100)));
    assert_eq!(path.judge(ms(3_100), ms(3_300)), Finding::NeedsTrial);
}

#[test]
fn attempts_that_keep_giving_up_seldom_replace_the_pool() {
    let (mut path, ms) = (NetworkPath::default(), Duration::from_millis);
    (1_000..6_000).for_each(|asked| path.suspect(ms(asked), ms(asked + 100)));
    assert!(path.has_forgotten(ms(999)) && !path.has_forgotten(ms(1_000)));
    path.suspect(ms(6_000), ms(6_100));
    assert!(path.has_forgotten(ms(5_999)));
}
