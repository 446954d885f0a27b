//! Estimates how long a login to one server takes while other logins do not delay it.

use std::time::{Duration, Instant};

use super::queue_flow::QueueFlow;
use crate::protocol::Mutant;

/// The expected time of a login until the client's first one has succeeded.
const FIRST_GUESS: Duration = Duration::from_millis(300);
/// A login is *late* once it has taken twice the expected time, but it always gets this much extra.
const LEAST_MARGIN: Duration = Duration::from_millis(20);
/// A delay that harms few acquires, because it is less than a step of a first attempt with the
/// default options. A login gets no more extra time than this, unless the expected time is raised.
pub(super) const TOLERABLE_DELAY: Duration = Duration::from_millis(200);
/// The most round trips of a login: one for TCP, two for TLS 1.2, and one for `HELLO`.
const ROUND_TRIPS: u32 = 4;
/// So few logins are never the cause of a delay. With RESP2, each login counts twice.
const FEW_LOGINS: u64 = 4;
/// Logins do not overload a server while they take less than this share of its time.
const HARMLESS_SHARE: f64 = 0.25;
/// Logins that stay late, or early, for this long are not an accident.
const LASTING: Duration = Duration::from_secs(1);
/// How long a slow spell has to last for each login that may have delayed its latest one.
const PATIENCE_PER_LOGIN: Duration = Duration::from_millis(25);
/// More logins than this prolong a spell no further, because other programs may simply connect often.
const LARGE_CROWD: u64 = 120;

/// A login that the server has answered.
#[derive(Clone, Copy)]
pub(super) struct AnsweredLogin {
    pub(super) took: Duration,
    /// How many logins of all its clients the server has accepted between the last answer before
    /// this login and its own, if it tells that.
    pub(super) ahead: Option<u64>,
    /// Whether a login that began later was answered in less than half the time. A server works
    /// through its backlog in order, so this one was slow for another reason.
    pub(super) is_outlier: bool,
    /// Whether a lock was granted meanwhile in a small part of this time, on another connection.
    pub(super) has_quick_grant: bool,
    /// The queue's flow during the login.
    pub(super) flow: QueueFlow,
}

#[derive(Default)]
pub(super) struct LoginTimes {
    fastest: Option<Duration>,
    /// Replaces `fastest` while logins are slow for another reason than their number. The server
    /// may have moved away behind a proxy, be slow to authenticate, or work on long commands.
    raised: Option<Raised>,
    slow_spell: Option<SlowSpell>,
    /// When the newest of the answered logins began, and how long it took.
    newest: Option<(Instant, Duration)>,
    /// The time at the client's previous server, which stands in until a login has succeeded here.
    guess: Option<Duration>,
    /// The round trip of the latest TCP handshake. The kernel of the server's host answers that, so
    /// it shows the distance even while Redis is overloaded. Behind a proxy, it shows only the
    /// distance to the proxy.
    pub(super) round_trip: Duration,
}

#[derive(Clone, Copy)]
struct Raised {
    time: Duration,
    /// The moving average of the logins since, so that a single one changes little.
    recent: Duration,
    /// The same without the outliers.
    recent_in_order: Duration,
    /// When a login, or that average, last took at least half of the raised time.
    confirmed_at: Instant,
}

/// A time in which requests have waited in the queue, and the late logins have not got faster.
struct SlowSpell {
    since: Instant,
    /// The queue's flow at that time.
    flow: QueueFlow,
    fastest: Duration,
    /// Includes the spells that this one has replaced. Otherwise uneven logins would start one spell
    /// after the other.
    slowest: Duration,
    total: Duration,
    logins: u32,
    /// Whether a login that began during the spell was an outlier.
    has_outlier: bool,
    /// Whether the latest login was late although it began during the spell. The earlier ones may
    /// all have met one stall.
    is_confirmed: bool,
}

impl LoginTimes {
    pub(super) fn for_other_server(&self) -> Self {
        Self { guess: self.known(), ..Self::default() }
    }

    /// Notes when an answered login began. Returns whether it is an
    /// [outlier](AnsweredLogin::is_outlier).
    pub(super) fn note_order(&mut self, begun: Instant, took: Duration) -> bool {
        let later = self.newest.filter(|(newest, _)| begun < *newest);
        self.newest = later.or(Some((begun, took)));
        later.is_some_and(|(_, its_time)| took > its_time * 2)
    }

    /// Notes a login that the server has answered.
    pub(super) fn note_login(&mut self, login: AnsweredLogin, now: Instant) {
        let took = login.took;
        self.fastest = Some(self.fastest.unwrap_or(took).min(took));
        let is_late = self.is_late(took);
        if let Some(spell) = &mut self.slow_spell {
            spell.is_confirmed &= is_late;
        }
        let Some(raised) = &mut self.raised else { return };
        if took.max(raised.recent) * 2 >= raised.time {
            raised.confirmed_at = now;
        }
        raised.recent = (raised.recent * 3 + took) / 4;
        if !login.is_outlier {
            raised.recent_in_order = (raised.recent_in_order * 3 + took) / 4;
        }
        // An overload can look like a slow server, but it shows once more logins make it worse. The
        // client would keep it going if it went on expecting the longer time.
        let is_worse = raised.recent_in_order > raised.time * 3 / 2 + TOLERABLE_DELAY;
        if is_worse || raised.confirmed_at + LASTING <= now {
            self.raised = None;
        }
    }

    /// Adds a late login to the slow spell. Returns whether that has raised the expected time.
    /// `flow` is the queue's flow up to now.
    pub(super) fn extend_slow_spell(
        &mut self,
        login: AnsweredLogin,
        flow: QueueFlow,
        now: Instant,
    ) -> bool {
        let took = login.took;
        let is_needed = self.is_needed(login);
        let slowest = self.slow_spell.as_ref().map_or(took, |spell| spell.slowest.max(took));
        // If the logins get clearly faster, holding back helps. A much slower one has met a stall.
        self.slow_spell.take_if(|spell| {
            took * 4 < spell.fastest * 3 || took > spell.slowest * 3 + TOLERABLE_DELAY
        });
        let spell = self.slow_spell.get_or_insert(SlowSpell {
            since: now,
            flow,
            fastest: took,
            slowest,
            total: Duration::ZERO,
            logins: 0,
            has_outlier: false,
            is_confirmed: false,
        });
        spell.fastest = spell.fastest.min(took);
        spell.slowest = slowest;
        spell.total += took;
        spell.logins += 1;
        let average = spell.total / spell.logins;
        let length = now - spell.since;
        spell.is_confirmed = took <= length;
        spell.has_outlier |= login.is_outlier && spell.is_confirmed;
        let is_proven = is_needed && spell.is_confirmed;
        // Once the clients hold back, a backlog is gone after one login's time. But some clients of
        // a fleet may not hold back yet, so the more logins there are, the longer this waits.
        let crowd = PATIENCE_PER_LOGIN * login.ahead.unwrap_or(0).min(LARGE_CROWD) as u32;
        let outlasts_backlog = length >= LASTING.max(average * 3).max(crowd);
        let flow = flow.since(spell.flow);
        // Logins that are much slower than the spell's fastest have probably met a growing backlog.
        let is_steady = spell.has_outlier || average < spell.fastest * 2 + TOLERABLE_DELAY;
        let is_plausible = flow.falls_behind() && is_steady;
        // A server that the locks themselves overload is steady too, and each further connection
        // makes it slower. But it still serves a good part of the requests, it answers in order, and
        // its grants are as slow as its logins.
        let is_no_overload = flow.is_badly_starved()
            || spell.has_outlier
            || login.has_quick_grant
            || Mutant::AdmitDuringOverload.is_on();
        let rises = is_proven
            || (outlasts_backlog && is_plausible && is_no_overload && login.flow.falls_behind());
        if rises {
            // The average of an unsteady spell can be mostly a stall. A client that expected such a
            // time would admit enough logins to overload the server.
            let time = if is_steady { average } else { average.min(took) };
            self.raised =
                Some(Raised { time, recent: time, recent_in_order: time, confirmed_at: now });
        }
        if rises || (outlasts_backlog && !is_plausible) {
            self.slow_spell = None;
        }
        rises
    }

    /// Notes that nobody waits. A confirmed spell goes on unless releases have emptied the queue,
    /// because a client whose requests come in bursts would otherwise never see one last.
    pub(super) fn note_empty_queue(&mut self, flow: QueueFlow) {
        self.slow_spell
            .take_if(|spell| !spell.is_confirmed || !flow.since(spell.flow).falls_behind());
    }

    pub(super) fn has_slow_spell(&self) -> bool {
        self.slow_spell.is_some()
    }

    pub(super) fn end_slow_spell(&mut self) {
        self.slow_spell = None;
    }

    /// Drops the raised time and the spell.
    pub(super) fn forget_slowness(&mut self) {
        (self.raised, self.slow_spell) = (None, None);
    }

    /// Whether a login that has failed after this time may have timed out. A raised time can be so
    /// long that such a login is not even late.
    pub(super) fn is_overdue(&self, took: Duration) -> bool {
        self.is_late(took) || took >= self.expected() + TOLERABLE_DELAY
    }

    pub(super) fn is_late(&self, took: Duration) -> bool {
        took >= self.limit()
    }

    /// The time at which a login becomes late.
    pub(super) fn limit(&self) -> Duration {
        // Behind long commands, a login waits for one of them or for two.
        let most = if self.raised.is_some() { Duration::MAX } else { TOLERABLE_DELAY };
        self.expected() + self.expected().clamp(LEAST_MARGIN, most)
    }

    /// Whether the client badly lacks connections, and more logins would not delay each other. While
    /// releases serve most of the queue, each login takes the server's time from them.
    pub(super) fn is_needed(&self, login: AnsweredLogin) -> bool {
        self.is_undisturbed(login) && login.flow.is_starved()
    }

    /// Whether the logins ahead of this one are too few to have delayed it.
    pub(super) fn is_undisturbed(&self, AnsweredLogin { took, ahead, .. }: AnsweredLogin) -> bool {
        let Some(ahead) = ahead else { return false };
        // A login cannot cost the server more time than the fastest one has taken. That may have
        // changed since, so a long delay is never put down to another cause in this way.
        let cost = self.fastest.unwrap_or(took);
        let share = ahead as f64 * cost.div_duration_f64(took);
        ahead <= FEW_LOGINS || (share < HARMLESS_SHARE && took < cost + TOLERABLE_DELAY * 2)
    }

    fn known(&self) -> Option<Duration> {
        self.raised.map(|raised| raised.time).or(self.fastest).or(self.guess)
    }

    pub(super) fn expected(&self) -> Duration {
        self.known().unwrap_or(FIRST_GUESS).max(self.round_trip * ROUND_TRIPS)
    }
}
