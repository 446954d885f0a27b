//! Estimates how long a login to one server takes while neither side is overloaded.

use std::time::Duration;

/// The expected time of a login until the client's first one has succeeded.
const FIRST_GUESS: Duration = Duration::from_millis(300);
/// A login is *late* once it has taken twice the expected time, but it always gets this much extra.
const LEAST_MARGIN: Duration = Duration::from_millis(20);
/// The most extra time. At this delay, even a client that badly needs connections backs off. It is
/// less than a step of a first attempt with the default options.
pub(super) const TOLERABLE_DELAY: Duration = Duration::from_millis(200);
/// The most round trips of a login: one for TCP, two for TLS 1.2, and one for `HELLO`.
const ROUND_TRIPS: u32 = 4;
/// So many late logins are a pattern, and not an accident.
pub(super) const MANY_LOGINS: usize = 8;

/// So many late *samples* in a row raise the expected time. Each rise doubles this number.
const SAMPLES: u32 = 4;

#[derive(Default)]
pub(super) struct LoginTimes {
    fastest: Option<Duration>,
    /// The time at the client's previous server, which stands in until a login has succeeded here.
    guess: Option<Duration>,
    /// The round trip of the latest TCP handshake. The kernel of the server's host answers that, so
    /// it shows the distance even while Redis is overloaded. Behind a proxy, it shows only the
    /// distance to the proxy.
    pub(super) round_trip: Duration,
    /// Replaces `fastest` while logins seem to be slow for another reason than their number.
    raised: Option<Duration>,
    /// How often the time was raised since requests began to queue.
    pub(super) rises: u32,
    /// The number of late samples in a row, and the longest of them.
    samples: (u32, Duration),
    /// How many logins in a row have been late in spite of `raised`, or would have been in time
    /// without it.
    contradictions: usize,
}

impl LoginTimes {
    pub(super) fn for_other_server(&self) -> Self {
        Self { guess: self.raised.or(self.fastest).or(self.guess), ..Self::default() }
    }

    /// Notes a login that the server has answered.
    pub(super) fn note_login(&mut self, took: Duration) {
        let fastest = self.fastest.unwrap_or(took).min(took);
        self.fastest = Some(fastest);
        // An overload can look like a slow server. It shows once more logins make it worse, and the
        // client would keep it going if it still expected the longer time.
        let contradicts = self.is_late(took) || took < with_margin(fastest);
        self.contradictions = if contradicts { self.contradictions.saturating_add(1) } else { 0 };
        if self.contradictions >= MANY_LOGINS {
            self.raised = None;
        }
        if !self.is_late(took) {
            self.forget_samples();
        }
    }

    /// Notes a late login that the client's other logins cannot have delayed. The server may have
    /// moved away behind its proxy, or may be slow to authenticate.
    pub(super) fn note_late_sample(&mut self, took: Duration) {
        let (count, longest) = (self.samples.0 + 1, self.samples.1.max(took));
        self.samples = (count, longest);
        if count >= SAMPLES.saturating_mul(2_u32.saturating_pow(self.rises)) {
            self.raised = Some(longest);
            self.rises += 1;
            self.contradictions = 0;
            self.forget_samples();
        }
    }

    pub(super) fn forget_samples(&mut self) {
        self.samples = Default::default();
    }

    pub(super) fn is_late(&self, took: Duration) -> bool {
        took >= with_margin(self.expected())
    }

    pub(super) fn is_tolerable(&self, took: Duration) -> bool {
        took < self.expected() + TOLERABLE_DELAY
    }

    fn expected(&self) -> Duration {
        let time = self.raised.or(self.fastest).or(self.guess).unwrap_or(FIRST_GUESS);
        time.max(self.round_trip * ROUND_TRIPS)
    }
}

fn with_margin(time: Duration) -> Duration {
    time + time.clamp(LEAST_MARGIN, TOLERABLE_DELAY)
}
