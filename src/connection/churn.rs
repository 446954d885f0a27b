//! Notices that a pool is too small: it closes connections, and soon has to open them again.

use std::os::fd::RawFd;
use std::time::{Duration, Instant};

use super::descriptor_peak::DescriptorPeak;
use crate::base::descriptors;

/// A pool is too small if it has to replace this many connections within [`WINDOW`].
const TOO_MANY: u32 = 16;
const WINDOW: Duration = Duration::from_secs(30);

/// A connection that the client closes first blocks its local port for a minute. A host can afford
/// one replaced connection in this time.
const PACE: Duration = Duration::from_millis(100);
/// The churn is *heavy* while the replacements are further ahead of the [`PACE`] than this.
const HEAVY_LEAD: Duration = Duration::from_secs(10);
/// A greater lead is forgotten, so that heavy churn ends soon after its load.
const MAX_LEAD: Duration = Duration::from_secs(15);
/// The most sockets of a process that wait for the server to close them, however many descriptors
/// the process may open.
const MOST_QUITTING: u64 = 4096;

/// What the user has to be told, once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Advice {
    PoolTooSmall,
    HeavyChurn,
}

/// Counts the new connections that a larger pool would have saved.
#[derive(Default)]
pub(super) struct Churn {
    /// The end of the time span in which `closed` and `replaced` are counted. The first connection
    /// that a full pool closes after it starts both from zero.
    window_ends: Option<Instant>,
    closed: u32,
    replaced: u32,
    /// When the replacements so far would have ended at the [`PACE`].
    paced_until: Option<Instant>,
    peak: DescriptorPeak,
    told: Option<Advice>,
}

impl Churn {
    /// Notes that a full pool has closed a connection.
    pub(super) fn note_closed(&mut self, now: Instant) {
        if !self.is_counting(now) {
            self.window_ends = Some(now + WINDOW);
            self.closed = 0;
            self.replaced = 0;
        }
        self.closed += 1;
    }

    /// Notes a new connection. It counts if it only replaces one that the full pool has closed.
    pub(super) fn note_opened(&mut self, descriptor: RawFd, now: Instant) -> Option<Advice> {
        self.peak.note(descriptor, descriptors::left_above, now);
        if !self.is_counting(now) || self.replaced == self.closed {
            return None;
        }
        self.replaced += 1;
        self.paced_until = Some(now + (self.lead(now) + PACE).min(MAX_LEAD));
        let advice = if self.is_heavy(now) {
            Some(Advice::HeavyChurn)
        } else {
            (self.replaced >= TOO_MANY).then_some(Advice::PoolTooSmall)
        };
        if advice <= self.told {
            return None;
        }
        self.told = advice;
        advice
    }

    /// How many surplus sockets may wait at a time for the server to close them. `None` unless the
    /// churn is heavy. They get only half of the descriptors that the load leaves free, because the
    /// program may open other connections or files before these sockets have closed. A smaller
    /// share would make large batches block ports in a process with the usual limit of 1,024.
    pub(super) fn quit_limit(&self, now: Instant) -> Option<usize> {
        let spare = || descriptors::left_above(self.peak.highest()) / 2;
        self.is_heavy(now).then(|| spare().min(MOST_QUITTING) as usize)
    }

    /// Whether so many connections are replaced that the host's local ports may run short.
    fn is_heavy(&self, now: Instant) -> bool {
        self.lead(now) > HEAVY_LEAD
    }

    fn lead(&self, now: Instant) -> Duration {
        self.paced_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }

    fn is_counting(&self, now: Instant) -> bool {
        self.window_ends.is_some_and(|end| now < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the reports during ten bursts. Each burst opens 100 connections, and then closes
    /// `closed` of them.
    fn reports(closed: u32, pause: Duration) -> usize {
        let (mut churn, mut now, mut reports) = (Churn::default(), Instant::now(), 0);
        for _ in 0..10 {
            reports += (0..100)
                .filter(|_| churn.note_opened(3, now) == Some(Advice::PoolTooSmall))
                .count();
            for _ in 0..closed {
                churn.note_closed(now);
            }
            now += pause;
        }
        reports
    }

    #[test]
    fn only_many_connections_that_are_replaced_soon_are_reported() {
        assert_eq!(reports(100, WINDOW / 3), 1);
        assert_eq!(reports(100, WINDOW), 0);
        assert_eq!(reports(1, Duration::ZERO), 0);
    }

    #[test]
    fn closing_sockets_get_none_of_the_descriptors_that_the_peak_of_the_load_needs() {
        let limit_with_peak = |peak| {
            let (mut churn, now) = (Churn::default(), Instant::now());
            for descriptor in [3, peak].into_iter().chain([3; 200]) {
                churn.note_closed(now);
                churn.note_opened(descriptor, now);
            }
            churn.quit_limit(now)
        };
        assert!(limit_with_peak(3) > Some(0));
        assert_eq!(limit_with_peak(RawFd::MAX), Some(0));
    }

    #[test]
    fn churn_is_heavy_only_above_ten_a_second_and_only_while_it_lasts() {
        let mut churn = Churn::default();
        let mut now = Instant::now();
        let mut after_a_minute_at = |rate: u32| {
            let mut warnings = 0;
            for _ in 0..60 * rate {
                now += Duration::from_secs(1) / rate;
                churn.note_closed(now);
                warnings += u32::from(churn.note_opened(3, now) == Some(Advice::HeavyChurn));
            }
            (churn.is_heavy(now), warnings)
        };
        assert_eq!(after_a_minute_at(10), (false, 0));
        assert_eq!(after_a_minute_at(13), (true, 1));
        assert_eq!(after_a_minute_at(800), (true, 0));
        assert_eq!(after_a_minute_at(8), (false, 0));
    }
}
