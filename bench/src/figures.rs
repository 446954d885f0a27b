//! The sections of docs/performance.md and docs/internals/measurements.md, and what their
//! measurements share.
use std::thread::sleep;
use std::time::Duration;

mod contention;
mod crowds;
mod distance;
mod faults;
mod go_service;
mod hand_overs;
mod idle;
mod languages;
mod overload;
mod pairs;
mod reaper;
mod recipes;
mod recovery;
mod server;
mod services;
mod uses;

use crate::process::{Server, Worker};
use crate::report::{Report, time};
use crate::work::{now, peer};

pub const OURS: &str = "portalock";
const PING: &str = "a PING, for comparison";
/// The locks that are written in Rust.
const NATIVE: [&str; 3] = [OURS, "SET NX", "rslock"];
const PEERS: [&str; 6] =
    ["SET NX", "rslock", "portalocker", "redis-py", "python-redis-lock", "redlock"];

fn all_locks() -> impl Iterator<Item = &'static str> {
    std::iter::once(OURS).chain(PEERS)
}

/// The fewest samples on which a published time may rest.
const SAMPLES_OF_MEDIAN: usize = 50;
const SAMPLES_OF_P99: usize = 200;

type Steps = &'static [fn(&mut Bench)];

pub const SECTIONS: [(&str, Steps); 16] = [
    ("faults", &[Bench::faults]),
    ("pairs", &[Bench::pairs, Bench::round_trips, Bench::cold]),
    ("languages", &[Bench::languages, Bench::runs]),
    ("go-service", &[Bench::go_service]),
    ("recovery", &[Bench::recovery]),
    ("hand-overs", &[Bench::hand_overs, Bench::deaths, Bench::stopped_holder, Bench::standby]),
    ("idle", &[Bench::held, Bench::cost_of_is_held]),
    ("contention", &[Bench::fairness, Bench::timeouts]),
    ("overload", &[Bench::overload]),
    ("distance", &[Bench::distance]),
    ("crowds", &[Bench::rushes, Bench::readers]),
    ("recipes", &[Bench::free_permit, Bench::busy_permits, Bench::watchers, Bench::list]),
    ("reaper", &[Bench::reaper]),
    ("services", &[Bench::semaphores_under_demand, Bench::service]),
    ("server", &[Bench::commands_of_pairs, Bench::costs_of_hand_overs]),
    ("uses", &[Bench::uses_at_rest, Bench::uses_at_work]),
];

pub struct Bench {
    server: Server,
    quick: bool,
    report: Report,
}

/// Measures one section, on a new server.
pub fn measure(steps: Steps, quick: bool) -> Report {
    let mut bench = Bench::new(quick);
    for step in steps {
        step(&mut bench);
    }
    bench.report
}

/// Returns a quantile. `share` is from 0 to 1.
fn quantile(samples: &mut [u64], share: f64) -> f64 {
    samples.sort_unstable();
    assert!(!samples.is_empty(), "there are no samples");
    samples[((samples.len() - 1) as f64 * share).round() as usize] as f64
}

/// Does the work for each item in a thread of its own. This is for work that mostly sleeps.
fn side_by_side<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> T + Sync,
) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

impl Bench {
    fn new(quick: bool) -> Self {
        Self { server: Server::start(), quick, report: Report::default() }
    }

    fn pick<T>(&self, full: T, quick: T) -> T {
        if self.quick { quick } else { full }
    }

    /// Writes the median into a cell, and returns it. Every median time of a page has to pass here.
    fn median(&mut self, row: &str, column: &str, samples: &mut [u64]) -> f64 {
        let median = quantile(samples, 0.5);
        self.report.cell(row, column, time(median));
        if samples.len() < SAMPLES_OF_MEDIAN {
            self.report.note_too_few(row);
        }
        median
    }

    /// Writes the median and the 99th percentile into a row, and returns them.
    fn times(&mut self, row: &str, column: &str, samples: &mut [u64]) -> [f64; 2] {
        let median = self.median(row, column, samples);
        let p99 = quantile(samples, 0.99);
        if samples.len() >= SAMPLES_OF_P99 {
            self.report.cell(row, "p99", time(p99));
        }
        [median, p99]
    }

    fn contenders(
        &self,
        who: &str,
        name: &str,
        n: usize,
        count: usize,
        hold_us: u64,
    ) -> Vec<Worker> {
        (0..n).map(|_| Worker::contender(who, &self.server.url, name, count, hold_us)).collect()
    }

    /// Measures PINGs of a client that uses no lock, and pauses before each. There is at least one.
    /// `is_over` gets their number.
    fn pings(&self, pause: Duration, is_over: impl Fn(usize) -> bool) -> Vec<u64> {
        let mut ping = peer("ping", &self.server.url, "");
        let mut spans = Vec::new();
        while spans.is_empty() || !is_over(spans.len()) {
            sleep(pause);
            let begin = now();
            ping.acquire();
            spans.push(now() - begin);
        }
        spans
    }

    /// Returns the critical sections of `n` processes in their order.
    fn stays(&self, who: &str, name: &str, n: usize, count: usize, hold: u64) -> Vec<Stay> {
        let name = format!("{name}-{who}");
        let mut workers = self.contenders(who, &name, n, count, hold);
        for worker in &mut workers {
            worker.go();
        }
        let mut stays = Vec::new();
        for (worker, process) in workers.iter_mut().enumerate() {
            let own: Vec<[u64; 3]> = process.json();
            stays.extend(own.into_iter().map(|[enter, leave, asked]| Stay {
                asked,
                enter,
                leave,
                worker,
            }));
        }
        stays.sort_unstable_by_key(|stay| stay.enter);
        stays
    }
}

/// One critical section: when its acquire began, when it began, and when it ended.
struct Stay {
    asked: u64,
    enter: u64,
    leave: u64,
    worker: usize,
}
