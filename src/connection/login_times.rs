//! Estimates how long a login to one server takes while other logins do not delay it.

use std::time::Duration;

use crate::protocol::Mutant;

/// The expected time of a login until the client's first one has succeeded.
const FIRST_GUESS: Duration = Duration::from_millis(300);
/// A login is *late* once it has taken twice the expected time, but it always gets this much extra.
const LEAST_MARGIN: Duration = Duration::from_millis(20);
/// The most extra time. At this delay, even a client that badly needs connections backs off. It is
/// less than a step of a first attempt with the default options.
pub(super) const TOLERABLE_DELAY: Duration = Duration::from_millis(200);
/// The most round trips of a login: one for TCP, two for TLS 1.2, and one for `HELLO`.
const ROUND_TRIPS: u32 = 4;
/// So many logins are a pattern, and not an accident.
pub(super) const MANY_LOGINS: usize = 8;
/// Under load, a login may cost this many times as much as the fastest one took. A server whose
/// processor time is rationed is fast only until it has used its ration.
const SLOWDOWN: f64 = 8.0;

#[derive(Default)]
pub(super) struct LoginTimes {
    fastest: Option<Duration>,
    /// Like `fastest`, but it rises if logins become slow for another reason than their number.
    usual: Option<Duration>,
    /// The time at the client's previous server, which stands in until a login has succeeded here.
    guess: Option<Duration>,
    /// The round trip of the latest TCP handshake. The kernel of the server's host answers that, so
    /// it shows the distance even while Redis is overloaded. Behind a proxy, it shows only the
    /// distance to the proxy.
    pub(super) round_trip: Duration,
}

impl LoginTimes {
    pub(super) fn for_other_server(&self) -> Self {
        Self { guess: self.usual.or(self.guess), ..Self::default() }
    }

    /// Notes a login that the server has answered.
    pub(super) fn note_login(&mut self, took: Duration) {
        for time in [&mut self.fastest, &mut self.usual] {
            *time = Some(time.unwrap_or(took).min(took));
        }
    }

    /// Whether so many other logins can be the reason why one took this long.
    pub(super) fn could_delay(&self, logins: u64, took: Duration) -> bool {
        let cost = self.fastest.unwrap_or(took).as_secs_f64() * SLOWDOWN;
        let are_many = logins > MANY_LOGINS as u64 && logins as f64 * cost > took.as_secs_f64();
        are_many && !Mutant::IgnoreOtherLogins.is_on()
    }

    /// Notes how long a login takes at present without competition.
    pub(super) fn expect(&mut self, time: Duration) {
        self.usual = Some(time);
    }

    pub(super) fn is_late(&self, took: Duration) -> bool {
        took >= self.expected() + self.expected().clamp(LEAST_MARGIN, TOLERABLE_DELAY)
    }

    pub(super) fn is_tolerable(&self, took: Duration) -> bool {
        took < self.expected() + TOLERABLE_DELAY
    }

    fn expected(&self) -> Duration {
        self.usual.or(self.guess).unwrap_or(FIRST_GUESS).max(self.round_trip * ROUND_TRIPS)
    }
}
