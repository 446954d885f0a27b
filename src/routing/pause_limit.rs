//! Judges times against the URL's `max_pause`, and words the advice for raising it.

use std::time::Duration;

use super::target::Target;
use crate::base::error::{Error, Result, Status};
use crate::base::options::{LockOptions, SESSION_TIMEOUT};
use crate::protocol::{HoldTimeouts, reservation_life};
use crate::redis::reservations::{MaxPause, VOUCHES_FOR};

impl Target {
    /// Fails if the times of a lock do not fit into `max_pause`.
    pub(crate) fn check_times(&self, options: &LockOptions) -> Result<()> {
        let Some(max_pause) = self.max_pause_of(options) else { return Ok(()) };
        let timeouts = self.timeouts(options);
        if max_pause.fits(timeouts.reap_after()) {
            return Ok(());
        }
        let text = format!(
            "a session_timeout of {} s and a grace period of {} s do not fit into max_pause={}: shorten them, or {}",
            timeouts.timeout.as_secs_f64(),
            timeouts.grace.as_secs_f64(),
            max_pause.span.as_secs_f64(),
            self.steps_to_fit(options)
        );
        Err(Error::new(Status::Invalid, text))
    }

    /// Describes the session timeout that `max_pause` leaves to a lock that sets none, if that is
    /// less than the usual default.
    pub(crate) fn short_session(&self, options: &LockOptions) -> Option<String> {
        let max_pause = self.max_pause_of(options)?;
        let timeouts = self.timeouts(options);
        if options.session_timeout.is_some() || timeouts.timeout >= SESSION_TIMEOUT {
            return None;
        }
        Some(format!(
            "max_pause={} and a grace period of {} s leave a session timeout of only {} s",
            max_pause.span.as_secs_f64(),
            timeouts.grace.as_secs_f64(),
            timeouts.timeout.as_secs_f64()
        ))
    }

    /// The steps to a `max_pause` that has room for the times of a lock. If the lock sets no
    /// session timeout, they leave it the usual default. With less, a planned failover or a clean
    /// restart could end the hold.
    pub(crate) fn steps_to_fit(&self, options: &LockOptions) -> String {
        let session = options.session_timeout.unwrap_or(SESSION_TIMEOUT);
        self.steps_to_raise(MaxPause::least_for(session + self.timeouts(options).grace))
    }

    /// The steps that raise `max_pause` safely. All clients have to pause for longer before any
    /// holder gets longer times. Otherwise a client with the old pause could get the lock of such a
    /// holder after a failover.
    pub(crate) fn steps_to_raise(&self, max_pause: Duration) -> String {
        // A longer `reservation_time` in the URL protects other holders, so the advice must not
        // lower it.
        let first = max_pause.max(self.least_reservation_time()).as_millis().div_ceil(1_000);
        format!(
            "first restart all clients with reservation_time={first} in the URL, and then set max_pause={} in the URL of \
             all clients",
            max_pause.as_secs()
        )
    }
}

/// The pause that covers a holder under sentinels whose session timeout and grace add up to
/// `announced`.
pub(crate) fn pause_for(announced: Duration) -> Duration {
    reservation_life(HoldTimeouts::session(announced, Duration::ZERO), VOUCHES_FOR)
}
