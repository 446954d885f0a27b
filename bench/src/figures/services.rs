//! Threads that work as those of a service do: they think, take a lock or a permit with a new
//! object, work, and release.
use std::thread::sleep;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Wait};
use redis::Connection;

use super::{Bench, OURS, side_by_side, time};
use crate::dice::Dice;
use crate::work::now;

const SORTED_SET: &str = "a sorted set, retried after 100 ms";
const TAKE_PERMIT: &str = "redis.call('zremrangebyscore', KEYS[1], 0, ARGV[2] - 10000) \
    return redis.call('zcard', KEYS[1]) < ARGV[3] + 0 and redis.call('zadd', KEYS[1], ARGV[2], ARGV[1])";
const DELETE_OWN: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then redis.call('del', KEYS[1]) end";

#[derive(Clone, Copy, PartialEq)]
enum Subject {
    Ours {
        shares: bool,
    },
    /// A key, or a sorted set for permits. It tries again after this time.
    Polling(Duration),
}

#[derive(Clone, Copy)]
struct Load {
    round_trip: Duration,
    /// The threads share these.
    clients: usize,
    threads: usize,
    /// `None` for locks.
    permits: Option<u32>,
    /// The names are chosen by Zipf's law.
    names: usize,
    /// The mean times.
    work: Duration,
    think: Duration,
    /// At the start, no work ends for this time.
    stall: Duration,
    /// The time after that until the measurement, and its length.
    warm_up: Duration,
    length: Duration,
}

/// What one thread locks with.
#[expect(clippy::large_enum_variant, reason = "each thread has only one")]
enum Locker<'a> {
    Ours(&'a Client, Option<Lock>),
    Polling(Connection, Duration),
}

impl Locker<'_> {
    fn acquire(&mut self, name: &str, permits: Option<u32>, id: usize) {
        match self {
            Self::Ours(client, held) => {
                let lock = match permits {
                    Some(permits) => client.semaphore(name, permits, LockOptions::new()),
                    None => client.lock(name, LockOptions::new()),
                };
                held.insert(lock.unwrap()).acquire(Wait::Forever).unwrap();
            }
            Self::Polling(connection, pause) => {
                let command = || match permits {
                    Some(permits) => redis::cmd("EVAL")
                        .arg((TAKE_PERMIT, 1, name, id, now() / 1_000_000, permits))
                        .clone(),
                    None => redis::cmd("SET").arg((name, id, "NX", "PX", 10_000)).clone(),
                };
                while !command().query::<bool>(connection).unwrap() {
                    sleep(*pause);
                }
            }
        }
    }

    fn release(&mut self, name: &str, permits: Option<u32>, id: usize) {
        match (self, permits) {
            (Self::Ours(_, held), _) => held.take().unwrap().release().unwrap(),
            (Self::Polling(connection, _), Some(_)) => {
                redis::cmd("ZREM").arg((name, id)).exec(connection).unwrap()
            }
            (Self::Polling(connection, _), None) => {
                redis::cmd("EVAL").arg((DELETE_OWN, 1, name, id)).exec(connection).unwrap()
            }
        }
    }
}

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl Bench {
    /// Returns the waits in nanoseconds, and the mean number of holders.
    fn under_load(&self, subject: Subject, load: Load) -> (Vec<u64>, f64) {
        let (url, stem, mut options) =
            (self.server.distant_url(load.round_trip), now(), ClientOptions::new());
        options.shared_connection(subject == Subject::Ours { shares: true });
        let new_client = |_| Client::new(&url, options.clone()).unwrap();
        let clients = Vec::from_iter((0..load.clients).map(new_client));
        let resumes_at = Instant::now() + load.stall;
        let window = resumes_at + load.warm_up..resumes_at + load.warm_up + load.length;
        let results = side_by_side(0..load.threads, |id| {
            let mut locker = match subject {
                Subject::Ours { .. } => Locker::Ours(&clients[id % load.clients], None),
                Subject::Polling(pause) => Locker::Polling(
                    redis::Client::open(&*url).unwrap().get_connection().unwrap(),
                    pause,
                ),
            };
            let (mut dice, mut waits, mut held) =
                (Dice::with_seed(id as u64), Vec::new(), Duration::ZERO);
            let mut chance = || dice.between(1, 1_000_000) as f64 / 1e6;
            loop {
                let think = load.think.mul_f64(-chance().ln());
                if Instant::now() + think > window.end {
                    return (waits, held);
                }
                sleep(think);
                let (name, begun) = (
                    format!("{stem}:{}", (load.names as f64).powf(chance()) as u64),
                    Instant::now(),
                );
                locker.acquire(&name, load.permits, id);
                let granted = Instant::now();
                if granted > window.start {
                    waits.push((granted - begun).as_nanos() as u64);
                }
                sleep(
                    load.work
                        .mul_f64(0.5 + chance())
                        .max(resumes_at.saturating_duration_since(granted)),
                );
                held += Instant::now()
                    .min(window.end)
                    .saturating_duration_since(granted.max(window.start));
                locker.release(&name, load.permits, id);
            }
        });
        let (waits, held): (Vec<_>, Vec<Duration>) = results.into_iter().unzip();
        (waits.concat(), held.iter().sum::<Duration>().div_duration_f64(load.length))
    }

    fn usual_load(&self) -> Load {
        let ((warm_up, length), none) =
            (self.pick((ms(3_000), ms(5_000)), (ms(0), ms(300))), Duration::ZERO);
        Load {
            round_trip: ms(10),
            clients: 8,
            threads: 0,
            permits: None,
            names: 1,
            work: ms(200),
            think: none,
            stall: none,
            warm_up,
            length,
        }
    }

    pub fn semaphores_under_demand(&mut self) {
        self.report.table("a semaphore, 10 ms RTT");
        for (column, subject) in
            [(OURS, Subject::Ours { shares: true }), (SORTED_SET, Subject::Polling(ms(100)))]
        {
            for &permits in self.pick(&[16, 64][..], &[2]) {
                let load = Load {
                    threads: 2 * permits as usize,
                    permits: Some(permits),
                    ..self.usual_load()
                };
                let used = self.under_load(subject, load).1 / f64::from(permits) * 100.0;
                self.report.cell(
                    &format!("share of {permits} permits in use under demand"),
                    column,
                    format!("{used:.0} %"),
                );
                self.report
                    .target("permits are in use 75 % of the time", column != OURS || used >= 75.0);
            }
            let (threads, think, stall) =
                self.pick((256, ms(4_800), ms(2_000)), (4, ms(0), ms(100)));
            let load = Load { threads, permits: Some(64), think, stall, ..self.usual_load() };
            let (mut waits, _) = self.under_load(subject, load);
            let median = self.median("median wait after a stall, at 17 % load", column, &mut waits);
            self.report.target(
                "after a stall, a permit takes at most 60 ms",
                column != OURS || median <= 60e6,
            );
            self.racing_permits(column, subject);
        }
    }

    /// Few permits are taken, but about one request comes in each round trip. The mean shows what
    /// collisions cost, which a median would hide.
    fn racing_permits(&mut self, column: &str, subject: Subject) {
        let load = Load {
            clients: 16,
            threads: 16,
            permits: Some(64),
            work: ms(25),
            think: ms(100),
            ..self.usual_load()
        };
        let (waits, _) = self.under_load(subject, load);
        let mean = waits.iter().sum::<u64>() as f64 / waits.len() as f64;
        self.report.cell("mean wait of 16 clients for a free permit of 64", column, time(mean));
        self.report.target(
            "among others, a free permit takes at most 2.5 round trips",
            column != OURS || mean <= 2.5 * load.round_trip.as_nanos() as f64,
        );
    }

    pub fn service(&mut self) {
        self.report.table("a lock for each request, 1 ms RTT");
        let (threads, think) = self.pick((128, ms(155)), (4, ms(5)));
        let load = Load {
            round_trip: ms(1),
            threads,
            names: 10_000,
            work: ms(5),
            think,
            ..self.usual_load()
        };
        let rows = [
            (OURS, Subject::Ours { shares: false }),
            ("portalock, shared connection", Subject::Ours { shares: true }),
            ("a key, retried after 1 ms", Subject::Polling(ms(1))),
        ];
        let rounds = self.pick(3, 1);
        let load = Load { warm_up: load.warm_up / rounds, length: load.length / rounds, ..load };
        let mut all = rows.map(|_| Vec::new());
        for _ in 0..rounds {
            for ((_, subject), waits) in rows.iter().zip(&mut all) {
                waits.extend(self.under_load(*subject, load).0);
            }
        }
        for ((row, _), waits) in rows.iter().zip(&mut all) {
            self.times(row, "median wait", waits);
        }
    }
}
