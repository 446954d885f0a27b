//! Processes with their connections, their pool, and the threads that acquire locks.

use std::ops::Range;
use std::time::Instant;

use portalock::Error;
use portalock::protocol::{HolderId, Mode, Terms};
use portalock::simulation::{ExpectedLine, RetryPolicy, Session};

use crate::agenda::{Event, Moment};
use crate::clock::Clock;
use crate::net::Plug;

/// A machine with one process. The process may be started again.
#[derive(Default)]
pub struct Host {
    /// The number of the process, counted from the first start.
    pub life: u32,
    pub alive: bool,
    /// The events that wait until the paused process goes on.
    pub paused: Option<Vec<Event>>,
    pub paused_since: Moment,
    pub resumed_at: Moment,
    /// The time for which the process has been paused in all.
    pub paused_for: Moment,
    /// Whether the packets from this host, and to it, are lost.
    pub cut: [bool; 2],
    pub cut_since: Moment,
    /// The additional time for each packet from this host, and to it, if the connection is slow.
    /// Then packets also come in small pieces.
    pub crawls: Option<[Moment; 2]>,
    pub lines: Vec<Option<Line>>,
    pub pool: Vec<usize>,
    /// The shared connections, if the process uses them. The latest one for some terms counts.
    pub shared: Vec<(Terms, usize)>,
    pub clock: Clock,
    pub actors: Vec<usize>,
    /// The difference of the host's clock from the true time.
    pub skew: Moment,
    /// The end of the host's latest failure.
    pub well_since: Moment,
}

impl Host {
    pub fn is_cut(&self) -> bool {
        self.cut != [false; 2]
    }

    pub fn is_well(&self) -> bool {
        self.alive && self.paused.is_none() && !self.is_cut() && self.crawls.is_none()
    }
}

/// A connection, as the process sees it.
pub struct Line {
    pub session: Session<Plug>,
    pub opened: Instant,
    /// The connection for channels.
    pub conn: usize,
    /// That one, and with RESP2 the one for other commands.
    pub conns: Range<usize>,
    pub retired: bool,
    pub visit_due: bool,
    pub ring_due: Option<Moment>,
}

/// One thread and its lock.
pub struct Actor {
    pub doing: Doing,
    pub plan: Option<RetryPolicy>,
    /// The number of the latest acquire.
    pub serial: u64,
    pub mode: Mode,
    /// The time in the ids of its acquires.
    pub begun_ms: u64,
    pub id: HolderId,
    pub ticket: u64,
    pub line: usize,
    pub granted: bool,
    /// Whether the library has reported that the lock is lost.
    pub lost: bool,
    pub failure: Option<Error>,
    pub ahead: Option<usize>,
    /// What the next acquire expects.
    pub expected: ExpectedLine,
    pub cancelled: bool,
}

pub enum Doing {
    /// The thread does nothing until this time.
    Idle(Moment),
    /// An attempt is under way. `stale` says that its connection was in use before, and may have
    /// ended since.
    Trying {
        stale: bool,
    },
    Resting(Moment),
    Holding(Moment),
}

impl Actor {
    pub fn new(start: Moment) -> Self {
        Self {
            doing: Doing::Idle(start),
            plan: None,
            serial: 0,
            mode: Mode::Exclusive,
            begun_ms: 0,
            id: HolderId(0),
            ticket: 0,
            line: usize::MAX,
            granted: false,
            lost: false,
            failure: None,
            ahead: None,
            expected: ExpectedLine::default(),
            cancelled: false,
        }
    }
}
