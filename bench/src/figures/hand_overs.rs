//! How soon the next process has the lock: after a release, a crash and a stop.
use std::thread::sleep;
use std::time::Duration;

use super::{Bench, OURS, PEERS, PING, all_locks, quantile, side_by_side, time};
use crate::chart::{self, HandOver};
use crate::cores::on_core;
use crate::work::now;

/// The locks whose time after a release is in the README, each with the name of its place there.
const HEADLINES: [(&str, &str); 5] = [
    (OURS, "hand-over"),
    ("minimal", "hand-over-minimal"),
    ("redis-py", "hand-over-redis-py"),
    ("rslock", "hand-over-rslock"),
    ("redlock", "hand-over-redlock"),
];

impl Bench {
    pub fn hand_overs(&mut self) {
        // The server has one processor, and the clients the other. Otherwise some messages would have to wake a processor
        // and some would not.
        let pinned = on_core(0, || Self::new(self.quick));
        let (mut pings, gaps) = on_core(1, || pinned.pings_and_gaps(Duration::from_millis(3)));
        let ping = quantile(&mut pings, 0.5);
        let mut crashes = self.crashes().into_iter();
        let mut locks = Vec::new();
        self.report.table("lock");
        // The page has crashes in the section `faults`, where the locks have equal times.
        self.report.details(&["after a crash", PING]);
        for (who, mut gaps) in gaps {
            let [release, p99] = self.times(who, "after a release", &mut gaps);
            let crash = crashes.next();
            self.report.cell(who, "after a crash", crash.map(time).unwrap_or_default());
            if who == OURS {
                let met = release <= 2.5 * ping && p99 <= 6.0 * ping;
                self.report.target("at most 2.5 PINGs after a release (p99: 6)", met);
            }
            if let Some((_, place)) = HEADLINES.iter().find(|(lock, _)| *lock == who) {
                self.report.headlines.push((place, time(release)));
            }
            locks.push(HandOver { who, release });
        }
        self.times(PING, "after a release", &mut pings);
        self.report.chart = Some(chart::draw(&locks).unwrap());
    }

    /// Returns the time from a SIGKILL to the next grant, for each lock. A quick run does not wait for leases.
    fn crashes(&mut self) -> Vec<f64> {
        let mut ours: Vec<_> =
            (0..self.pick(50, 3)).map(|i| self.take_over(OURS, libc::SIGKILL, i)).collect();
        let [median, p99] = [0.5, 0.99].map(|share| quantile(&mut ours, share));
        self.report
            .target("at most 25 ms after a crash (p99: 60 ms)", median <= 25e6 && p99 <= 60e6);
        let peers = side_by_side(self.pick(&PEERS[..], &[]).iter().zip(0..), |(who, number)| {
            // Interpreters that start together would delay each other.
            sleep(Duration::from_secs(number));
            self.take_over(who, libc::SIGKILL, 0) as f64
        });
        [vec![median], peers].concat()
    }

    pub fn stopped_holder(&mut self) {
        let mut spans =
            side_by_side(0..self.pick(5, 1), |i| self.take_over(OURS, libc::SIGSTOP, i));
        let [_, worst] = self.times("the holder is stopped for good", "median", &mut spans);
        self.report.target("a stopped holder is passed within 6 s", worst <= 6e9);
    }

    /// Returns the times of PINGs after a pause, and those of the hand-overs of each lock.
    fn pings_and_gaps(&self, hold: Duration) -> (Vec<u64>, Vec<(&'static str, Vec<u64>)>) {
        let (rounds, count) = self.pick((4, 100), (1, 20));
        let (mut pings, mut ours) = (Vec::new(), Vec::new());
        // They take turns, because how fast a processor wakes changes every few seconds.
        for _ in 0..rounds {
            pings.extend(self.pings(hold, |done| done == count));
            ours.extend(self.gaps(OURS, count, hold));
        }
        let peers = all_locks().filter(|who| *who != OURS);
        let peers = peers.map(|who| (who, self.gaps(who, count / 2 + 2, hold)));
        (pings, std::iter::once((OURS, ours)).chain(peers).collect())
    }

    /// Returns the times between a release of one process and the grant of the other.
    fn gaps(&self, who: &str, count: usize, hold: Duration) -> Vec<u64> {
        let stays = self.stays(who, "hand-over", 2, count, hold.as_micros() as u64);
        let changes = stays.windows(2).filter(|pair| pair[0].worker != pair[1].worker);
        changes.map(|pair| pair[1].enter.saturating_sub(pair[0].leave)).collect()
    }

    /// Returns the time from the signal to the acquire of the next holder.
    fn take_over(&self, who: &str, signal: i32, i: usize) -> u64 {
        let name = format!("take-over-{who}-{signal}-{i}");
        let mut holder = self.contenders(who, &name, 1, 1, 60_000_000).remove(0);
        holder.go();
        let _: u64 = holder.json();
        let mut next = self.contenders(who, &name, 1, 1, 1000).remove(0);
        next.go();
        // The waiter counts the members at intervals. With a fixed pause, each signal would meet the same phase.
        sleep(Duration::from_millis(150 + i as u64));
        let begin = now();
        holder.signal(signal);
        let stays: Vec<[u64; 3]> = next.json();
        stays[0][0].saturating_sub(begin)
    }
}
