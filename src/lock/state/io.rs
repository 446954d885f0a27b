//! What goes into the machine, and what comes out.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::join::Join;
use crate::base::error::{Error, Result};
use crate::base::loss::Loss;
use crate::connection::session::{Ask, AttemptId, Orphan, Stopped};
use crate::protocol::hold::Storage;
use crate::protocol::{HoldTimeouts, HolderId, Stop};

/// The number of an acquire, and of the hold that it gets. It is unique in the process, and never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HoldId(pub u64);

/// The present time.
#[derive(Clone, Copy)]
pub struct Now {
    /// By the clock of timers.
    pub instant: Instant,
    /// By the clock of deadlines, which goes on while the machine is suspended.
    pub uptime: Duration,
}

/// A piece of work that one thread at a time drives to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// The acquire with this number.
    Acquire(HoldId),
    /// The release of this hold.
    Release(HoldId),
    /// What no caller waits for: the return of a holder, and the ends of memberships that the program has let go.
    Upkeep,
}

/// What the driver has to do next for a job. `C` is a connection. The answer is [`Input::Woken`] unless it says otherwise.
pub enum Action<C> {
    /// Wait until the machine has news, or until this time.
    Wait(Option<Instant>),
    /// The job is over. The connection, if there is one, can serve another lock.
    End(Result<()>, Option<C>),
    /// Find the server's addresses, and pass their number to `Machine::resolved`, now or later.
    Resolve,
    /// The addresses have not come in time. Pass the reason to `Machine::resolved`.
    StopResolving,
    /// Add a membership to a connection, right after `Machine::joins_on`. Answer with `Joined`, `NoConnection` or `NotJoined`.
    Join(Join),
    /// An attempt has failed, perhaps on this connection. Answer with `Diagnosed`.
    Diagnose {
        /// Why it has failed.
        error: Error,
        /// Where.
        connection: Option<C>,
        /// Whether the acquire has waited for other members before.
        is_waiter: bool,
        /// Whether the lock may be at another server than the client believes.
        doubts_topology: bool,
    },
    /// Doubt what is known about the server, because a holder has not got back, perhaps on this connection.
    Distrust(Option<C>),
    /// Close a connection that may be broken.
    Discard(C),
    /// Make a call for this attempt on its connection.
    Call(C, AttemptId, Call),
}

/// What the machine asks of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Call {
    /// When did the server last show progress? Answer with `Progressed`.
    Progress,
    /// Stop the attempt unless it holds, and give the connection back if it has stopped. Answer with `Stopped`.
    Stop(Stop),
    /// Release the lock. Answer with `Released`.
    Release(Ask),
    /// Release the lock without asking the server, and give the connection back.
    Leave,
    /// Read what has arrived. Answer with `CaughtUp`.
    CatchUp,
    /// Send a period of this length.
    BeginPeriod(Duration),
    /// Remove the period that the writer with this id has sent.
    RemovePeriod(HolderId),
    /// Let the hold go by these shorter times.
    Shorten(HoldTimeouts),
    /// End the membership, and leave its reservation to expire.
    Desert,
    /// Close the sockets that an ended connection has kept open.
    StopLingering,
}

/// The answer to an [`Action`].
#[derive(Debug)]
pub enum Input {
    /// Nothing but time has passed.
    Woken,
    /// The membership is on a connection.
    Joined {
        /// Whether the connection was made for it.
        is_new: bool,
    },
    /// No open connection leads to the server.
    NoConnection,
    /// No new connection could be begun.
    NotJoined(Error),
    /// The error of the attempt, and what may mend it.
    Diagnosed(Error, Option<Remedy>),
    /// The time of the server's latest progress.
    Progressed(Option<Instant>),
    /// The attempt has stopped.
    Stopped {
        /// Its state at that moment.
        stopped: Stopped,
        /// The error in case the server has not answered.
        silence: Error,
        /// Who holds the lock, in case that is the reason.
        holder: &'static str,
    },
    /// The release is sent.
    Released(Stopped),
    /// All that has arrived is read.
    CaughtUp,
}

/// What may let the next attempt succeed, whatever the error is.
#[derive(Clone, Copy, Debug)]
pub enum Remedy {
    /// The client has just found out that the server needs another login.
    OtherLogin,
    /// New credentials may be there after this time.
    NewCredentials(Duration),
}

/// A change that others have to learn of, in this order and before the machine gets its next input. None needs a connection.
#[derive(Debug)]
pub enum Notice {
    /// The acquire survives this problem.
    Trouble(Error),
    /// No other address or connection helps against it, so the acquire has to wait for the server.
    Stalled(Error),
    /// This number of waiters comes first.
    Queued(usize),
    /// The acquire does not get past members that do not answer. It is reported once, with this description.
    Silence(String),
    /// A period keeps the lock until this time.
    InPeriod(Instant),
    /// A new master makes no reservation before this time.
    Deferred(Instant),
    /// The acquire has ended the connection of a silent member.
    Reaped(Option<HolderId>),
    /// The acquire has ended without the lock. The time is how long it has waited for others.
    Failed(Error, Option<Duration>),
    /// The lock is held.
    Granted {
        /// How long the acquire has waited for others.
        waited: Option<Duration>,
        /// Whether a member that came first has left.
        is_hand_over: bool,
    },
    /// The reservation was confirmed at this uptime.
    Renewed(Duration),
    /// The hold goes by these shorter times from now on.
    Shortened(HoldTimeouts),
    /// The hold ends at this uptime at the latest.
    Limited(Duration),
    /// The server has answered the command for a period.
    Period(Storage),
    /// The job has not started, so its period is given back.
    Unused,
    /// A verification has come back.
    Verified,
    /// The holder needs another connection.
    Suspended(Loss),
    /// The holder is back after this time.
    Resumed(Duration),
    /// The hold is over. `Released` or `Lost` follows.
    Unheld,
    /// The release has ended.
    Released,
    /// The lock is lost.
    Lost(Loss),
    /// Another connection has to remove this entry. Call `Machine::removed` when that has ended.
    Orphaned(AttemptId, Orphan),
}

/// What the machine has yet to hand out.
pub(super) struct Outbox<C> {
    pub(super) notices: VecDeque<Notice>,
    /// Actions of the upkeep. They arise in threads that must not call a connection, or must not overtake a return.
    pub(super) chores: VecDeque<Action<C>>,
}
