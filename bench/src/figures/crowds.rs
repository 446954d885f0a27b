//! Many acquires at one lock. The server counts the commands and bytes.
mod deaths;
mod rush;

use std::thread::sleep;
use std::time::Duration;

use portalock::{Client, ClientOptions, Lock, LockOptions, Wait};

use super::{Bench, time};
use crate::meter::{Cost, Meter};
use crate::process::Worker;
use crate::work::now;

const LONG: Duration = Duration::from_secs(60);
/// The processes of the clients with short deadlines.
const PROCESSES: usize = 8;

/// Returns a held lock. The others wait until the bench releases it.
fn held(url: &str, name: &str) -> Lock {
    let client = Client::new(url, ClientOptions::new()).unwrap();
    let lock = client.lock(name, LockOptions::new()).unwrap();
    lock.acquire(Wait::Forever).unwrap();
    lock
}

/// The start and the grant of each acquire, in nanoseconds, in the order of the grants.
type Served = Vec<[u64; 2]>;

/// Returns the longest time by which an acquire was overtaken: another one started later and was
/// served earlier.
fn overtaken(served: &Served) -> u64 {
    let mut latest = 0;
    let later = |[begun, _]: &[u64; 2]| {
        latest = latest.max(*begun);
        latest - begun
    };
    served.iter().map(later).max().unwrap()
}

impl Bench {
    fn meter(&self) -> Meter {
        Meter::new(self.server.connection())
    }

    fn own_worker(&self, work: &str, name: &str, words: &[u128]) -> Worker {
        let mut command = std::process::Command::new(std::env::current_exe().unwrap());
        command.args(["own", work, &self.server.url, name]);
        command.args(words.iter().map(u128::to_string));
        let mut worker = Worker::spawn(command);
        assert_eq!(worker.line(), "ready");
        worker
    }

    fn crowd(&self, name: &str, count: usize, shared: bool, gap: Duration) -> Worker {
        let words = [count as u128, u128::from(shared), gap.as_micros()];
        self.own_worker("crowd", name, &words)
    }

    pub fn deadlines(&mut self) {
        self.report.table("short timeouts");
        self.report.details(&["errors"]);
        let (few, many) = self.pick((128, 256), (32, 64));
        self.short_deadlines(few, Duration::from_millis(100), 300.0);
        self.short_deadlines(many, Duration::from_millis(50), 200.0);
    }

    pub fn costs_of_hand_overs(&mut self) {
        self.report.table_of_details("waiters");
        let mut of_16 = Cost::default();
        for n in self.pick(&[4, 16, 64, 256, 1000][..], &[4, 16, 64]) {
            let cost = self.cost_of_hand_overs(*n);
            if *n == 16 {
                of_16 = cost;
            }
            self.report.cell(
                &n.to_string(),
                "commands a hand-over",
                format!("{:.1}", cost.commands),
            );
            self.report.cell(
                &n.to_string(),
                "bytes that the server writes",
                format!("{:.0}", cost.bytes),
            );
            self.report.target("at most 24 commands a hand-over", cost.commands <= 24.0);
            if *n == 1000 {
                let most = of_16.times(1.1);
                let met = cost.commands <= most.commands && cost.bytes <= most.bytes;
                self.report.target(
                    "a hand-over costs at most 10 % more with 1000 waiters than with 16",
                    met,
                );
            }
        }
    }

    /// Measures hand-overs while `n` acquires wait on average. So half of the served ones come on
    /// top of `n`. The last hand-over goes to a lock of the bench. It keeps the others waiting
    /// until the counts are read.
    fn cost_of_hand_overs(&self, n: usize) -> Cost {
        let name = format!("cost-{n}");
        let mut meter = self.meter();
        let served = n.min(12);
        let (rest, rounds) = (n - served / 2 - 1, self.pick(5, 1));
        let mut sum = Cost::default();
        for _ in 0..rounds {
            let holder = held(&self.server.url, &name);
            let mut first = self.crowd(&name, served, false, Duration::ZERO);
            first.go();
            meter.settle(&name, served + 1);
            let client = Client::new(&self.server.url, ClientOptions::new()).unwrap();
            client.event_descriptor().unwrap();
            let gate = client.lock(&name, LockOptions::new()).unwrap();
            gate.start_acquire(None, Wait::Forever, None).unwrap();
            meter.settle(&name, served + 2);
            let mut others = self.crowd(&name, rest, false, Duration::ZERO);
            others.go();
            meter.settle(&name, served + rest + 2);
            // Wait until the joins are over.
            sleep(Duration::from_millis(300));
            let at_rest = meter.at_rest(Duration::from_millis(500));
            let begin = meter.begin();
            holder.release().unwrap();
            client.next_event(Some(LONG)).unwrap().expect("no acquire has ended in 60 s");
            sum = sum + meter.end_beside(begin, at_rest);
            assert!(gate.is_held());
            gate.release().unwrap();
            let _: [Served; 2] = [first.json(), others.json()];
        }
        sum.each((served + 1) * rounds)
    }

    pub fn readers(&mut self) {
        let count = self.pick(1000, 100);
        let mut meter = self.meter();
        let mut readers = self.crowd("readers", count, true, Duration::ZERO);
        let (before, begin) = (meter.begin(), now());
        readers.go();
        let served: Served = readers.json();
        let commands = meter.end(before).each(count).commands;
        let took = served[count - 1][1] - begin;
        self.report.table_of_details("readers that start together");
        self.report.cell(&count.to_string(), "all hold after", time(took as f64));
        self.report.cell(&count.to_string(), "commands each", format!("{commands:.1}"));
        let met = took <= 3_000_000_000 && commands <= 60.0;
        self.report.target("all readers hold within 3 s, with at most 60 commands each", met);
    }

    /// Measures acquires with a short deadline. Each holder keeps the lock for 1 ms.
    fn short_deadlines(&mut self, clients: usize, deadline: Duration, least: f64) {
        // How long a thread waits for a processor changes from second to second, so the median of
        // several runs counts.
        let (runs, span) = self.pick((3, Duration::from_secs(2)), (1, Duration::from_millis(200)));
        let mut ends: Vec<_> =
            (0..runs).map(|run| self.deadlines_met(clients, deadline, span, run)).collect();
        ends.sort_by_key(|[grants, ..]| *grants);
        let [grants, timeouts, failures] = ends[runs / 2];
        let rate = grants as f64 / span.as_secs_f64();
        let all = (grants + timeouts + failures).max(1);
        let share = 100.0 * grants as f64 / all as f64;
        let ms = deadline.as_millis();
        let figure = format!("{clients} clients that wait up to {ms} ms");
        self.report.cell(&figure, "grants", format!("{rate:.0} /s"));
        self.report.cell(&figure, "acquires that succeed", format!("{share:.0} %"));
        self.report.cell(&figure, "errors", failures.to_string());
        self.report
            .target(&format!("{least} grants a second for {clients} clients"), rate >= least);
    }

    /// Returns the grants, the timeouts and the other failures in a time span.
    fn deadlines_met(
        &mut self,
        clients: usize,
        deadline: Duration,
        span: Duration,
        run: usize,
    ) -> [u64; 3] {
        let hold = Duration::from_millis(1);
        let each = (clients / PROCESSES) as u128;
        let words = [each, deadline.as_micros(), hold.as_micros(), span.as_micros()];
        let name = format!("deadlines-{clients}-{run}");
        let mut workers: Vec<_> =
            (0..PROCESSES).map(|_| self.own_worker("deadlines", &name, &words)).collect();
        workers.iter_mut().for_each(Worker::go);
        let ends: Vec<[u64; 3]> = workers.iter_mut().map(Worker::json).collect();
        [0, 1, 2].map(|i: usize| ends.iter().map(|end| end[i]).sum())
    }
}
