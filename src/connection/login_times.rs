//! Estimates how long a login to one server takes while other logins do not delay it.

use std::time::{Duration, Instant};

use super::queue_flow::QueueFlow;

/// The expected time of a login until the client's first one has succeeded.
const FIRST_GUESS: Duration = Duration::from_millis(300);
/// A login is *late* once it has taken twice the expected time, but it always gets this much extra.
const LEAST_MARGIN: Duration = Duration::from_millis(20);
/// The most extra time. At this delay, even a client that badly needs connections backs off. It is
/// less than a step of a first attempt with the default options.
pub(super) const TOLERABLE_DELAY: Duration = Duration::from_millis(200);
/// The most round trips of a login: one for TCP, two for TLS 1.2, and one for `HELLO`.
const ROUND_TRIPS: u32 = 4;
/// Logins that stay late, or early, for this long are not an accident.
const LASTING: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct LoginTimes {
    fastest: Option<Duration>,
    /// Replaces `fastest` while logins are slow for another reason than their number. The server
    /// may have moved away behind a proxy, be slow to authenticate, or work on long commands.
    raised: Option<Raised>,
    pub(super) slow_spell: Option<SlowSpell>,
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
    /// When a login last took at least half of this time.
    confirmed_at: Instant,
}

/// A time in which requests have waited in the queue, and all logins have still been about equally
/// late.
pub(super) struct SlowSpell {
    since: Instant,
    /// The queue's flow at that time.
    flow: QueueFlow,
    fastest: Duration,
}

impl LoginTimes {
    pub(super) fn for_other_server(&self) -> Self {
        Self { guess: self.known(), ..Self::default() }
    }

    /// Notes a login that the server has answered.
    pub(super) fn note_login(&mut self, took: Duration, now: Instant) {
        self.fastest = Some(self.fastest.unwrap_or(took).min(took));
        let Some(raised) = &mut self.raised else { return };
        if took * 2 >= raised.time {
            raised.confirmed_at = now;
        }
        if is_surge(took, raised.time) || raised.confirmed_at + LASTING <= now {
            self.raised = None;
        }
    }

    /// Adds a late login to the slow spell. Returns whether that has raised the expected time.
    /// `is_proof` says that the queue needs the login, and that no other one has delayed it.
    pub(super) fn extend_slow_spell(
        &mut self,
        took: Duration,
        is_proof: bool,
        flow: QueueFlow,
        now: Instant,
    ) -> bool {
        // If the logins get clearly faster, holding back helps.
        self.slow_spell
            .take_if(|spell| took * 4 < spell.fastest * 3 || is_surge(took, spell.fastest));
        let spell = self.slow_spell.get_or_insert(SlowSpell { since: now, flow, fastest: took });
        spell.fastest = spell.fastest.min(took);
        let length = now - spell.since;
        // The logins that began before the spell's first answer may all have met one stall.
        let is_proven = is_proof && took <= length;
        // Once the clients hold back, a backlog of logins is gone after one login's time.
        let outlasts_backlog = length >= LASTING.max(spell.fastest * 3);
        let rises = is_proven || (outlasts_backlog && flow.since(spell.flow).falls_behind());
        if rises {
            self.raised = Some(Raised { time: spell.fastest, confirmed_at: now });
        }
        if rises || outlasts_backlog {
            self.slow_spell = None;
        }
        rises
    }

    pub(super) fn is_late(&self, took: Duration) -> bool {
        // Behind long commands, a login waits for one of them or for two.
        let most = if self.raised.is_some() { Duration::MAX } else { TOLERABLE_DELAY };
        took >= self.expected() + self.expected().clamp(LEAST_MARGIN, most)
    }

    pub(super) fn is_tolerable(&self, took: Duration) -> bool {
        took < self.expected() + TOLERABLE_DELAY
    }

    fn known(&self) -> Option<Duration> {
        self.raised.map(|raised| raised.time).or(self.fastest).or(self.guess)
    }

    pub(super) fn expected(&self) -> Duration {
        self.known().unwrap_or(FIRST_GUESS).max(self.round_trip * ROUND_TRIPS)
    }
}

/// An overload can look like a slow server, but it shows once more logins make it much worse. The
/// client would keep it going if it went on expecting the longer time.
fn is_surge(took: Duration, before: Duration) -> bool {
    took > before * 3
}
