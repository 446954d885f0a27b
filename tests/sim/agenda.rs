//! The future events in the order of virtual time. Events at the same time happen in the order in
//! which they were added.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use crate::faults::{Fault, Relief};

/// Microseconds since the start of the run.
pub type Moment = u64;

pub const MS: Moment = 1_000;
pub const SECOND: Moment = 1_000 * MS;

pub fn span(moment: Moment) -> Duration {
    Duration::from_micros(moment)
}

pub fn micros(span: Duration) -> Moment {
    span.as_micros() as Moment
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// Packets may have come to the server on this connection.
    Up(usize),
    /// A server with costs has finished its work on the oldest packet.
    Served,
    /// The server goes on with a command of this connection.
    NextPart(usize),
    /// Packets may have come to the client on this connection.
    Down(usize),
    /// The client's operating system gives the connection up, if the host has been cut off since
    /// then.
    GiveUp { conn: usize, since: Moment },
    /// The keep-alive thread handles a connection.
    Visit { host: usize, life: u32, line: usize },
    /// The keep-alive thread handles a connection, because a timer was set for this time.
    Ring { host: usize, life: u32, line: usize, due: Moment },
    /// The application's thread continues.
    Act { host: usize, life: u32, actor: usize },
    /// The keep-alive thread drives a scout.
    Scout { host: usize, life: u32, scout: usize },
    /// The application cancels this acquire.
    Cancel { host: usize, life: u32, actor: usize, serial: u64 },
    /// A failure begins.
    Mishap,
    /// A failure of a scenario strikes the first host, or the server, for this time.
    Planned(Fault, Moment),
    /// A failure ends.
    Relief(Relief),
    /// The connection of a holder has not worked since `since`. The holder must know of the loss.
    LossKnown { actor: usize, serial: u64, since: Moment, paused: Moment },
    /// Nothing happens. An operator waits for this time.
    Tick,
    /// No waiter may have waited too long.
    Look,
    /// The acquire must have ended.
    TimeUp { actor: usize, serial: u64, paused: Moment },
}

#[derive(Default)]
pub struct Agenda {
    heap: BinaryHeap<Reverse<(Moment, u64, Event)>>,
    count: u64,
}

impl Agenda {
    pub fn put(&mut self, at: Moment, event: Event) {
        self.count += 1;
        self.heap.push(Reverse((at, self.count, event)));
    }

    pub fn next(&mut self) -> Option<(Moment, Event)> {
        self.heap.pop().map(|Reverse((at, _, event))| (at, event))
    }
}
