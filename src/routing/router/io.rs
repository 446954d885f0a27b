//! What goes into the router, and what comes out of it. `C` stands for a caller that waits for
//! addresses.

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
    /// Whether the connection is for a lock with `reconnect`. The router then also waits for a
    /// cluster's node timeout, or for a majority of the sentinels.
    pub reserves: bool,
    /// A number that changes when the client's credentials change. A caller with a new password
    /// must not get the error of a search that used the old one.
    pub login: u32,
}

/// Work for the router's driver.
pub enum Output<C> {
    /// Pass the result to the caller. The addresses are in the order in which to try them.
    Route(C, Result<Vec<Address>>),
    /// Ask DNS, and call `Router::looked_up`.
    LookUp(Box<Lookup<C>>),
    /// Start a thread that asks servers for the router. If it cannot be started, call
    /// `Router::not_started`.
    Start(Worker),
    /// The sentinels have named their master. Connections to any other server have to end.
    MasterNamed,
    /// The only sentinels that answer see no majority, or DNS does not find their new master. All
    /// connections have to end.
    CutOff(Error),
}

/// A thread that asks servers for the router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Worker {
    /// Asks the nodes that `Router::next_node` names for the slots.
    Slots,
    /// Asks this node for its `cluster-node-timeout`. The number is the revision of the
    /// credentials, which changes with them. A caller with newer credentials does not depend on a
    /// worker that may be refused for using the old ones.
    NodeTimeout(Location, u32),
    /// Asks the sentinels that `Router::next_sentinel` names for the master.
    Sentinel(Poller),
}

/// Which sentinels a worker asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Poller {
    /// The worker asks one sentinel, whose answers tell the client where the master is. When that
    /// sentinel gives no usable answer, the worker moves on to the next.
    Any,
    /// The worker asks only the sentinel with this index, for its vote. Each sentinel has such a
    /// worker, so that a silent one delays no other.
    Of(usize),
}

/// The next step of a worker that asks for the slots.
pub enum NodeStep {
    /// Ask, and call `Router::slots_reported`.
    Ask(NodeQuestion),
    /// Wait until this time, and then call `Router::next_node` again.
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
    /// The sentinel names a master.
    Master(MasterReport),
    /// The sentinel knows no master with the name in the URL.
    Unknown,
    /// The sentinel could not be asked, although the connection was new.
    Failed(Error),
    /// A connection from an earlier question has failed. The sentinel may still answer on a new
    /// one, so this does not count as its failure.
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
    /// A sentinel's report waits, because it can be counted only when the addresses of its master
    /// are known.
    Report(JudgedReport),
    /// Nothing waits for this look-up. It only finds out whether the host name of the sentinels'
    /// master has other addresses now.
    Check,
}

/// A sentinel's report, with the worker that got it and the router's decision on how to use it.
pub(super) struct JudgedReport {
    pub(super) report: MasterReport,
    pub(super) poller: Poller,
    /// Whether the client takes its master from this report. Otherwise the report can only vote, or
    /// confirm the known master.
    pub(super) is_followed: bool,
}

/// A caller that the router cannot answer yet.
pub(super) struct Request {
    pub(super) need: Need,
    /// When the caller asked. The freshness of a DNS answer is judged at this time, so that a slow
    /// look-up is not outdated when it ends.
    pub(super) since: Instant,
    /// Whether a search for the master has ended since the caller asked. The request then accepts
    /// the result even if it is no longer fresh. Otherwise slow searches would repeat for ever.
    pub(super) has_news: bool,
    /// When the request stops waiting for a majority of the sentinels, and fails.
    pub(super) majority_by: Option<Instant>,
}

/// The master for a request.
pub(super) enum Route {
    To(Location),
    /// DNS has given these addresses a moment ago.
    Resolved(Vec<Address>),
}
