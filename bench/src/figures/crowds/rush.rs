//! Many acquires that start at the same time while the lock is held, and their effect on later
//! acquires and on other clients.
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, State};

use super::super::{Bench, quantile, time};
use super::{Served, held, overtaken};
use crate::meter::{Cost, Meter};
use crate::process::Worker;
use crate::work::now;

/// The time that a rush of up to 1000 acquires may take, and the time for which other clients feel
/// it.
const SPAN: Duration = Duration::from_secs(2);

/// One rush: its processes, its lock, and the name of its column.
struct Rush {
    name: String,
    figure: String,
    count: usize,
    workers: Vec<Worker>,
    holder: Lock,
}

impl Bench {
    pub fn rushes(&mut self) {
        self.report.table("writers that start together");
        self.report.details(&[
            "commands each",
            "the holder's answer to `holders`",
            "commands of each at rest",
            "commands to join behind them",
            "served",
        ]);
        let (one, processes, each, many) = self.pick((1000, 20, 50, 250), (100, 4, 10, 20));
        let rush = self.rush(1, one);
        let late = self.late(&rush);
        self.drain(rush, Some(late));
        let rush = self.rush(processes, each);
        self.drain(rush, None);
        let rush = self.rush(processes, many);
        self.drain(rush, None);
    }

    fn rush(&mut self, processes: usize, each: usize) -> Rush {
        let (name, count) = (format!("rush-{processes}-{each}"), processes * each);
        let figure = match processes {
            1 => format!("{count} in one process"),
            _ => format!("{count} in {processes} processes"),
        };
        let mut meter = self.meter();
        let holder = held(&self.server.url, &name);
        let crowd = |_| self.crowd(&name, each, false, Duration::ZERO);
        let mut workers: Vec<_> = (0..processes).map(crowd).collect();
        let over = AtomicBool::new(false);
        let before = meter.begin();
        let begun = Instant::now();
        let (took, commands, mut pings, look) = std::thread::scope(|scope| {
            let pinging = scope
                .spawn(|| self.pings(Duration::from_millis(1), |_| over.load(Ordering::Relaxed)));
            let looking = scope.spawn(|| self.look(&name, &holder));
            for worker in &mut workers {
                worker.go();
            }
            meter.settle(&name, count + 1);
            let took = begun.elapsed();
            let commands = meter.end(before).each(count).commands;
            sleep(self.pick(SPAN, Duration::ZERO).saturating_sub(took));
            over.store(true, Ordering::Relaxed);
            (took, commands, pinging.join().unwrap(), looking.join().unwrap())
        });
        let ping = quantile(&mut pings, 0.99);
        let answer = look.map_or("none".to_owned(), |look| time(look.as_nanos() as f64));
        self.report.cell("all are in the queue after", &figure, time(took.as_nanos() as f64));
        self.report.cell("commands each", &figure, format!("{commands:.1}"));
        self.report.cell(
            "slowest PING of another client",
            &figure,
            time(quantile(&mut pings, 1.0)),
        );
        self.report.cell("the holder's answer to `holders`", &figure, answer);
        if count <= 1000 {
            self.report.target("up to 1000 writers are in the queue within 2 s", took <= SPAN);
            self.report.target("up to 1000 writers delay a PING by at most 20 ms", ping <= 20e6);
        }
        self.report.target("at most 40 commands a writer", commands <= 40.0);
        self.report.target("the holder answers an observer", look.is_some());
        Rush { name, figure, count, workers, holder }
    }

    /// Measures how long an observer waits for the holder's answer, shortly after the start of a
    /// rush. Returns `None` if the holder does not answer.
    fn look(&self, name: &str, holder: &Lock) -> Option<Duration> {
        let client = Client::new(&self.server.url, ClientOptions::new()).unwrap();
        sleep(Duration::from_millis(50));
        let begun = Instant::now();
        let found = client
            .holders(name, Duration::from_secs(5))
            .inspect_err(|error| eprintln!("the observer: {error}"))
            .ok()?;
        let first = found.first().filter(|first| first.state == State::Held)?;
        (Some(&first.id) == holder.holder_id().as_ref()).then(|| begun.elapsed())
    }

    /// Measures acquires that join one after the other behind the others. The cost of the waiters
    /// at rest is left out.
    fn late(&mut self, rush: &Rush) -> Worker {
        let mut meter = self.meter();
        let at_rest = self.at_rest(&mut meter, rush);
        let joins = self.pick(50, 10);
        let mut late = self.crowd(&rush.name, joins, false, Duration::from_millis(10));
        let before = meter.begin();
        late.go();
        meter.settle(&rush.name, rush.count + joins + 1);
        let each = meter.end_beside(before, at_rest).each(joins).commands;
        self.report.cell("commands to join behind them", &rush.figure, format!("{each:.1}"));
        self.report.target("at most 20 commands to join later", each <= 20.0);
        late
    }

    /// Returns the cost of all waiters in one second, and adds a row for one of them.
    fn at_rest(&mut self, meter: &mut Meter, rush: &Rush) -> Cost {
        sleep(Duration::from_millis(500));
        let all = meter.at_rest(self.pick(Duration::from_secs(5), Duration::from_secs(2)));
        let each = all.each(rush.count).commands;
        self.report.cell("commands of each at rest", &rush.figure, format!("{each:.2} /s"));
        self.report.target("at most 1.1 commands a second at rest", each <= 1.1);
        all
    }

    /// Serves all acquires. The late ones must come last. The acquires of a rush overlap, so their
    /// order is not exact. But no acquire should be overtaken by one that started when it was
    /// already in the queue.
    fn drain(&mut self, mut rush: Rush, late: Option<Worker>) {
        let begin = now();
        rush.holder.release().unwrap();
        let mut served: Served = rush.workers.iter_mut().flat_map(Worker::json::<Served>).collect();
        served.sort_unstable_by_key(|[_, granted]| *granted);
        let rate = served.len() as f64 * 1e9 / (served[served.len() - 1][1] - begin) as f64;
        self.report.cell("served", &rush.figure, format!("{rate:.0} /s"));
        if rush.workers.len() == 1 {
            self.report.target("1500 writers of one process are served a second", rate >= 1500.0);
        }
        let most = overtaken(&served);
        self.report.cell("overtaken by at most", &rush.figure, time(most as f64));
        self.report.target("none is overtaken by more than 250 ms", most <= 250_000_000);
        let Some(mut late) = late else { return };
        let late: Served = late.json();
        let most = overtaken(&late);
        let last = late[0][1] > served[served.len() - 1][1];
        let met = last && most <= 30_000_000;
        self.report.target("later writers come last, in their order to within 30 ms", met);
    }
}
