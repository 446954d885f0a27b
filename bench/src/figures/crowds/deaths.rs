//! A long queue in which processes are killed.
use super::super::{Bench, OURS};
use crate::process::Worker;
use crate::work::now;

/// The process holds the lock until it is killed. If another process than the expected one has the
/// lock, the bench waits for this time.
const FOR_EVER_US: u64 = 60_000_000;

impl Bench {
    /// Starts processes that come one after the other. The first one holds the lock.
    fn queue(&self, name: &str, count: usize) -> Vec<Worker> {
        let mut meter = self.meter();
        let mut workers = self.contenders(OURS, name, count, 1, FOR_EVER_US);
        for (number, worker) in workers.iter_mut().enumerate() {
            worker.go();
            meter.settle(name, number + 1);
        }
        let _: u64 = workers[0].json();
        workers
    }

    /// Kills the first `count` processes. Returns the time until the next one gets the lock.
    fn kill(workers: &mut Vec<Worker>, count: usize) -> u64 {
        let begin = now();
        for worker in &workers[..count] {
            worker.signal(libc::SIGKILL);
        }
        workers.drain(..count);
        let granted: u64 = workers[0].json();
        granted.saturating_sub(begin)
    }

    pub fn deaths(&mut self) {
        let (rounds, waiters) = (self.pick(4, 1), 16);
        let (mut single, mut several) = (Vec::new(), Vec::new());
        for round in 0..rounds {
            let mut workers = self.queue(&format!("deaths-{round}"), waiters + 1);
            single.extend((0..8).map(|_| Self::kill(&mut workers, 1)));
            // Leave one process alive, whichever is next.
            let count = workers.len() - 1;
            several.push(Self::kill(&mut workers, count));
        }
        self.report.table_of_details("portalock, when");
        let row = format!("the holder crashes, with up to {waiters} waiters");
        let [median, worst] = self.times(&row, "median", &mut single);
        let row = "the holder and the next seven waiters crash together";
        let [_, of_several] = self.times(row, "median", &mut several);
        let met = median <= 60e6 && worst.max(of_several) <= 2e9;
        self.report.target("at most 60 ms after a crash in a queue (at worst 2 s)", met);
    }
}
