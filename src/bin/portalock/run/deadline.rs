//! The time by which a job has to end after a loss, because another client may then get the lock
//! and start its own job.

use std::io::{IsTerminal, stderr};
use std::time::Duration;

use portalock::protocol::Uptime;
use portalock::{Client, Lock, LockOptions, uptime};

use crate::arguments::Run;
use crate::output::say;

/// The session timeout, unless the user sets one, or a failover needs more.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// The grace, unless the user sets one, or `max_pause` leaves less.
const GRACE: Duration = Duration::from_secs(10);
/// The least and the most time by which SIGKILL comes before the end of the grace. Killed processes
/// need a moment to end.
const MIN_MARGIN: Duration = Duration::from_millis(100);
const MAX_MARGIN: Duration = Duration::from_secs(1);
/// The least and the most time between two readings of the lock's deadline. Even a distant deadline
/// is read often, because the library can shorten the session timeout during a hold.
const MIN_INTERVAL: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// The value of `--grace`, or its default.
pub fn grace(client: &Client, arguments: &Run) -> Duration {
    match arguments.grace {
        Some(grace) => grace,
        None if arguments.reconnect => client.default_grace(GRACE, arguments.session_timeout),
        None => GRACE,
    }
}

/// Warns if `max_pause` leaves a short session timeout. A plain run stays silent, because cron
/// would mail the warning each time.
pub fn warn_of_short_session(client: &Client, options: &LockOptions, arguments: &Run) {
    if (arguments.verbose || arguments.campaign || stderr().is_terminal())
        && let Some(warning) = client.short_session(options)
    {
        say(&warning);
    }
}

/// The grace that the lock announces to others. It is above zero even with `--grace 0`, because a
/// job that is killed at once still needs time to end.
pub fn announced(grace: Duration) -> Duration {
    grace.max(MIN_MARGIN)
}

/// Remembers the deadline of a hold, from which the job's grace counts. After a loss the lock no
/// longer returns its deadline. The time of the loss event is no substitute, because that event may
/// come late.
pub struct Deadline<'a> {
    lock: &'a Lock,
    pub grace: Duration,
    /// The deadline when it was last read from the lock. The real deadline is earlier only if the
    /// library has shortened the session timeout since then.
    seen: Uptime,
    /// The deadline in the worst case, in which the library has cut the session timeout to its
    /// minimum since the deadline was last read. It is assumed if the hold ends unexpectedly early.
    /// `None` if the library cannot shorten the session timeout.
    earliest: Option<Uptime>,
    /// When `--hold-at-most` ends the job, if a longer `--hold-at-least` keeps the lock beyond
    /// that. It caps the deadline.
    latest: Option<Uptime>,
}

impl<'a> Deadline<'a> {
    pub fn of(lock: &'a Lock, grace: Duration, may_shorten: bool, latest: Option<Uptime>) -> Self {
        let now = uptime();
        let mut deadline =
            Self { lock, grace, seen: now, earliest: may_shorten.then_some(now), latest };
        deadline.refresh();
        deadline
    }

    /// Reads the deadline from the lock again. Returns whether the lock is certainly still held.
    pub fn refresh(&mut self) -> bool {
        // Read the clock before the lock. A delay between the two then makes the deadline too
        // early, which is safe, and never too late.
        let now = uptime();
        let most =
            self.latest.map_or(Duration::MAX, |latest| latest.saturating_duration_since(now));
        let left =
            self.lock.certain_for().map(|left| left.min(most)).filter(|left| !left.is_zero());
        if let Some((earliest, age)) = self.earliest.as_mut().zip(self.lock.verified_age()) {
            *earliest = (now + SESSION_TIMEOUT).saturating_sub(age);
        }
        self.seen = match (left, self.earliest) {
            (Some(left), _) => now + left,
            // The hold has ended before the deadline that was last read. Its session timeout may
            // have been shortened, so assume the earliest deadline: otherwise the job could outlast
            // its grace.
            (None, Some(earliest)) if now + MIN_INTERVAL < self.seen => earliest.min(self.seen),
            (None, _) => self.seen,
        };
        left.is_some()
    }

    /// Sets the deadline to now at the latest, for a loss whose grace begins at once, such as an
    /// eviction.
    pub fn has_come(&mut self) {
        self.seen = self.seen.min(uptime());
    }

    pub fn next_look(&self) -> Uptime {
        let now = uptime();
        now + (self.seen.saturating_duration_since(now) / 8).clamp(MIN_INTERVAL, MAX_INTERVAL)
    }

    /// The last moment at which the job may run.
    pub fn limit(&self) -> Uptime {
        let grace = announced(self.grace);
        self.seen + (grace - (grace / 4).clamp(MIN_MARGIN, MAX_MARGIN))
    }
}
