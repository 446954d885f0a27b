//! Processes that take one lock in turn.
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, LockOptions, Status, Wait};

use super::{Bench, OURS, Stay, quantile};

impl Bench {
    /// Measures the waiting times of 33 processes: one holds and 32 wait. The start and the end of
    /// the run are left out.
    pub fn fairness(&mut self) {
        let (n, rounds) = (33, self.pick(20, 6));
        let stays = self.stays(OURS, "fair", n, rounds, 500);
        let steady = &stays[2 * n..stays.len() - 2 * n];
        // docs/guarantees.md allows any order for acquires that begin within 10 ms.
        let mut latest = 0;
        let in_order = steady.iter().all(|stay| {
            latest = stay.asked.max(latest);
            latest - stay.asked <= 10_000_000
        });
        let mut last = BTreeMap::new();
        let mut waits = Vec::new();
        for Stay { enter, leave, worker, .. } in &stays[n..stays.len() - n] {
            if let Some(left) = last.insert(worker, *leave) {
                waits.push(enter - left);
            }
        }
        let mean = waits.iter().sum::<u64>() as f64 / waits.len() as f64;
        let ratio = quantile(&mut waits, 1.0) / mean;
        self.report.table_of_details("time");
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
