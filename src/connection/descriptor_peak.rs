//! Estimates how many file descriptors the process needs at the peak of its load. A new socket gets
//! the lowest free number, so the numbers of the client's connections show how many are in use.

use std::os::fd::RawFd;
use std::time::{Duration, Instant};

/// A peak is remembered for one or two windows of this length. That has to be brief: while it
/// counts, a busy client blocks hundreds of local ports a second.
const SHORT_WINDOW: Duration = Duration::from_millis(200);
/// A peak that comes back later than this counts as a new one.
const LONGEST_GAP: Duration = Duration::from_secs(60);

/// Soon forgets a single peak. One that recurs is remembered for long enough to see it again.
#[derive(Default)]
pub(super) struct DescriptorPeak {
    /// The highest descriptors of the present window and of the one before.
    present: RawFd,
    previous: RawFd,
    window_began: Option<Instant>,
    /// How much longer than [`SHORT_WINDOW`] a window is, because a peak has recurred.
    extension: Duration,
    forgotten: Option<Forgotten>,
}

struct Forgotten {
    /// A descriptor from this number on means that the peak has come back.
    level: RawFd,
    at: Instant,
}

impl DescriptorPeak {
    pub(super) fn highest(&self) -> RawFd {
        self.present.max(self.previous)
    }

    /// Notes the descriptor of a new connection. `left_above` says how many descriptors with a
    /// higher number than its argument the process may open.
    pub(super) fn note(&mut self, descriptor: RawFd, left_above: fn(RawFd) -> u64, now: Instant) {
        if *self.window_began.get_or_insert(now) + SHORT_WINDOW + self.extension <= now {
            self.begin_window(left_above, now);
        }
        self.present = self.present.max(descriptor);
        let has_recurred =
            |peak: &mut Forgotten| descriptor >= peak.level && now < peak.at + LONGEST_GAP;
        if let Some(peak) = self.forgotten.take_if(has_recurred) {
            self.extension = (now - peak.at + SHORT_WINDOW * 2) * 2;
        }
    }

    fn begin_window(&mut self, left_above: fn(RawFd) -> u64, now: Instant) {
        let (peak, since) = (self.previous, self.present);
        // Closing sockets get half of the free descriptors, so a lower peak still finds room.
        if left_above(peak) < left_above(since) / 2 {
            self.forgotten = Some(Forgotten { level: peak.midpoint(since), at: now });
            self.extension = Duration::ZERO;
        }
        self.previous = std::mem::take(&mut self.present);
        self.window_began = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: RawFd = 100;
    const PEAK: RawFd = 1_000;

    /// Opens ten connections a second for five minutes, with a peak in each of these seconds. Returns
    /// the seconds at whose beginning a peak is remembered.
    fn remembered_with(peaks: &[u32]) -> Vec<u32> {
        let (mut peak, begun) = (DescriptorPeak::default(), Instant::now());
        let mut remembered = Vec::new();
        for tenths in 0..3_000 {
            let second = (tenths % 10 == 0).then_some(tenths / 10);
            remembered.extend(second.filter(|_| peak.highest() == PEAK));
            let is_peak = second.is_some_and(|second| peaks.contains(&second));
            let now = begun + Duration::from_millis(100) * tenths;
            peak.note(if is_peak { PEAK } else { USUAL }, |highest| 1_023 - highest as u64, now);
        }
        remembered
    }

    #[test]
    fn a_single_peak_is_forgotten_within_a_second() {
        assert_eq!(remembered_with(&[5]), [0; 0]);
        assert_eq!(remembered_with(&[5, 100, 200]), [0; 0]);
    }

    #[test]
    fn a_peak_that_recurs_is_remembered_until_it_has_stopped() {
        for gap in [1, 7, 40] {
            let peaks = Vec::from_iter((1..=3).map(|count| count * gap));
            let remembered = remembered_with(&peaks);
            assert!((2 * gap + 1..=4 * gap).all(|second| remembered.contains(&second)), "{gap}");
            assert!(remembered.last() < Some(&(8 * gap)), "{gap}: {remembered:?}");
        }
    }
}
