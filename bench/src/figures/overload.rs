//! A lock or semaphore that gets more requests than it can serve. They arrive at random, however
//! many wait already, and each has a timeout.
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, LockOptions, Status, Wait};
use redis::Connection;

use super::{Bench, OURS};
use crate::dice::Dice;
use crate::process::installed;
use crate::work::LEASE;

const CLIENTS: usize = 4;
const HOLD: Duration = Duration::from_millis(10);
/// After this time a request ends, even if its work is not finished.
const DEADLINE: Duration = Duration::from_millis(500);
const HALF: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq)]
enum Subject {
    /// Each request has a connection of its own.
    Own {
        leaves_early: bool,
    },
    Shared,
    Go {
        shares: bool,
    },
    Key,
    /// The work grows with the permits, so that the same requests are the same load.
    Semaphore {
        permits: u32,
    },
}

/// Each row has its timeout for the lock.
const ROWS: [(&str, Subject, Duration); 12] = [
    (OURS, Subject::Own { leaves_early: false }, DEADLINE),
    ("with a timeout of 250 ms", Subject::Own { leaves_early: false }, HALF),
    ("with `leave_early`", Subject::Own { leaves_early: true }, DEADLINE),
    ("with `shared_connection`", Subject::Shared, DEADLINE),
    ("shared, with a timeout of 250 ms", Subject::Shared, HALF),
    ("Go, with the context's deadline", Subject::Go { shares: false }, DEADLINE),
    ("Go, with a timeout of 250 ms", Subject::Go { shares: false }, HALF),
    ("Go, shared", Subject::Go { shares: true }, DEADLINE),
    ("Go, shared, with a timeout of 250 ms", Subject::Go { shares: true }, HALF),
    ("a key, retried after 25 to 225 ms", Subject::Key, DEADLINE),
    ("5 permits, 50 ms of work, a timeout of 250 ms", Subject::Semaphore { permits: 5 }, HALF),
    ("10 permits, 100 ms of work, a timeout of 250 ms", Subject::Semaphore { permits: 10 }, HALF),
];

/// What all requests of one measurement lock with.
enum Locker {
    Ours { clients: Vec<Client>, options: Box<LockOptions>, timeout: Duration, permits: u32 },
    Key(Box<Pool>),
}

impl Locker {
    fn new(subject: Subject, timeout: Duration, url: &str) -> Self {
        if subject == Subject::Key {
            return Self::Key(Box::new(Pool::new(url)));
        }
        let mut of_clients = ClientOptions::new();
        of_clients.shared_connection(subject == Subject::Shared);
        let mut of_locks = LockOptions::new();
        of_locks.leave_early(subject == Subject::Own { leaves_early: true });
        let clients = (0..CLIENTS).map(|_| Client::new(url, of_clients.clone()).unwrap());
        let permits = if let Subject::Semaphore { permits } = subject { permits } else { 1 };
        Self::Ours { clients: clients.collect(), options: Box::new(of_locks), timeout, permits }
    }

    fn permits(&self) -> u32 {
        if let Self::Ours { permits, .. } = self { *permits } else { 1 }
    }

    /// Does the work under the lock, or gives up at the timeout. Only other failures are errors.
    fn request(&self, name: &str, mut dice: Dice, work: impl FnOnce()) -> portalock::Result<()> {
        match self {
            Self::Ours { clients, options, timeout, permits } => {
                let client = &clients[dice.index(CLIENTS)];
                let options = LockOptions::clone(options);
                let lock = match permits {
                    1 => client.lock(name, options)?,
                    _ => client.semaphore(name, *permits, options)?,
                };
                match lock.acquire(Wait::For(*timeout)) {
                    Ok(()) => {
                        work();
                        lock.release()
                    }
                    Err(error) if error.status() == Status::Timeout => Ok(()),
                    Err(error) => Err(error),
                }
            }
            Self::Key(pool) => {
                if let Some(mut connection) = pool.acquire(name, &mut dice) {
                    work();
                    redis::cmd("DEL").arg(name).exec(&mut connection).unwrap();
                    pool.put_back(connection);
                }
                Ok(())
            }
        }
    }
}

/// The connections for the key. A request has none during its pauses.
struct Pool {
    server: redis::Client,
    unused: Mutex<Vec<Connection>>,
}

impl Pool {
    fn new(url: &str) -> Self {
        Self { server: redis::Client::open(url).unwrap(), unused: Mutex::default() }
    }

    fn take(&self) -> Connection {
        let unused = self.unused.lock().unwrap().pop();
        unused.unwrap_or_else(|| self.server.get_connection().unwrap())
    }

    fn put_back(&self, connection: Connection) {
        self.unused.lock().unwrap().push(connection);
    }

    /// Returns the connection that has set the key, or `None` at the timeout. The holder keeps that
    /// connection, because its release would otherwise wait for a new one whenever the others use
    /// them all.
    fn acquire(&self, name: &str, dice: &mut Dice) -> Option<Connection> {
        let end = Instant::now() + DEADLINE;
        let mut set = redis::cmd("SET");
        set.arg((name, "me", "NX", "PX", LEASE.as_millis() as u64));
        while Instant::now() < end {
            let mut connection = self.take();
            if set.query::<bool>(&mut connection).unwrap() {
                return Some(connection);
            }
            self.put_back(connection);
            // Hundreds of requests wait. With short pauses, their commands would use up the
            // processors.
            let pause = Duration::from_millis(dice.between(25, 225));
            sleep(pause.min(end.saturating_duration_since(Instant::now())));
        }
        None
    }
}

/// What the requests of one measurement have achieved.
struct Outcome {
    /// When each finished request has ended, from the start of the measurement.
    finished: Vec<Duration>,
    errors: Vec<String>,
}

/// The requests that each lock gets.
struct Flood {
    url: String,
    arrivals: Vec<Duration>,
}

impl Bench {
    pub fn overload(&mut self) {
        self.report.table("time in finished work, by round trip and load");
        for &ms in self.pick(&[1, 10][..], &[10]) {
            for &load in self.pick(&[2, 5][..], &[5]) {
                self.column_of_overload(ms, load);
            }
        }
    }

    fn column_of_overload(&mut self, ms: u64, load: u32) {
        // The first requests find a short queue, so their grants would hide a collapse.
        let warm_up = self.pick(4 * DEADLINE, Duration::ZERO);
        let length = self.pick(Duration::from_secs(4), Duration::from_millis(300));
        let window = warm_up..warm_up + length;
        let round_trip = Duration::from_millis(ms);
        let turn = HOLD + round_trip;
        let flood = Flood::new(self.server.distant_url(round_trip), turn / load, window.end);
        let column = format!("{ms} ms, {load} times");
        for (row, subject, timeout) in ROWS {
            let name = format!("{row}: {column}");
            let Outcome { finished, errors } = match subject {
                Subject::Go { shares } => flood.run_in_go(&name, shares, timeout),
                _ => flood.run(&name, &Locker::new(subject, timeout, &flood.url)),
            };
            let count = finished.iter().filter(|at| window.contains(at)).count();
            // Only the work itself bounds the rate: a hand-over within a shared connection needs no
            // round trip.
            let share = 100.0 * count as f64 * HOLD.div_duration_f64(length);
            self.report.cell(row, &column, format!("{share:.0} %"));
            let shares = matches!(subject, Subject::Shared | Subject::Go { shares: true });
            if shares && timeout < DEADLINE {
                let of_turns = share * turn.div_duration_f64(HOLD);
                self.report.target("with time for the work, 70 % of the turns", of_turns >= 70.0);
            }
            self.report.target("requests fail only by timeout", errors.is_empty());
            if let Some(first) = errors.first() {
                eprintln!("{name}: {} errors, the first is: {first}", errors.len());
            }
        }
    }
}

impl Flood {
    fn new(url: String, mean_gap: Duration, end: Duration) -> Self {
        let mut dice = Dice::with_seed(1);
        let mut arrivals = Vec::new();
        let mut arrival = Duration::ZERO;
        while arrival < end {
            arrivals.push(arrival);
            let chance = dice.between(1, 1_000_000) as f64 / 1e6;
            arrival += mean_gap.mul_f64(chance.ln().abs());
        }
        Self { url, arrivals }
    }

    /// Starts each request in a thread of its own. Returns when the last one has ended.
    fn run(&self, name: &str, locker: &Locker) -> Outcome {
        let finished = Mutex::new(Vec::new());
        let errors = Mutex::new(Vec::new());
        let holders = AtomicU32::new(0);
        let hold = HOLD * locker.permits();
        let begun = Instant::now();
        let work = |deadline: Instant| {
            assert!(holders.fetch_add(1, Ordering::SeqCst) < locker.permits(), "too many holders");
            let left = deadline.saturating_duration_since(Instant::now());
            sleep(hold.min(left));
            if hold <= left {
                finished.lock().unwrap().push(begun.elapsed());
            }
            holders.fetch_sub(1, Ordering::SeqCst);
        };
        let request = |dice| {
            let deadline = Instant::now() + DEADLINE;
            if let Err(error) = locker.request(name, dice, || work(deadline)) {
                errors.lock().unwrap().push(error.to_string());
            }
        };
        let mut dice = Dice::with_seed(2);
        std::thread::scope(|scope| {
            for arrival in &self.arrivals {
                sleep(arrival.saturating_sub(begun.elapsed()));
                let own_dice = dice.child(0);
                scope.spawn(move || request(own_dice));
            }
        });
        Outcome { finished: finished.into_inner().unwrap(), errors: errors.into_inner().unwrap() }
    }

    /// Has bench/pair/go/flood.go make the same requests.
    fn run_in_go(&self, name: &str, shares: bool, timeout: Duration) -> Outcome {
        let nanos = |span: &Duration| span.as_nanos() as u64;
        let plan = serde_json::json!({
            "url": self.url,
            "name": name,
            "clients": CLIENTS,
            "shared": shares,
            "hold": nanos(&HOLD),
            "deadline": nanos(&DEADLINE),
            "timeout": nanos(&timeout),
            "arrivals": Vec::from_iter(self.arrivals.iter().map(nanos)),
        });
        let output = installed("Go").args(["flood", &plan.to_string()]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let (finished, errors): (Vec<u64>, _) = serde_json::from_slice(&output.stdout).unwrap();
        Outcome { finished: finished.into_iter().map(Duration::from_nanos).collect(), errors }
    }
}
