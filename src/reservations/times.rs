//! The reservation times that a client knows of. A new master has to pause for the longest one.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use super::own_times::{OwnTime, OwnTimes};
use crate::base::mutex::lock;
use crate::protocol::{Entry, Names, announced_in, drift_in};

/// For how many locks a client remembers a longer time.
const MOST_REMEMBERED: usize = 4_096;

/// The time in the URL of a client, those of its lock objects, and those of the other members that it has met.
#[derive(Debug, Default)]
pub struct ReservationTimes {
    /// The parameter `reservation_time` of the URL.
    least: OnceLock<Duration>,
    /// By the name of a lock, the longest reservation time among its members, if that is not the own one.
    longest: Mutex<BTreeMap<String, Duration>>,
    own: Mutex<OwnTimes>,
}

impl ReservationTimes {
    pub(crate) fn least(&self) -> Duration {
        self.least.get().copied().unwrap_or_default()
    }

    pub(crate) fn set_least(&self, span: Duration) {
        self.least.get_or_init(|| span);
    }

    /// Notes the time of a lock object before its first claim. The object has to keep the result.
    pub fn add_own(&self, names: &Names, life: Duration) -> OwnTime {
        lock(&self.own).add(names.channel(), life)
    }

    /// Notes the time that another member of a lock announces in its id.
    pub(crate) fn meet(&self, names: &Names, own: &Entry, announced: Duration) {
        let Some(mine) = announced_in(own.id.0) else { return };
        let Some(more) = announced.checked_sub(mine).filter(|more| !more.is_zero()) else { return };
        // The parameter of the URL is meant to cover all members, so nothing is added to it.
        let longer = own.needed + more + drift_in(more);
        if longer <= self.longest_met(names, own) {
            return;
        }
        let mut longest = lock(&self.longest);
        let is_first = longest.is_empty();
        if longest.len() >= MOST_REMEMBERED {
            longest.pop_first();
        }
        longest.insert(names.channel().to_owned(), longer);
        drop(longest);
        if is_first {
            log::warn!(
                target: "portalock::setup", channel = names.channel();
                "another member has longer times, which a new client cannot know after a restart or a failover: \
                 add reservation_time={} to the URL of all clients",
                longer.as_secs() + 1
            );
        }
    }

    /// For how long a new master must not make this entry.
    pub(crate) fn pause(&self, names: &Names, own: &Entry) -> Duration {
        let of_objects = lock(&self.own).longest(names.channel()).unwrap_or_default();
        self.longest_met(names, own).max(of_objects)
    }

    fn longest_met(&self, names: &Names, own: &Entry) -> Duration {
        lock(&self.longest).get(names.channel()).map_or(own.life, |longer| own.life.max(*longer))
    }
}
