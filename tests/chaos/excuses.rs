//! The faults that excuse an overlap: the end of the holder's connection, and a long stop of its
//! process. Silence and short pauses excuse nothing.

use std::time::{Duration, Instant};

use crate::worker::SESSION_TIMEOUT;

/// How long a process may need to report something on a busy machine.
const MARGIN: Duration = Duration::from_secs(1);

/// The recent faults of one worker.
#[derive(Debug, Default)]
pub struct Excuses {
    /// When and how its connection was last ended.
    ended: Option<(Instant, &'static str)>,
    /// While its process is stopped.
    pub stop: Period,
    /// While it does not reach the server, for any reason.
    pub stall: Period,
}

/// A time of faults that overlap, or follow each other closely.
#[derive(Debug, Default)]
pub struct Period {
    open: usize,
    /// The first and the latest change.
    changes: Option<(Instant, Instant)>,
}

impl Period {
    /// Notes that a fault begins or ends.
    pub fn set(&mut self, begins: bool, now: Instant) {
        let first = match self.changes {
            Some((first, _)) if self.length(now).is_some() => first,
            _ => now,
        };
        self.changes = Some((first, now));
        self.open = if begins { self.open + 1 } else { self.open - 1 };
    }

    /// Returns how long it has lasted, unless it is long over.
    fn length(&self, now: Instant) -> Option<Duration> {
        let (first, latest) = self.changes?;
        let end = if self.open > 0 { now } else { latest };
        (now - end < MARGIN).then(|| end - first)
    }
}

impl Excuses {
    pub fn connection_ended(&mut self, at: Instant, how: &'static str) {
        self.ended = self.ended.max(Some((at, how)));
    }

    /// Returns why the worker may not know that it has lost a lock that was granted after `since`.
    pub fn find(&self, since: Instant, now: Instant) -> Option<&'static str> {
        let is_stopped = self.stop.length(now).is_some();
        let stall = self.stall.length(now);
        // Behind a silent network, only the deadline reveals the end of a connection.
        let unnoticed = MARGIN + stall.map_or(Duration::ZERO, |_| SESSION_TIMEOUT);
        match self.ended {
            Some((at, how)) if at >= since && (is_stopped || now - at < unnoticed) => Some(how),
            _ if is_stopped && stall >= Some(SESSION_TIMEOUT * 3 / 4) => Some("stopped for long"),
            _ => None,
        }
    }
}

#[test]
fn silence_and_a_short_stop_are_no_excuse() {
    let (mut excuses, start) = (Excuses::default(), Instant::now());
    let (soon, late) = (start + SESSION_TIMEOUT / 2, start + SESSION_TIMEOUT * 2);
    excuses.stall.set(true, start);
    assert_eq!(excuses.find(start, late), None);
    excuses.stop.set(true, start);
    assert_eq!(excuses.find(start, soon), None);
    assert_eq!(excuses.find(start, late), Some("stopped for long"));
    excuses.connection_ended(start, "cut");
    assert_eq!(excuses.find(start, soon), Some("cut"));
    assert_eq!(excuses.find(soon, soon), None);
}
