//! The reservation times of a client's own lock objects. A pause has to cover the longest time
//! among the objects with one name. Members learn each other's times on the lock channel, but these
//! objects may never have been there together.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::base::pruning::prune_if_full;

/// The reservation time of one or more lock objects. `OwnTimes` forgets it when the last of them
/// drops this value.
pub type OwnTime = Arc<Duration>;

/// The reservation times of the lock objects that exist, by lock name.
#[derive(Debug, Default)]
pub(super) struct OwnTimes {
    by_name: HashMap<String, Vec<Weak<Duration>>>,
}

impl OwnTimes {
    pub(super) fn add(&mut self, name: &str, life: Duration) -> OwnTime {
        prune_if_full(&mut self.by_name, |times| times.iter().any(|time| time.strong_count() > 0));
        let times = self.by_name.entry(name.to_owned()).or_default();
        times.retain(|time| time.strong_count() > 0);
        let known = times.iter().filter_map(Weak::upgrade).find(|time| **time == life);
        known.unwrap_or_else(|| {
            let new = Arc::new(life);
            times.push(Arc::downgrade(&new));
            new
        })
    }

    pub(super) fn longest(&self, name: &str) -> Option<Duration> {
        self.by_name.get(name)?.iter().filter_map(Weak::upgrade).map(|time| *time).max()
    }
}

#[test]
fn a_time_counts_for_its_name_until_its_last_object_is_gone() {
    let (mut times, [short, long]) = (OwnTimes::default(), [1, 9].map(Duration::from_secs));
    let [_short, first, second] = [short, long, long].map(|life| times.add("job", life));
    drop(first);
    for number in 0..1_000 {
        drop(times.add(&number.to_string(), long));
    }
    assert_eq!([times.longest("job"), times.longest("999")], [Some(long), None]);
    drop(second);
    assert_eq!(times.longest("job"), Some(short));
    assert!(times.by_name.len() < 100);
}
