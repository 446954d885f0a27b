//! The timers of the keep-alive thread's tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use crate::base::random::unique_id;

/// How many timers are served before the sockets get their turn. Thousands of started acquires can
/// be due together.
const DUE_AT_ONCE: usize = 256;

/// The timers of all tasks. Each task has at most one.
#[derive(Default)]
pub(super) struct Timers {
    due: BTreeSet<(Instant, usize)>,
    /// The keys of the tasks that the keep-alive thread could not serve, each with the time at
    /// which it tries again.
    put_off: BTreeMap<usize, Instant>,
    /// When the thread wakes up by itself. `None` means never.
    sleeps_until: Option<Instant>,
}

impl Timers {
    /// Changes the timer of a task. Returns `true` if the thread would wake up too late for it.
    pub(super) fn change(
        &mut self,
        key: usize,
        old: Option<Instant>,
        new: Option<Instant>,
    ) -> bool {
        if let Some(old) = old {
            self.due.remove(&(old, key));
        }
        let Some(new) = new else {
            return false;
        };
        self.due.insert((new, key));
        let oversleeps = self.sleeps_until.is_none_or(|until| new < until);
        if oversleeps {
            self.sleeps_until = Some(new);
        }
        oversleeps
    }

    /// Schedules one call of a task after `span`. If the task's timer is already due, this call
    /// replaces it.
    pub(super) fn put_off(&mut self, key: usize, span: Duration) {
        let now = Instant::now();
        if let Some(&timer) = self.due.range(..=(now, key)).find(|(_, own)| *own == key) {
            self.due.remove(&timer);
        }
        self.put_off.insert(key, now + span);
    }

    /// How long the thread can sleep now. `None` means without a limit.
    pub(super) fn sleep_span(&mut self) -> Option<Duration> {
        let now = Instant::now();
        // Keep the planned wake-up even if its timer is gone. A program that acquires and releases
        // in a loop sets and unsets a distant timer each time, and each new timer would otherwise
        // have to wake the thread.
        let stale = self.sleeps_until.filter(|until| *until > now);
        let first = self.due.first().map(|(at, _)| *at);
        self.sleeps_until =
            [stale, first].into_iter().flatten().chain(self.put_off.values().copied()).min();
        self.sleeps_until.map(|at| at.saturating_duration_since(now))
    }

    /// The first tasks whose timers are due.
    pub(super) fn due(&mut self) -> Vec<usize> {
        let now = Instant::now();
        let timers = self.due.iter().take_while(|(at, _)| *at <= now).take(DUE_AT_ONCE);
        let mut keys: Vec<_> = timers.map(|(_, key)| *key).collect();
        keys.extend(self.put_off.iter().filter(|(_, at)| **at <= now).map(|(key, _)| *key));
        self.put_off.retain(|_, at| now < *at);
        keys
    }
}

/// Gives each connection a phase: where in the interval its health checks fall. Connections that
/// are opened one after the other get the same phase. Their checks then share one wake-up of the
/// thread and of the server, and touch neighbouring memory.
pub(crate) struct CheckPhases(AtomicU32);

impl CheckPhases {
    /// How many connections send their health checks at the same moment of the interval, and so
    /// share one wake-up. These checks keep the keep-alive thread busy for about 2 ms.
    const GROUP: u32 = 256;
    /// How far apart the health checks of two successive groups of connections are, in 65,536ths of
    /// the interval. It is 2^16 divided by the golden ratio, which spreads any number of groups
    /// evenly over the interval (Knuth, TAOCP 6.4).
    const STEP: u16 = 40_503;

    /// Starts at a random point of the health check interval, so that different processes do not
    /// all send their health checks at the same time.
    pub(super) fn new() -> Self {
        let group = unique_id() as u32;
        Self(AtomicU32::new(group.wrapping_mul(Self::GROUP)))
    }

    pub(crate) fn next(&self) -> u16 {
        let group = self.0.fetch_add(1, Ordering::Relaxed) / Self::GROUP;
        (group as u16).wrapping_mul(Self::STEP)
    }
}

#[test]
fn many_connections_are_checked_in_groups_that_are_spread() {
    let phases = CheckPhases::new();
    let groups: BTreeSet<_> = (0..20 * CheckPhases::GROUP).map(|_| phases.next()).collect();
    assert_eq!(groups.len(), 20);
    let gaps = groups.iter().zip(groups.iter().skip(1)).map(|(one, next)| next - one);
    assert!(gaps.min() > Some(u16::MAX / 40), "{groups:?}");
}
