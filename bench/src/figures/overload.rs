//! One lock that gets more requests than it can serve. They arrive at random, however many wait
//! already, and each has a timeout.
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, LockOptions, Status, Wait};
use redis::Connection;

use super::{Bench, OURS};
use crate::dice::Dice;
use crate::work::LEASE;

const CLIENTS: usize = 4;
const HOLD: Duration = Duration::from_millis(10);
/// After this time a request ends, even if its work is not finished.
const DEADLINE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq)]
enum Subject {
    /// Each request has a connection of its own.
    Own {
        leaves_early: bool,
    },
    Shared,
    Key,
}

/// Each column has its timeout for the lock.
const COLUMNS: [(&str, Subject, Duration); 5] = [
    (OURS, Subject::Own { leaves_early: false }, DEADLINE),
    ("with `leave_early`", Subject::Own { leaves_early: true }, DEADLINE),
    ("with `shared_connection`", Subject::Shared, DEADLINE),
    ("shared, with a timeout of 250 ms", Subject::Shared, Duration::from_millis(250)),
    ("a key, retried after 25 to 225 ms", Subject::Key, DEADLINE),
];

/// What all requests of one measurement lock with.
enum Locker {
    Ours(Vec<Client>, Box<LockOptions>, Duration),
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
        Self::Ours(clients.collect(), Box::new(of_locks), timeout)
    }

    /// Does the work under the lock, or gives up at the timeout. Only other failures are errors.
    fn request(&self, name: &str, mut dice: Dice, work: impl FnOnce()) -> portalock::Result<()> {
        match self {
            Self::Ours(clients, options, timeout) => {
                let lock = clients[dice.index(CLIENTS)].lock(name, LockOptions::clone(options))?;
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
    finished_per_second: f64,
    errors: Vec<portalock::Error>,
}

impl Bench {
    pub fn overload(&mut self) {
        self.report.table("finished requests");
        for &ms in self.pick(&[1, 10][..], &[10]) {
            let round_trip = Duration::from_millis(ms);
            let possible = 1.0 / (HOLD + round_trip).as_secs_f64();
            let url = self.server.distant_url(round_trip);
            for &load in self.pick(&[2, 5][..], &[5]) {
                let row = format!("{ms} ms round trip, {load} times the load");
                for (column, subject, timeout) in COLUMNS {
                    let name = format!("{row}: {column}");
                    let locker = Locker::new(subject, timeout, &url);
                    let outcome = self.flood(&locker, &name, possible * f64::from(load));
                    let share = 100.0 * outcome.finished_per_second / possible;
                    self.report.cell(&row, column, format!("{share:.0} %"));
                    if timeout < DEADLINE {
                        self.report.target("with time for the work, at least 70 %", share >= 70.0);
                    }
                    self.report.target("requests fail only by timeout", outcome.errors.is_empty());
                    if let Some(first) = outcome.errors.first() {
                        eprintln!("{name}: {} errors, the first is: {first}", outcome.errors.len());
                    }
                }
            }
        }
    }

    /// Starts `rate` requests a second on average, each in a thread of its own. Returns when the
    /// last one has ended.
    fn flood(&self, locker: &Locker, name: &str, rate: f64) -> Outcome {
        // The first requests find a short queue, so their grants would hide a collapse.
        let warm_up = self.pick(4 * DEADLINE, Duration::ZERO);
        let length = self.pick(Duration::from_secs(4), Duration::from_millis(300));
        let finished = Mutex::new(Vec::new());
        let errors = Mutex::new(Vec::new());
        let is_held = AtomicBool::new(false);
        let work = |deadline: Instant| {
            assert!(!is_held.swap(true, Ordering::SeqCst), "two requests hold the lock");
            let left = deadline.saturating_duration_since(Instant::now());
            sleep(HOLD.min(left));
            if HOLD <= left {
                finished.lock().unwrap().push(Instant::now());
            }
            is_held.store(false, Ordering::SeqCst);
        };
        let request = |dice| {
            let deadline = Instant::now() + DEADLINE;
            if let Err(error) = locker.request(name, dice, || work(deadline)) {
                errors.lock().unwrap().push(error);
            }
        };
        // With a fixed seed, all locks get the same arrivals.
        let mut dice = Dice::with_seed(1);
        let mut arrival = Instant::now();
        let window = arrival + warm_up..arrival + warm_up + length;
        std::thread::scope(|scope| {
            while arrival < window.end {
                sleep(arrival.saturating_duration_since(Instant::now()));
                let own_dice = dice.child(0);
                scope.spawn(move || request(own_dice));
                let chance = dice.between(1, 1_000_000) as f64 / 1e6;
                arrival += Duration::from_secs_f64(-chance.ln() / rate);
            }
        });
        let count = finished.into_inner().unwrap().iter().filter(|at| window.contains(at)).count();
        Outcome {
            finished_per_second: count as f64 / length.as_secs_f64(),
            errors: errors.into_inner().unwrap(),
        }
    }
}
