//! What goes into the router, and what comes out of it. `C` stands for a caller that waits for addresses.

use std::time::{Duration, Instant};

use super::report::MasterReport;
use crate::base::error::{Error, Result};
use crate::redis::transport::{Address, Location};

/// The least time between two searches for a master, however many callers ask.
pub(in crate::routing) const SPACING: Duration = Duration::from_millis(25);

/// What a caller needs for a new connection.
#[derive(Clone, Copy, Debug)]
pub struct Need {
    /// The hash slot in a cluster. Without one, any master will do.
    pub slot: Option<u16>,
    /// Whether it is for a lock with reservations. That needs the node timeout, or a majority of the sentinels.
    pub reserves: bool,
    /// The revision of the login, so that nobody gets the refusal of an earlier password.
    pub login: u32,
}

/// Work for the router's driver.
pub enum Output<C> {
    /// Pass the result to the caller. The addresses are in the order in which to try them.
    Route(C, Result<Vec<Address>>),
    /// Ask DNS, and call `Router::looked_up`.
    LookUp(Box<Lookup<C>>),
    /// Start a worker, or call `Router::not_started`.
    Start(Worker),
    /// The sentinels have named their master. Connections to any other server have to end.
    MasterNamed,
    /// The only sentinels that answer see no majority, or DNS does not find their new master. All connections have to end.
    CutOff(Error),
}

/// A thread that asks servers for the router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Worker {
    /// Asks the nodes that `Router::next_node` names for the slots.
    Slots,
    /// Asks this node for its `cluster-node-timeout`, with this revision of the login.
    NodeTimeout(Location, u32),
    /// Asks the sentinels that `Router::next_sentinel` names for the master.
    Sentinel(Poller),
}

/// Which sentinels a worker asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Poller {
    /// It stays with one as long as that names the master.
    Any,
    /// It collects the votes of the one with this index, so that a silent sentinel delays no other.
    Of(usize),
}

/// The next step of a worker that asks for the slots.
pub enum NodeStep {
    /// Ask, and call `Router::slots_reported`.
    Ask(NodeQuestion),
    /// Come back at this time.
    Wait(Instant),
}

/// One question for the slots.
pub struct NodeQuestion {
    /// The node to ask.
    pub node: Location,
    pub(super) refresh: u64,
    pub(super) asked: Instant,
}

/// The result of a question to a sentinel.
pub enum SentinelReply {
    /// It names a master.
    Master(MasterReport),
    /// It knows no master with this name.
    Unknown,
    /// It cannot be asked on a new connection.
    Failed(Error),
    /// An older connection has failed. That says little about the sentinel.
    Interrupted,
}

/// A question for DNS, with the work that waits for the answer.
pub struct Lookup<C> {
    /// The host to look up, and its port.
    pub location: Location,
    pub(super) purpose: Purpose<C>,
}

pub(super) enum Purpose<C> {
    Request(Need, C),
    /// The report counts only when the addresses of its master are known.
    Report(JudgedReport),
    /// Nothing waits. The answer shows if the name of the sentinels' master leads elsewhere now.
    Check,
}

/// A report, with what it counts for.
pub(super) struct JudgedReport {
    pub(super) report: MasterReport,
    pub(super) poller: Poller,
    /// Whether the client takes its master from it.
    pub(super) is_followed: bool,
}

/// A caller that the router cannot answer yet.
pub(super) struct Request {
    pub(super) need: Need,
    /// The time of the call. A look-up that began later counts, however long it took.
    pub(super) since: Instant,
    /// Whether a search has ended since the call. Its result counts, however long it took.
    pub(super) has_news: bool,
    /// When it stops waiting for a majority of the sentinels.
    pub(super) majority_by: Option<Instant>,
}

/// The master for a request.
pub(super) enum Route {
    To(Location),
    /// DNS has given these addresses a moment ago.
    Resolved(Vec<Address>),
}
