//! The cost of a free lock. A pair is an acquire and its release.
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use super::{Bench, NATIVE, OURS, PING, all_locks, quantile, time};
use crate::cores::on_core;
use crate::process::{Server, Worker};
use crate::work::{RECONNECT, now, peer};

/// The C program with one pair right after the other, so that the server's work on a release counts.
pub const C_WITHOUT_PINGS: &str = "C interface";

/// The times of many pairs, in nanoseconds.
#[derive(Default)]
pub struct Samples {
    acquires: Vec<u64>,
    pub pairs: Vec<u64>,
    pings: Vec<u64>,
}

/// Returns these locks, with [`RECONNECT`] after portalock.
fn with_reconnect(locks: impl IntoIterator<Item = &'static str>) -> Vec<&'static str> {
    let mut locks = Vec::from_iter(locks);
    locks.insert(1, RECONNECT);
    locks
}

type ByLock = BTreeMap<&'static str, Samples>;

/// Measures `count` pairs of each lock in each round. The locks take turns, because the speed of a
/// machine drifts.
fn in_turns(server: &Server, locks: &[&'static str], rounds: usize, count: usize) -> ByLock {
    let mut all = ByLock::new();
    if locks.contains(&RECONNECT) {
        server.settle();
    }
    for who in locks.repeat(rounds) {
        let (program, work, count) = match who {
            OURS | "C" => ("C", "pairs after 1 PING", count),
            C_WITHOUT_PINGS => ("C", "pair", count),
            // portalocker polls and sleeps, so each of its pairs takes long.
            "portalocker" => (who, "pair", count / 50),
            _ => (who, "pair", count),
        };
        let samples = all.entry(who).or_default();
        for times in
            Worker::start(program, work, &server.url, "pair", count, 0).json::<Vec<Vec<u64>>>()
        {
            samples.acquires.push(times[0]);
            samples.pairs.push(times[1]);
            samples.pings.extend(times.get(2));
        }
    }
    all
}

fn median_pair(all: &mut ByLock, who: &str) -> f64 {
    quantile(&mut all.get_mut(who).unwrap().pairs, 0.5)
}

impl Bench {
    pub fn pairs(&mut self) {
        let (rounds, count) = self.pick((7, 400), (1, 50));
        let mut two = in_turns(&self.server, &with_reconnect(all_locks()), rounds, count);
        self.report.table("lock");
        for who in with_reconnect(all_locks()) {
            let samples = two.get_mut(who).unwrap();
            self.median(who, "acquire", &mut samples.acquires);
            self.times(who, "pair", &mut samples.pairs);
        }
        self.median(PING, "acquire", &mut two.get_mut(OURS).unwrap().pings);
        let [ours, minimal] = [OURS, "SET NX"].map(|who| median_pair(&mut two, who));
        self.report.target("a pair is faster than `SET NX` on two cores", ours < minimal);
        self.report.headlines.extend([("pair", time(ours)), ("minimal", time(minimal))]);
        self.judge_reconnect(&mut two, "two cores");

        let mut one = self.pairs_on_one_core(&with_reconnect(NATIVE));
        self.report.table_of_details("lock");
        for who in with_reconnect(NATIVE) {
            self.report.cell(who, "pair on one core", time(median_pair(&mut one, who)));
        }
        let met = median_pair(&mut one, OURS) < median_pair(&mut one, "rslock");
        self.report.target("a pair is faster than rslock on one core", met);
        self.judge_reconnect(&mut one, "one core");
    }

    fn judge_reconnect(&mut self, all: &mut ByLock, cores: &str) {
        let met = median_pair(all, RECONNECT) <= 2.0 * median_pair(all, "SET NX");
        let target = format!("a pair with `reconnect` is at most 2 times `SET NX` on {cores}");
        self.report.target(&target, met);
    }

    /// Server and client share a processor. So their times add up, and no other processor hides a
    /// part of them.
    pub fn pairs_on_one_core(&self, locks: &[&'static str]) -> ByLock {
        let (rounds, count) = self.pick((15, 1000), (1, 50));
        on_core(0, || in_turns(&Server::start(), locks, rounds, count))
    }

    /// Counts round trips behind a proxy whose delay is far longer than all other work.
    pub fn round_trips(&mut self) {
        let delay = Duration::from_millis(25);
        let url = self.server.distant_url(delay);
        self.server.settle();
        for who in with_reconnect(NATIVE) {
            let mut lock = peer(who, &url, &format!("far-{who}"));
            let (mut acquire, mut pair) = (Vec::new(), Vec::new());
            for _ in 0..self.pick(7, 3) {
                let begin = now();
                lock.acquire();
                acquire.push(now() - begin);
                lock.release();
                pair.push(now() - begin);
                // The release may still be under way, and must not delay the next acquire.
                sleep(2 * delay);
            }
            let [acquire, pair] = [acquire, pair]
                .map(|mut spans| quantile(&mut spans, 0.5) as u128 / delay.as_nanos());
            self.report.cell(who, "round trips: acquire", acquire.to_string());
            self.report.cell(who, "round trips: pair", pair.to_string());
            if [OURS, RECONNECT].contains(&who) {
                self.report.target(
                    "a free lock takes one round trip, with or without `reconnect`",
                    acquire == 1,
                );
            }
        }
    }

    /// Measures the first acquires of new processes, with the connect.
    pub fn cold(&mut self) {
        let mut samples: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        self.server.settle();
        for (i, who) in with_reconnect(NATIVE).repeat(self.pick(100, 3)).into_iter().enumerate() {
            let mut worker =
                Worker::start(who, "cold", &self.server.url, &format!("cold-{i}"), 1, 0);
            samples.entry(who).or_default().push(worker.json());
        }
        for (who, mut spans) in samples {
            self.median(who, "connect and first acquire", &mut spans);
        }
    }
}
