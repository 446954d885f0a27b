//! How soon the next process has the lock: after a release, a crash and a stop.
use std::thread::sleep;
use std::time::Duration;

use super::{Bench, OURS, PEERS, PING, quantile, side_by_side, time};
use crate::chart::{self, HandOver};
use crate::cores::on_core;
use crate::dice::Dice;
use crate::process::Worker;
use crate::work::{WOKEN, now};

/// Each lock, how its waiter learns of a release, and the milliseconds over which the releases are
/// spread. For a lock that retries, these cover whole intervals. [`PEERS`] have the same order.
const LOCKS: [(&str, &str, u64); 8] = [
    (OURS, "is woken", 11),
    ("SET NX", "retries after 1 ms", 11),
    ("rslock", "retries after 0 to 200 ms", 200),
    ("portalocker", "retries after 125 to 375 ms", 250),
    ("redis-py", "retries after 100 ms", 100),
    ("python-redis-lock", "is woken", 11),
    ("redlock", "retries after 100 to 300 ms", 200),
    (WOKEN, "is woken", 11),
];
/// The time in which a waiter has begun to wait.
const SETTLING: Duration = Duration::from_millis(3);

/// How long a new waiter has waited at a crash.
const BRIEFLY: Duration = Duration::from_millis(150);

/// The locks whose time after a release is in the README, each with the name of its place there.
const HEADLINES: [(&str, &str); 4] = [
    (OURS, "hand-over"),
    (WOKEN, "hand-over-woken"),
    ("SET NX", "hand-over-minimal"),
    ("redis-py", "hand-over-redis-py"),
];

/// Returns the times from `count` releases to the next grants. Each release comes at a random
/// moment of its part of `spread`. Its process asks again only when the other one holds, because a
/// lock without a queue would else go back to it.
fn gaps(
    [holder, waiter]: &mut [Worker; 2],
    spread: Duration,
    count: u32,
    dice: &mut Dice,
) -> Vec<u64> {
    let mut gaps = Vec::new();
    holder.go();
    holder.json::<u64>();
    for part in 0..count {
        waiter.go();
        let moment = f64::from(part) + dice.below(1_000) as f64 / 1e3;
        sleep(SETTLING + (spread / count).mul_f64(moment));
        holder.go();
        gaps.push(waiter.json::<u64>() - holder.json::<u64>());
        std::mem::swap(holder, waiter);
    }
    holder.go();
    holder.json::<u64>();
    gaps
}

impl Bench {
    pub fn hand_overs(&mut self) {
        // The server has one processor, and the clients the other. Otherwise some messages would
        // have to wake a processor and some would not.
        let pinned = on_core(0, || Self::new(self.quick));
        let (mut pings, gaps) = on_core(1, || pinned.pings_and_gaps());
        let ping = quantile(&mut pings, 0.5);
        let mut crashes = self.crashes().into_iter();
        let mut locks = Vec::new();
        self.report.table("lock");
        // The page has crashes in the section `faults`, where the locks have equal times.
        self.report.details(&["after a crash", PING]);
        for ((who, how, _), mut gaps) in LOCKS.into_iter().zip(gaps) {
            let [release, p99] = self.times(who, "after a release", &mut gaps);
            self.report.cell(who, "samples", gaps.len().to_string());
            self.report.cell(who, "the waiter", how.to_owned());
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

    /// Returns the time from a SIGKILL to the next grant, for each lock. A quick run does not wait
    /// for leases.
    fn crashes(&mut self) -> Vec<f64> {
        let mut ours: Vec<_> = (0..self.pick(50, 3))
            .map(|i| self.take_over(OURS, libc::SIGKILL, i, BRIEFLY))
            .collect();
        let [median, p99] = [0.5, 0.99].map(|share| quantile(&mut ours, share));
        self.report
            .target("at most 25 ms after a crash (p99: 60 ms)", median <= 25e6 && p99 <= 60e6);
        let peers = side_by_side(self.pick(&PEERS[..], &[]).iter().zip(0..), |(who, number)| {
            // Interpreters that start together would delay each other.
            sleep(Duration::from_secs(number));
            self.take_over(who, libc::SIGKILL, 0, BRIEFLY) as f64
        });
        [vec![median], peers].concat()
    }

    pub fn stopped_holder(&mut self) {
        let mut spans =
            side_by_side(0..self.pick(5, 1), |i| self.take_over(OURS, libc::SIGSTOP, i, BRIEFLY));
        let [_, worst] = self.times("the holder is stopped for good", "median", &mut spans);
        self.report.target("a stopped holder is passed within 6 s", worst <= 6e9);
    }

    /// A waiter that has waited for long looks for a crash less often.
    pub fn standby(&mut self) {
        let waited = self.pick(Duration::from_secs(30), BRIEFLY);
        // The steps of 25 ms spread the crashes over the waiter's interval.
        let crash = |i: usize| self.take_over(OURS, libc::SIGKILL, 100 + 25 * i, waited);
        let worst = time(quantile(&mut side_by_side(0..self.pick(50, 1), crash), 1.0));
        self.report.table("after a crash, portalock");
        self.report.cell("for a standby that has waited for 30 s", "worst of 50", worst.clone());
        self.report.headlines.push(("crash-standby", worst));
    }

    /// Returns the times of PINGs after a pause, and those of the hand-overs of each of [`LOCKS`].
    fn pings_and_gaps(&self) -> (Vec<u64>, [Vec<u64>; LOCKS.len()]) {
        let start = |who| {
            let name = format!("hand-over-{who}");
            let mut worker = Worker::start(who, "obey", &self.server.url, &name, 0, 0);
            assert_eq!(worker.line(), "ready", "{who}");
            worker
        };
        let mut pairs = LOCKS.map(|(who, ..)| [who; 2].map(start));
        let mut all = LOCKS.map(|_| Vec::new());
        let mut pings = Vec::new();
        let mut dice = Dice::with_seed(1);
        // The locks take turns, because how fast a processor wakes changes every few seconds.
        for _ in 0..self.pick(5, 1) {
            pings.extend(self.pings(SETTLING, |done| done == 40));
            for (at, (.., spread)) in LOCKS.into_iter().enumerate() {
                let count = self.pick(if spread > 100 { 10 } else { 40 }, 2);
                let spread = Duration::from_millis(spread);
                all[at].extend(gaps(&mut pairs[at], spread, count, &mut dice));
            }
        }
        (pings, all)
    }

    /// Returns the time from the signal to the acquire of the next holder.
    fn take_over(&self, who: &str, signal: i32, i: usize, waited: Duration) -> u64 {
        let name = format!("take-over-{who}-{signal}-{i}");
        let mut holder = self.contenders(who, &name, 1, 1, 60_000_000).remove(0);
        holder.go();
        let _: u64 = holder.json();
        let mut next = self.contenders(who, &name, 1, 1, 1000).remove(0);
        next.go();
        // The waiter counts the members at intervals. With a fixed pause, each signal would meet
        // the same phase.
        sleep(waited + Duration::from_millis(i as u64));
        let begin = now();
        holder.signal(signal);
        let stays: Vec<[u64; 3]> = next.json();
        stays[0][0].saturating_sub(begin)
    }
}
