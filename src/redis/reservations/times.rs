//! The reservation times that a client knows of. A new master has to pause for the longest one.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use super::own_times::{OwnTime, OwnTimes};
use crate::base::first_time::FirstTime;
use crate::base::mutex::lock;
use crate::base::once::OnceBox;
use crate::protocol::{Entry, HolderId, Names, announced_in, drift_in};

/// For at most this many locks, a client remembers that another member has a longer reservation
/// time. The lock with the shortest such time is forgotten first.
const MOST_REMEMBERED: usize = 4_096;

/// The reservation times from three sources: the client's URL, its own lock objects, and the other
/// members that it has met.
#[derive(Debug, Default)]
pub struct ReservationTimes {
    /// The longer one of the parameters `reservation_time` and `max_pause` of the URL.
    least: OnceBox<Duration>,
    /// By lock name, the longest time that another member has announced in its id. It is stored
    /// only if it exceeds the time of this client's member.
    longest: Mutex<BTreeMap<String, Duration>>,
    warning: FirstTime,
    own: Mutex<OwnTimes>,
}

impl ReservationTimes {
    pub(crate) fn least(&self) -> Duration {
        self.least.get().copied().unwrap_or_default()
    }

    pub(crate) fn set_least(&self, span: Duration) {
        self.least.get_or_init(|| span);
    }

    /// Records the reservation time that a lock object [needs](Entry::needed), before its first
    /// claim. The time is forgotten when the result is dropped.
    pub fn add_own(&self, names: &Names, needed: Duration) -> OwnTime {
        lock(&self.own).add(name_of(names), needed)
    }

    /// Notes the time that another member of a lock announces in its id. `own` is the id of the
    /// member that has met it.
    pub fn meet(&self, names: &Names, own: HolderId, announced: Duration) {
        if announced_in(own.0).is_some_and(|mine| announced <= mine) {
            return;
        }
        let mut longest = lock(&self.longest);
        if let Some(known) = longest.get_mut(name_of(names)) {
            return *known = announced.max(*known);
        }
        if longest.len() >= MOST_REMEMBERED
            && let Some((least, _)) = longest.iter().min_by_key(|(_, time)| **time)
        {
            let least = least.clone();
            longest.remove(&least);
        }
        longest.insert(name_of(names).to_owned(), announced);
    }

    /// For how long a new master must refuse this entry: the longest reservation time that a holder
    /// of the lock is known to have.
    pub(crate) fn pause(&self, names: &Names, own: &Entry) -> Duration {
        let of_objects = lock(&self.own).longest(name_of(names)).unwrap_or_default();
        let longest_met = self.longest_met(names, own);
        if let Some(longer) = longest_met {
            self.warn(names, longer);
        }
        // Other holders extend their entries by as much as this one.
        longest_met.unwrap_or(own.life).max(of_objects + own.extension)
    }

    /// The longest reservation time among the members that the client has met, if that is longer
    /// than the life of this entry.
    fn longest_met(&self, names: &Names, own: &Entry) -> Option<Duration> {
        let announced = *lock(&self.longest).get(name_of(names))?;
        let more = announced.checked_sub(announced_in(own.id.0)?)?;
        let longest = own.needed + own.extension + more + drift_in(more);
        (longest > own.life).then_some(longest)
    }

    /// Warns if the client has met a member whose reservation lasts longer than this entry.
    pub(crate) fn warn_of_longer(&self, names: &Names, own: &Entry) {
        if let Some(longer) = self.longest_met(names, own) {
            self.warn(names, longer);
        }
    }

    fn warn(&self, names: &Names, longer: Duration) {
        self.warning.call_once(|| {
            log::warn!(
                target: "portalock::setup", channel = names.channel();
                "another client has a longer reservation time, which a new client cannot know \
                 after a restart or a failover: add reservation_time={} to the URL of all clients",
                longer.as_secs() + 1
            );
        });
    }
}

/// The name under which a lock's times are kept. All locks that make up one semaphore share a name,
/// and so their times.
fn name_of(names: &Names) -> &str {
    names.size().unwrap_or(names).channel()
}
