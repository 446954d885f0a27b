//! Random operations of several threads at once: short timeouts, single attempts, cancels, locks
//! that are dropped while held, readers and writers, and pooled connections. In one test the server
//! stops now and then, once for 2.5 s. No overlap and no loss is excused.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Mode, Status, Wait};

use crate::support::cut_off::PAUSE;
use crate::support::dice::Dice;
use crate::support::{Server, SetAtEnd, wait_until};
use crate::{LONG, lock, ms, soon};

const NAMES: [&str; 2] = ["jobs", "other"];
const THREADS: u64 = 6;

/// A writer counts as this many readers, so that one number tells who holds the lock.
const WRITER: i64 = 1_000;

struct Holders {
    inside: [AtomicI64; NAMES.len()],
    served: AtomicU64,
    over: AtomicBool,
}

impl Holders {
    fn enter(&self, name: usize, mode: Mode) {
        let weight = if mode == Mode::Exclusive { WRITER } else { 1 };
        let before = self.inside[name].fetch_add(weight, SeqCst);
        let alone = before == 0 || (mode == Mode::Shared && before < WRITER);
        assert!(alone, "{mode:?} was granted beside {before}");
    }

    fn leave(&self, name: usize, mode: Mode) {
        let weight = if mode == Mode::Exclusive { WRITER } else { 1 };
        self.inside[name].fetch_sub(weight, SeqCst);
        self.served.fetch_add(1, SeqCst);
    }
}

/// `PORTALOCK_STORM_SECONDS` says how long it runs.
fn run_random_operations(pause_server: bool) {
    let seconds = std::env::var("PORTALOCK_STORM_SECONDS").ok().and_then(|text| text.parse().ok());
    let span = Duration::from_secs(seconds.unwrap_or(3));
    let server = Server::start();
    let mut dice = Dice::new();
    let holders = Holders {
        inside: Default::default(),
        served: AtomicU64::new(0),
        over: AtomicBool::new(false),
    };
    let clients: Vec<Client> = [1, 8]
        .into_iter()
        .map(|size| {
            let mut options = ClientOptions::new();
            options.pool_size(size).unwrap();
            Client::new(&server.url(), options).unwrap()
        })
        .collect();
    std::thread::scope(|scope| {
        for number in 0..THREADS {
            let (holders, clients) = (&holders, &clients);
            let dice = dice.child(number);
            scope.spawn(move || take_part(holders, clients, dice));
        }
        let _guard = SetAtEnd(&holders.over);
        let until = Instant::now() + span;
        while Instant::now() < until {
            std::thread::sleep(ms(dice.below(40)));
            if pause_server {
                server.stop();
                std::thread::sleep(ms(dice.below(30)));
                server.cont();
            }
        }
        if pause_server {
            server.stop();
            std::thread::sleep(PAUSE);
            server.cont();
            // The load goes on after the long pause.
            std::thread::sleep(ms(300));
        }
    });
    println!("{} sections", holders.served.load(SeqCst));
    for name in NAMES {
        let left = || server.members(name) == 0;
        assert!(wait_until(soon(), left), "{name}: {:?}", server.clients());
        lock(&clients[0], name).try_acquire().unwrap();
    }
}

fn take_part(holders: &Holders, clients: &[Client], mut dice: Dice) {
    let mut kept: Vec<Lock> = Vec::new();
    while !holders.over.load(SeqCst) {
        let name = dice.index(NAMES.len());
        let client = &clients[dice.index(clients.len())];
        // A new lock, or one that was used before.
        let lock = match kept.pop() {
            Some(lock) if lock.name() == NAMES[name] && dice.one_in(2) => lock,
            _ => client.lock(NAMES[name], LockOptions::new()).unwrap(),
        };
        let mode = if dice.one_in(3) { Mode::Shared } else { Mode::Exclusive };
        match acquire(&lock, mode, &mut dice) {
            Ok(()) => {
                holders.enter(name, mode);
                assert!(lock.is_held());
                if dice.one_in(4) {
                    std::thread::sleep(Duration::from_micros(dice.below(2_000)));
                }
                holders.leave(name, mode);
                match dice.below(4) {
                    0 => drop(lock),
                    1 => {
                        lock.release_wait(LONG).unwrap();
                        kept.push(lock);
                    }
                    _ => {
                        lock.release().unwrap();
                        kept.push(lock);
                    }
                }
            }
            Err(status) => {
                let known =
                    [Status::Timeout, Status::Locked, Status::Cancelled, Status::Unresponsive];
                assert!(known.contains(&status), "{status:?}");
                assert!(!lock.is_held());
                kept.push(lock);
            }
        }
    }
}

fn acquire(lock: &Lock, mode: Mode, dice: &mut Dice) -> Result<(), Status> {
    let result = match dice.below(4) {
        0 => lock.acquire_mode(mode, Wait::Once),
        1 => lock.acquire_mode(mode, Wait::For(Duration::from_micros(dice.below(20_000)))),
        2 => lock.acquire_mode(mode, Wait::For(LONG)),
        _ => std::thread::scope(|scope| {
            let patience = Duration::from_micros(dice.below(5_000));
            scope.spawn(move || {
                std::thread::sleep(patience);
                lock.cancel();
            });
            lock.acquire_mode(mode, Wait::Forever)
        }),
    };
    result.map_err(|error| error.status())
}

#[test]
fn random_operations_keep_exclusion_and_leave_no_member() {
    run_random_operations(false);
}

#[test]
fn random_operations_survive_short_server_stops() {
    run_random_operations(true);
}
