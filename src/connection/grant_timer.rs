//! Measures how soon requests from the login queue get their lock on a connection that is already
//! open. An overload delays those as much as the logins, and a slow authentication does not.

use std::time::{Duration, Instant};

/// A login has at most four round trips, and a grant at least one. So a login that takes this many
/// times as long as a grant has met a delay of its own.
const GRANTS_PER_SLOW_LOGIN: u32 = 8;

/// Times one request after the other. A request is identified by the number of its hold.
#[derive(Default)]
pub(super) struct GrantTimer {
    running: Option<(u64, Instant)>,
    /// When the latest measurement began, and its result.
    latest: Option<(Instant, Duration)>,
}

impl GrantTimer {
    /// Notes that a request has got a connection. It replaces the one that is being timed only if
    /// that can no longer be quick compared with `login_time`, for example because its lock is held.
    pub(super) fn start(&mut self, hold: u64, login_time: Duration, now: Instant) {
        self.running.take_if(|(_, since)| !is_quick(now - *since, login_time));
        self.running.get_or_insert((hold, now));
    }

    pub(super) fn note_grant(&mut self, hold: u64, now: Instant) {
        if let Some((_, since)) = self.running.take_if(|(timed, _)| *timed == hold) {
            self.latest = Some((since, now - since));
        }
    }

    /// Whether the latest grant came during a login that began at `begun`, and was much quicker.
    pub(super) fn was_quick_during(&self, begun: Instant, login_time: Duration) -> bool {
        self.latest.is_some_and(|(since, took)| begun <= since && is_quick(took, login_time))
    }
}

fn is_quick(grant_time: Duration, login_time: Duration) -> bool {
    grant_time * GRANTS_PER_SLOW_LOGIN < login_time
}
