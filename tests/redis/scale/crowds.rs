//! Many waiters on one lock. The cost of a join, of a hand-over and of waiting does not grow with
//! their number, and all of them get the lock.

mod congestion;
mod costs;
mod counters;
mod deaths;
mod gaps;
mod readers;
mod rush;
mod scripts;

use portalock::{Lock, Mode, Wait};

use crate::support::Server;
use crate::support::crowd::Crowd;
use crate::support::meter::Meter;
use crate::support::timing::is_exact;
use crate::{client, seldom_checked_lock, wait};

const NAME: &str = "crowd";

/// Starts the acquires of all writers at once.
fn start(server: &Server, count: usize) -> Crowd {
    let mut crowd = Crowd::at(&server.url(), NAME, count);
    crowd.begin(Mode::Exclusive, Wait::Forever);
    crowd
}

fn held(server: &Server) -> Lock {
    let holder = seldom_checked_lock(&client(&server.url()), NAME);
    holder.on_lost(Some(Box::new(|loss| eprintln!("the first holder: {loss:?}"))));
    holder.acquire(wait(5_000)).unwrap();
    holder
}

fn meter(server: &Server) -> Meter {
    Meter::new(server.connection())
}

/// The commands that a queue may cause by waiting for so many seconds, which a busy machine adds to
/// any step. An exact run allows none.
///
/// The waiters with seats count up to 100 times a second, and a short line looks 50 times a second,
/// with two commands. A waiter in a long line looks less than twice a second. See
/// `docs/internals/timing.md`, 4.6 and 4.8.
fn cost_of_waiting(waiters: usize, seconds: f64) -> f64 {
    if is_exact() { 0.0 } else { (200.0 + 4.0 * waiters as f64) * seconds }
}

/// The share of each waiter in the [`cost_of_waiting`] since this time.
fn share_of_waiting(waiters: usize, since: std::time::Instant) -> f64 {
    cost_of_waiting(waiters, since.elapsed().as_secs_f64()) / waiters as f64
}
