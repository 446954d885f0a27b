//! Many waiters on one lock. The cost of a join, of a hand-over and of waiting does not grow with
//! their number, and all of them get the lock.

mod congestion;
mod costs;
mod counters;
mod deaths;
mod gaps;
mod readers;
mod rush;

use portalock::{Lock, Mode, Wait};

use crate::support::Server;
use crate::support::crowd::Crowd;
use crate::support::meter::Meter;
use crate::{lone_lock, wait};

const NAME: &str = "crowd";

/// Starts the acquires of all writers at once.
fn start(server: &Server, count: usize) -> Crowd {
    let mut crowd = Crowd::at(&server.url(), NAME, count);
    crowd.begin(Mode::Exclusive, Wait::Forever);
    crowd
}

fn held(server: &Server) -> Lock {
    let holder = lone_lock(&server.url(), NAME);
    holder.on_lost(Some(Box::new(|loss| eprintln!("the first holder: {loss:?}"))));
    holder.acquire(wait(5_000)).unwrap();
    holder
}

fn meter(server: &Server) -> Meter {
    Meter::new(server.connection())
}
