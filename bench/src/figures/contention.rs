//! Processes that take one lock in turn.
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, LockOptions, Status, Wait};

use super::{Bench, OURS, Stay, quantile};

impl Bench {
    /// Measures hand-overs while all processes work: until the first one has finished.
    pub fn closed_loops(&mut self) {
        let count = self.pick(200, 10);
        self.report.table("processes");
        let mut at_16 = 0.0;
        for (n, who) in [(2, OURS), (16, OURS), (64, OURS), (16, "minimal")] {
            let count = if n == 64 { count / 4 + 5 } else { count };
            let stays = self.stays(who, &format!("crowd-{n}"), n, count, 0);
            let mut left = vec![count; n];
            let end = stays.iter().position(|stay| {
                left[stay.worker] -= 1;
                left[stay.worker] == 0
            });
            let seen = &stays[..=end.unwrap()];
            let changes = seen.windows(2).filter(|pair| pair[0].worker != pair[1].worker).count();
            let rate = changes as f64 * 1e9 / (seen[seen.len() - 1].enter - seen[0].enter) as f64;
            self.report.cell(
                &n.to_string(),
                &format!("hand-overs of {who}"),
                format!("{rate:.0} /s"),
            );
            match (who, n) {
                (OURS, 16) => {
                    at_16 = rate;
                    self.report
                        .target("2500 hand-overs a second with 16 processes", rate >= 2500.0);
                    self.report.headlines.push(("rate", format!("{rate:.0}")));
                }
                (OURS, 64) => self
                    .report
                    .target("64 processes reach 80 % of the rate of 16", rate >= 0.8 * at_16),
                _ => {}
            }
        }
    }

    /// Measures the waiting times of 33 processes: one holds and 32 wait. The start and the end of
    /// the run are left out.
    pub fn fairness(&mut self) {
        let (n, rounds) = (33, self.pick(20, 6));
        let stays = self.stays(OURS, "fair", n, rounds, 500);
        let steady = &stays[2 * n..stays.len() - 2 * n];
        let in_order = steady.is_sorted_by_key(|stay| stay.asked);
        let mut last = BTreeMap::new();
        let mut waits = Vec::new();
        for Stay { enter, leave, worker, .. } in &stays[n..stays.len() - n] {
            if let Some(left) = last.insert(worker, *leave) {
                waits.push(enter - left);
            }
        }
        let mean = waits.iter().sum::<u64>() as f64 / waits.len() as f64;
        let ratio = quantile(&mut waits, 1.0) / mean;
        self.report.table("time");
        self.times("a wait among 32 waiters that hold for 0.5 ms", "median", &mut waits);
        self.report.target("32 waiters are served in order", in_order);
        self.report.target("the longest wait is at most 2.2 times the mean", ratio <= 2.2);
    }

    pub fn timeouts(&mut self) {
        let client = Client::new(&self.server.url, ClientOptions::new()).unwrap();
        let lock = || client.lock("timeout", LockOptions::new()).unwrap();
        let (holder, waiter) = (lock(), lock());
        holder.acquire(Wait::Forever).unwrap();
        let wait = Duration::from_millis(50);
        let mut over: Vec<u64> = (0..self.pick(200, 10))
            .map(|_| {
                let begin = Instant::now();
                let error = waiter.acquire(Wait::For(wait)).unwrap_err();
                assert_eq!(error.status(), Status::Timeout);
                begin.elapsed().saturating_sub(wait).as_nanos() as u64
            })
            .collect();
        let [_, p99] = self.times("by which a timeout of 50 ms is late", "median", &mut over);
        self.report.target("a timeout is at most 5 ms late (p99)", p99 <= 5e6);
    }
}
