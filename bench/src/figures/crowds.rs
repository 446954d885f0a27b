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

    fn crowd(&self, name: &str, count: usize, shared: bool, gap: Duration) -> Worker {
        let [count, shared, gap] =
            [count as u128, u128::from(shared), gap.as_micros()].map(|number| number.to_string());
        let mut worker = Worker::own(&["crowd", &self.server.url, name, &count, &shared, &gap]);
        assert_eq!(worker.line(), "ready");
        worker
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
}
