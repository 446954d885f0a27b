//! What three ordinary uses cost the server: a standby, a lock for each request, and a busy lock.
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Wait};

use super::{Bench, side_by_side};
use crate::report::time;
use crate::work::{Minimal, Peer};

/// What the server has done, or does in a second.
#[derive(Clone, Copy)]
struct Work {
    commands: f64,
    processor_seconds: f64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Key,
    Own,
    Shared,
}

/// Who waits for whom at rest.
#[derive(Clone, Copy)]
enum Rest {
    /// This number of locks, each with a holder and a standby.
    Standbys(Kind, usize),
    /// One waiter at a full semaphore of this size.
    Semaphore(u32),
}

impl Bench {
    pub fn uses_at_rest(&mut self) {
        let (few, many, permits) = self.pick((100, 1000, 256), (5, 20, 8));
        let rows = [
            (format!("{few} locks with a standby each"), Rest::Standbys(Kind::Own, few), 15.0),
            (
                format!("{many} such locks on shared connections"),
                Rest::Standbys(Kind::Shared, many),
                7.0,
            ),
            (
                format!("one waiter at a full semaphore of {permits}"),
                Rest::Semaphore(permits),
                2000.0,
            ),
        ];
        let works = side_by_side(&rows, |(_, rest, _)| Self::new(self.quick).work_at_rest(*rest));
        self.report.table("after 30 s of waiting");
        for ((row, rest, most), work) in rows.iter().zip(works) {
            let each = work.commands
                / if let Rest::Standbys(_, locks) = rest { *locks as f64 } else { 1.0 };
            self.report.cell(row, "commands for each waiter", format!("{each:.1} /s"));
            let share = format!("{:.1} %", 100.0 * work.processor_seconds);
            self.report.cell(row, "share of the server's core", share);
            self.report.target(&format!("at most {most} commands a second: {row}"), each <= *most);
        }
    }

    fn work_at_rest(&self, rest: Rest) -> Work {
        let (kind, holders, waiters) = match rest {
            Rest::Standbys(kind, locks) => (kind, locks, locks),
            Rest::Semaphore(permits) => (Kind::Own, permits as usize, 1),
        };
        let make = |client: &Client, number: usize| match rest {
            Rest::Standbys(..) => {
                client.lock(&format!("shard-{number}"), LockOptions::new()).unwrap()
            }
            Rest::Semaphore(permits) => {
                client.semaphore("pool", permits, LockOptions::new()).unwrap()
            }
        };
        let (first, second) = (self.client(kind), self.client(kind));
        let held: Vec<Lock> = (0..holders).map(|number| make(&first, number)).collect();
        for lock in &held {
            lock.acquire(Wait::Forever).unwrap();
        }
        second.event_descriptor().unwrap();
        let waiting: Vec<Lock> = (0..waiters).map(|number| make(&second, number)).collect();
        for lock in &waiting {
            lock.start_acquire(None, Wait::Forever, None).unwrap();
        }
        // Waiters count less often the longer they have waited.
        sleep(Duration::from_millis(self.pick(30_000, 100)));
        let work = self.work_in(Duration::from_millis(self.pick(8_000, 400)));
        assert!(held.iter().all(Lock::is_held), "a held lock was lost");
        work
    }

    pub fn uses_at_work(&mut self) {
        self.report.table("8 threads lock a new name each time");
        let requests = [
            ("SET NX", Kind::Key, 8),
            ("portalock", Kind::Own, 8),
            ("portalock on a shared connection", Kind::Shared, 8),
        ];
        self.rows_of_work(requests, false);

        self.report.table("clients hand one lock over");
        let clients = [
            ("SET NX, retried after 1 ms, 16 clients", Kind::Key, 16),
            ("portalock, 16 clients", Kind::Own, 16),
            ("portalock, 64 clients", Kind::Own, 64),
        ];
        let [(key, _), (rate, commands), (of_64, _)] = self.rows_of_work(clients, true);
        self.report.target("45 % of the hand-overs of `SET NX`", rate >= 0.45 * key);
        self.report.target("at most 22 commands for such a hand-over", commands <= 22.0);
        self.report.target("64 clients reach 80 % of the rate of 16", of_64 >= 0.8 * rate);
        let rates = [("rate", rate), ("rate-minimal", key)];
        self.report.headlines.extend(rates.map(|(name, rate)| (name, format!("{rate:.0}"))));
    }

    /// Measures the rows in turns. Returns the rate of each, and the commands for each grant.
    fn rows_of_work(&mut self, rows: [(&str, Kind, usize); 3], is_busy: bool) -> [(f64, f64); 3] {
        let round = |_| rows.map(|(_, kind, threads)| self.round_of_work(kind, threads, is_busy));
        let rounds = Vec::from_iter((0..self.pick(4, 1)).map(round));
        std::array::from_fn(|at| {
            let mean = |figure: fn(&(f64, Work)) -> f64| {
                rounds.iter().map(|round| figure(&round[at])).sum::<f64>() / rounds.len() as f64
            };
            let rate = mean(|(rate, _)| *rate);
            let commands = mean(|(_, server)| server.commands) / rate;
            let seconds = mean(|(_, server)| server.processor_seconds) / rate;
            let (row, ..) = rows[at];
            self.report.cell(row, "rate", format!("{rate:.0} /s"));
            self.report.cell(row, "commands each", format!("{commands:.1}"));
            self.report.cell(row, "server time each", time(1e9 * seconds));
            (rate, commands)
        })
    }

    /// Lets threads acquire and release, each time with a new lock object. If the lock `is_busy`,
    /// all want the same one, each has its own client, and only a change of the holder counts.
    /// Returns the rate, and the server's work in a second.
    fn round_of_work(&self, kind: Kind, threads: usize, is_busy: bool) -> (f64, Work) {
        let (is_over, done, holder) =
            (AtomicBool::new(false), AtomicU64::new(0), AtomicUsize::new(usize::MAX));
        let common = self.client(kind);
        let work = |thread: usize| {
            let client = if is_busy { self.client(kind) } else { common.clone() };
            let mut key = (kind == Kind::Key).then(|| Minimal::new(&self.server.url, ""));
            for round in 0_u64.. {
                if is_over.load(Relaxed) {
                    break;
                }
                let name =
                    if is_busy { "order".to_owned() } else { format!("order:{thread}:{round}") };
                let mut own;
                let lock: &mut dyn Peer = match &mut key {
                    Some(key) => {
                        key.name = name;
                        key
                    }
                    None => {
                        own = client.lock(&name, LockOptions::new()).unwrap();
                        &mut own
                    }
                };
                lock.acquire();
                done.fetch_add(
                    u64::from(!is_busy || holder.swap(thread, Relaxed) != thread),
                    Relaxed,
                );
                lock.release();
            }
        };
        std::thread::scope(|scope| {
            for thread in 0..threads {
                scope.spawn(move || work(thread));
            }
            sleep(Duration::from_millis(self.pick(300, 50)));
            let (before, begun) = (done.load(Relaxed), Instant::now());
            let server = self.work_in(Duration::from_millis(self.pick(1_000, 150)));
            let rate = (done.load(Relaxed) - before) as f64 / begun.elapsed().as_secs_f64();
            is_over.store(true, Relaxed);
            (rate, server)
        })
    }

    fn client(&self, kind: Kind) -> Client {
        let mut options = ClientOptions::new();
        options.shared_connection(kind == Kind::Shared);
        Client::new(&self.server.url, options).unwrap()
    }

    /// Watches the server for this time, and returns its work in a second.
    fn work_in(&self, span: Duration) -> Work {
        let mut connection = self.server.connection();
        let mut so_far = || {
            let info: redis::InfoDict = redis::cmd("INFO").query(&mut connection).unwrap();
            let number = |name| info.get::<f64>(name).unwrap();
            let processor_seconds = number("used_cpu_sys") + number("used_cpu_user");
            (
                Instant::now(),
                Work { commands: number("total_commands_processed"), processor_seconds },
            )
        };
        let (begun, before) = so_far();
        sleep(span);
        let (ended, after) = so_far();
        let seconds = (ended - begun).as_secs_f64();
        Work {
            commands: (after.commands - before.commands) / seconds,
            processor_seconds: (after.processor_seconds - before.processor_seconds) / seconds,
        }
    }
}
