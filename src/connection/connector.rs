//! Runs blocking commands on the master of a slot. This serves everything but locks: observers,
//! witnesses, the removal of leftover entries, and checks of a new password or a new master.

use std::cell::Cell;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::query_connections::{QueryConnection, QueryConnections};
use crate::base::cancellation::{Cancellation, UNCANCELLABLE};
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::base::stats::Counters;
use crate::connection::session::{MasterCheck, RefusingMaster};
use crate::redis::resp::Login;
use crate::redis::server::{BlockingConnection, ask_master_id};
use crate::redis::transport::Address;
use crate::routing::Target;
use crate::runtime::{spawn, uptime};

/// How long work in the background waits for addresses. The system's resolver usually gives up
/// earlier.
const LOOKUP_PATIENCE: Duration = Duration::from_secs(60);
/// If a call is cancelled after the server was silent for this long, that counts as a failure of
/// the address. Some programs cancel every slow query before its timeout, and would otherwise keep
/// asking a dead address.
const SUSPICIOUS_SILENCE: Duration = Duration::from_millis(500);
/// When a server refuses to renew a reservation, the client may check whether the URL leads to a
/// new master. The time limit of that check is the session timeout divided by this. If a packet is
/// lost, that leaves time for another check, and for the holder's return.
const MASTER_CHECK_PART: u32 = 4;

/// Which connection carries the commands, and how much time they have.
#[derive(Clone, Copy)]
pub(crate) enum Via<'a> {
    /// A connection that stays open for the next call. So a call that succeeds must end all its
    /// subscriptions, and read all its replies.
    Pooled { until: Instant, cancellation: &'a Cancellation },
    /// A new connection that closes when the call ends.
    New { until: Instant, cancellation: &'a Cancellation },
    /// A new connection for a background thread of the library. Each address gets `patience`, and
    /// the next one is tried after any error. `login`, if given, is used in place of the client's.
    Background { patience: Duration, login: Option<&'a Login> },
}

impl<'a> Via<'a> {
    pub(crate) fn cancellation(self) -> &'a Cancellation {
        match self {
            Self::Pooled { cancellation, .. } | Self::New { cancellation, .. } => cancellation,
            Self::Background { .. } => &UNCANCELLABLE,
        }
    }

    fn deadline(self) -> Instant {
        match self {
            Self::Pooled { until, .. } | Self::New { until, .. } => until,
            Self::Background { patience, .. } => Instant::now() + patience,
        }
    }

    fn time_left(self) -> Duration {
        self.deadline().saturating_duration_since(Instant::now())
    }
}

/// What a client needs to connect to its servers. A background thread keeps this and not the
/// `Pool`, which would keep the client open.
#[derive(Clone)]
pub(crate) struct Connector {
    pub(super) target: Arc<Target>,
    pub(super) idle: Arc<QueryConnections>,
    pub(super) counters: Arc<Counters>,
    pub(super) master_check: Arc<Mutex<MasterCheck>>,
    pub(super) connect_timeout: Duration,
}

type Talk<'a, T> = &'a dyn Fn(&mut BlockingConnection) -> Result<T>;

impl Connector {
    /// Runs `talk` with the master of the slot, at the first address that works. Blocks.
    pub(crate) fn run<T>(&self, slot: Option<u16>, via: Via, talk: Talk<T>) -> Result<T> {
        via.cancellation().check()?;
        // With sentinels, look up the master before using a pooled connection. A client without
        // locks does not hear of failovers, and a former master would answer that nobody holds the
        // lock.
        if self.target.sentinels().is_none()
            && let Some(outcome) = self.run_pooled(slot, via, talk)
        {
            return outcome;
        }
        let addresses = self.addresses(slot, via)?;
        // Try the pool of idle connections after the look-up, which may have shown that one of them
        // leads to the master.
        if let Some(outcome) = self.run_pooled(slot, via, talk) {
            return outcome;
        }
        let is_background = matches!(via, Via::Background { .. });
        let mut outcome = Err(Error::new(Status::Unreachable, "the server has no address"));
        for (at, address) in addresses.iter().enumerate() {
            let mut server = self.target.at(address);
            if let Via::Background { login: Some(login), .. } = via {
                server.access.login = Arc::new(login.clone().into());
            }
            // Each remaining address gets an equal share of the time to connect, so that a silent
            // one cannot use it all.
            let shares = if is_background { 1 } else { addresses.len() - at };
            let is_reached = Cell::new(false);
            outcome = server.access.retry_if_learned(|| {
                let login = self.target.login().revision();
                let mut blocking = BlockingConnection::open(&server, address, via.deadline())?;
                blocking.note_uptime(uptime());
                let begun = Instant::now();
                blocking.has_to_connect_by(begun + via.time_left() / shares as u32);
                blocking.set_cancellation(via.cancellation());
                let outcome = talk(&mut blocking);
                is_reached.set(blocking.is_logged_in());
                if via.cancellation().check().is_err() && blocking.is_silent_for(SUSPICIOUS_SILENCE)
                {
                    self.note_failure(address, !is_reached.get());
                }
                if let (Via::Pooled { .. }, Ok(_)) = (via, &outcome)
                    && blocking.is_logged_in()
                {
                    self.give_back(blocking, login, begun);
                }
                outcome
            });
            let is_replica = outcome.as_ref().is_err_and(Error::is_of_replica);
            let is_final = outcome.is_ok() || is_reached.get() && !is_background && !is_replica;
            if let Err(error) = &outcome
                && (error.may_pass_elsewhere() || is_background && error.is_retryable())
            {
                self.note_failure(address, !is_final);
            }
            if is_final {
                if !is_background {
                    self.counters.connected();
                }
                break;
            }
            via.cancellation().check()?;
        }
        outcome
    }

    /// Whether the URL is known to lead to another master by now than `master`, which refuses to
    /// renew reservations for lack of replicas. If a check is due, starts it in the background: it
    /// opens a new connection and compares the replication ids.
    pub(crate) fn is_replaced(
        &self,
        master: &RefusingMaster<'_>,
        session: Duration,
        now: Instant,
    ) -> bool {
        if lock(&self.master_check).begin(master, session, now) {
            self.check_master(session);
        }
        lock(&self.master_check).has_found_other(master)
    }

    /// Looks up the master and asks it for its replication id. Both can block, so this starts a
    /// thread. If the check fails, the holder keeps its connection, and the next refused renewal
    /// may start another check.
    fn check_master(&self, session: Duration) {
        let own = self.clone();
        let patience = (session / MASTER_CHECK_PART).min(self.connect_timeout);
        let started = spawn("portalock-check", move || {
            let id = own.run(None, Via::Background { patience, login: None }, &ask_master_id);
            lock(&own.master_check).end(id.ok().flatten(), Instant::now());
        });
        if started.is_err() {
            lock(&self.master_check).end(None, Instant::now());
        }
    }

    /// Closes the pooled connections of observers.
    pub(crate) fn close_pooled(&self) {
        self.idle.close_all();
    }

    /// Runs `talk` on a pooled connection. Returns `None` if a new connection has to do the work.
    fn run_pooled<T>(&self, slot: Option<u16>, via: Via, talk: Talk<T>) -> Option<Result<T>> {
        let Via::Pooled { until, cancellation } = via else { return None };
        // The network may have dropped the pooled connection silently. So keep half of the time for
        // a new one.
        let patience = (via.time_left() / 2).min(self.connect_timeout);
        let begun = Instant::now();
        let pooled = self.idle.take(slot).filter(|pooled| pooled.took < patience)?;
        let address = pooled.blocking.address().clone();
        let server = self.target.at(&address);
        let mut blocking = pooled.blocking.resume(&server, until);
        blocking.note_uptime(uptime());
        blocking.has_to_connect_by(begun + patience);
        blocking.set_cancellation(cancellation);
        let outcome = talk(&mut blocking);
        match &outcome {
            Ok(_) => self.give_back(blocking, pooled.login, begun),
            // These errors say nothing about the server. Only this connection is closed, because
            // late replies may still arrive on it.
            Err(error) if matches!(error.status(), Status::Unclear | Status::Cancelled) => {}
            // The server may have closed its connections, or may no longer be the master. So drop
            // the other pooled ones too.
            Err(error) => {
                self.idle.close_to(&address);
                if error.status().is_of_connection() {
                    self.note_failure(&address, false);
                }
                if Instant::now() < until {
                    return None;
                }
            }
        }
        Some(outcome)
    }

    fn give_back(&self, blocking: BlockingConnection, login: u32, begun: Instant) {
        if let Some(blocking) = blocking.into_idle() {
            self.idle.put(QueryConnection {
                blocking,
                login,
                since: uptime(),
                took: begun.elapsed(),
            });
        }
    }

    fn addresses(&self, slot: Option<u16>, via: Via) -> Result<Vec<Address>> {
        let Via::Background { login, .. } = via else {
            return self.target.route_within(slot, false, via.time_left(), via.cancellation());
        };
        self.target.route_within(slot, false, LOOKUP_PATIENCE, &UNCANCELLABLE).or_else(|error| {
            // While a new login is being tested, the cluster may already refuse the old one, which
            // is used to fetch the slot map. So try the nodes that the URL names.
            let seeds = login.and(self.target.cluster()).ok_or(error)?;
            Ok(seeds.iter().flat_map(|seed| seed.location.addresses()).flatten().collect())
        })
    }

    /// Makes the router doubt that the master is at this address. With `prefers_others`, other
    /// addresses are tried first.
    fn note_failure(&self, address: &Address, prefers_others: bool) {
        if prefers_others {
            self.target.missed(address);
        }
        self.target.doubt(None, Some(address));
    }
}
