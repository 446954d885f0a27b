//! What the connections of a client know together about the masters that make its reservations.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use super::ballot::Ballot;
use crate::base::mutex::lock;
use crate::protocol::{Entry, Names, announced_in, drift_in};

/// For how many locks a client remembers a longer time.
const MOST_REMEMBERED: usize = 4_096;

/// If the time of day gains more than this, the machine may have been suspended.
const SUSPENDED: Duration = Duration::from_millis(250);

/// The answers of the sentinels, and the times of other members.
#[derive(Debug, Default)]
pub struct Office {
    ballot: Mutex<Ballot>,
    /// The latest use of the ballot, by both clocks.
    used: Mutex<Option<(Instant, SystemTime)>>,
    /// The parameter `reservation_time` of the URL.
    least: OnceLock<Duration>,
    /// By the name of a lock, the longest reservation time among its members, if that is not the own one.
    longest: Mutex<BTreeMap<String, Duration>>,
}

impl Office {
    /// The answers of the sentinels.
    pub fn ballot(&self) -> MutexGuard<'_, Ballot> {
        let (mut ballot, now) = (lock(&self.ballot), (Instant::now(), SystemTime::now()));
        // Instants stand still while the machine is suspended, so that old answers would seem recent.
        if let Some((instant, time)) = lock(&self.used).replace(now)
            && now.1.duration_since(time).is_ok_and(|span| span > now.0 - instant + SUSPENDED)
        {
            ballot.outdate();
        }
        ballot
    }

    pub(crate) fn least_reservation_time(&self) -> Duration {
        self.least.get().copied().unwrap_or_default()
    }

    pub(crate) fn set_least_reservation_time(&self, span: Duration) {
        self.least.get_or_init(|| span);
    }

    /// Notes the time that another member of a lock announces in its id.
    pub(crate) fn meet(&self, names: &Names, own: &Entry, announced: Duration) {
        let Some(mine) = announced_in(own.id.0) else { return };
        let Some(more) = announced.checked_sub(mine).filter(|more| !more.is_zero()) else { return };
        // The parameter of the URL is meant to cover all members, so nothing is added to it.
        let its = own.needed + more + drift_in(more);
        if its <= self.pause(names, own) {
            return;
        }
        let mut longest = lock(&self.longest);
        let is_first = longest.is_empty();
        if longest.len() >= MOST_REMEMBERED {
            longest.pop_first();
        }
        longest.insert(names.channel().to_owned(), its);
        drop(longest);
        if is_first {
            log::warn!(
                target: "portalock::setup", channel = names.channel();
                "another member has longer times, which a new client cannot know after a restart or a failover: \
                 add reservation_time={} to the URL of all clients",
                its.as_secs() + 1
            );
        }
    }

    /// For how long a new master must not make this entry.
    pub(super) fn pause(&self, names: &Names, own: &Entry) -> Duration {
        lock(&self.longest).get(names.channel()).map_or(own.life, |its| own.life.max(*its))
    }
}
