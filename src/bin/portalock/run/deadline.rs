//! The time by which a job has to be over, because the next one may start.

use std::time::{Duration, Instant};

use portalock::{Client, Lock};

use crate::arguments::Run;

/// The session timeout, unless the user sets one, or a failover needs more.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// The grace, unless the user sets one, or `max_pause` leaves less.
const GRACE: Duration = Duration::from_secs(10);
/// The shortest and the longest part of the grace that is kept for killed processes to end.
const MARGIN: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));
/// The shortest and the longest time between two looks at the lock. Its session can become shorter.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// The value of `--grace`, or its default.
pub fn grace(client: &Client, arguments: &Run) -> Duration {
    match arguments.grace {
        Some(grace) => grace,
        None if arguments.reconnect => client.default_grace(GRACE, arguments.session_timeout),
        None => GRACE,
    }
}

/// The lock's grace for this `--grace`. Even a job that is killed at once needs time to end.
pub fn announced(grace: Duration) -> Duration {
    grace.max(MARGIN.0)
}

/// Follows the deadline of a hold. A lost lock does not tell it any more, and the news of the loss may come late.
pub struct Deadline<'a> {
    lock: &'a Lock,
    pub grace: Duration,
    /// The latest deadline that was seen. The true one is earlier only if the session has just become shorter.
    seen: Instant,
    /// The deadline by the shortest session, if the session can become shorter.
    earliest: Option<Instant>,
    /// The end of the job's time, if the hold outlasts it.
    latest: Option<Instant>,
}

impl<'a> Deadline<'a> {
    pub fn of(lock: &'a Lock, grace: Duration, may_shorten: bool, latest: Option<Instant>) -> Self {
        let now = Instant::now();
        let mut deadline =
            Self { lock, grace, seen: now, earliest: may_shorten.then_some(now), latest };
        deadline.look();
        deadline
    }

    /// Reads the deadline again. Returns whether the hold is certain.
    pub fn look(&mut self) -> bool {
        // The clock comes first, so that a delay between the two calls makes the result earlier.
        let now = Instant::now();
        let most =
            self.latest.map_or(Duration::MAX, |latest| latest.saturating_duration_since(now));
        let left =
            self.lock.certain_for().map(|left| left.min(most)).filter(|left| !left.is_zero());
        if let Some((earliest, age)) = self.earliest.as_mut().zip(self.lock.verified_age()) {
            *earliest = (now + SESSION_TIMEOUT).checked_sub(age).unwrap_or(now);
        }
        self.seen = match (left, self.earliest) {
            (Some(left), _) => now + left,
            // The hold has ended before its time, so its true deadline may be long past.
            (None, Some(earliest)) if now + PAUSE.0 < self.seen => earliest.min(self.seen),
            (None, _) => self.seen,
        };
        left.is_some()
    }

    /// Notes that the grace has begun before the deadline.
    pub fn has_come(&mut self) {
        self.seen = self.seen.min(Instant::now());
    }

    pub fn next_look(&self) -> Instant {
        let now = Instant::now();
        now + (self.seen.saturating_duration_since(now) / 8).clamp(PAUSE.0, PAUSE.1)
    }

    /// The last moment at which the job may run.
    pub fn limit(&self) -> Instant {
        let grace = announced(self.grace);
        self.seen + (grace - (grace / 4).clamp(MARGIN.0, MARGIN.1))
    }
}
