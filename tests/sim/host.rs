//! Processes with their connections, their pool, and the threads that acquire locks.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use portalock::protocol::HoldTimeouts;
use portalock::simulation::{AttemptId, ClientListCache, HoldStatus, Job, Machine, Session};

use crate::agenda::{Event, Moment};
use crate::clock::Clock;
use crate::scouts::HostScouts;
use crate::socket::Plug;

/// A machine with one process. The process may be started again.
#[derive(Default)]
pub struct Host {
    /// The number of the process, counted from the first start.
    pub life: u32,
    pub alive: bool,
    /// Whether one of its connections has found that the server garbles RESP3.
    pub knows_of_garbling: bool,
    /// The events that wait until the paused process goes on.
    pub paused: Option<Vec<Event>>,
    /// For how long the process will be paused at its next write.
    pub pause_at_write: Option<Moment>,
    pub paused_since: Moment,
    pub resumed_at: Moment,
    /// The time for which the process has been paused in all.
    pub paused_for: Moment,
    /// When the network last cut it off.
    pub cut_since: Moment,
    /// The additional time for each packet from this host, and to it, if the connection is slow.
    /// Then packets also come in small pieces.
    pub crawls: Option<[Moment; 2]>,
    /// With limited bandwidth, when the link has carried all packets so far, from this host and to
    /// it.
    pub link_free_at: [Moment; 2],
    pub lines: Vec<Option<Line>>,
    pub pool: Vec<usize>,
    /// The shared connections, of locks or of scouts. The latest one for some timeouts counts.
    pub shared: Vec<(HoldTimeouts, usize)>,
    pub scouts: HostScouts,
    pub list_cache: Arc<ClientListCache>,
    /// When the server made a full list for this process.
    pub full_lists: Vec<Moment>,
    pub clock: Clock,
    pub actors: Vec<usize>,
    /// The difference of the host's clock from the true time.
    pub skew: Moment,
    /// The end of the host's latest failure.
    pub well_since: Moment,
}

/// A connection, as the process sees it.
pub struct Line {
    pub session: Session<Plug>,
    /// The connection for channels.
    pub conn: usize,
    /// That one, and with RESP2 the one for other commands.
    pub conns: Range<usize>,
    pub is_shared: bool,
    pub retired: bool,
    pub visit_due: bool,
    pub ring_due: Option<Moment>,
}

/// One thread and its lock.
pub struct Actor {
    pub doing: Doing,
    pub machine: Machine<usize>,
    pub status: HoldStatus,
    /// The number of the latest acquire.
    pub serial: u64,
    pub deadline: Option<Instant>,
    pub cancelled: bool,
    /// The latest attempt, and its connection.
    pub attempt: AttemptId,
    pub line: usize,
    /// Whether the latest acquire uses the shared connection.
    pub shares: bool,
    /// The next time for which the thread has set a timer.
    pub timer: Moment,
}

#[derive(Clone, Copy)]
pub enum Doing {
    /// The thread does nothing until this time.
    Idle(Moment),
    Acquiring(Job),
    Holding(Moment),
    Releasing(Job),
}

impl Actor {
    pub fn new(machine: Machine<usize>, serial: u64) -> Self {
        Self {
            doing: Doing::Idle(0),
            machine,
            status: HoldStatus::default(),
            serial,
            deadline: None,
            cancelled: false,
            attempt: AttemptId::default(),
            line: usize::MAX,
            shares: false,
            timer: 0,
        }
    }
}
