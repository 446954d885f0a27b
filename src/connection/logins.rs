//! The login queues of a client, one for each server. This file adds the mutex and the clock to
//! [`LoginQueue`], and makes sure that each request leaves its queue and each login is reported.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use super::driver::Connection;
use super::idle_connections::IdleConnections;
use super::login_queue::{Admission, LastUse, LoginQueue, QueueAnswer};
use super::queue_order::{LockKey, Rank, Wanted};
use super::session::{LoginOutcome, Session};
use crate::base::fork::Generation;
use crate::base::mutex::lock;
use crate::redis::transport::{Address, Stream};

/// For how long an unused queue is kept when another server gets one. It knows how long a login
/// should take, which matters most just after an outage.
const KEPT_FOR: Duration = Duration::from_secs(600);

/// A request that waits for a connection.
pub(crate) trait ConnectionWaiter: Send + Sync {
    /// Makes the request call [`QueueEntry::poll`] again. May lock the mutex of a lock object.
    fn wake(&self);
}

type Queue = LoginQueue<Weak<dyn ConnectionWaiter>, Arc<Connection>>;

pub(super) struct Logins {
    /// All addresses of a host name share a queue, because DNS may list them in any order.
    queues: Mutex<Vec<(Address, Queue)>>,
    generation: Generation,
}

impl Logins {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { queues: Mutex::default(), generation: Generation::now() })
    }

    /// See [`LoginQueue::note_grant`]. In a cluster, the nested acquire may go to any node. This
    /// wakes nobody, so the caller may hold the mutex of a lock object.
    pub(super) fn note_grant(&self, granted: LockKey, hold: u64) {
        for (_, queue) in lock(&self.queues).iter_mut().filter(|(_, queue)| queue.waiters() > 0) {
            queue.note_grant(granted, hold, Instant::now());
        }
    }

    /// Gives an unused connection to the next request that waits for its server. Returns it if
    /// there is none.
    pub(super) fn offer(
        &self,
        connection: Arc<Connection>,
        last_use: LastUse,
    ) -> Option<Arc<Connection>> {
        let mut queues = lock(&self.queues);
        let is_wanted = |(address, _): &&mut (Address, Queue)| address.meets(connection.address());
        let Some((_, queue)) = queues.iter_mut().find(is_wanted) else { return Some(connection) };
        let unwanted = queue.offer(connection, last_use);
        let _woken = Woken(queue.take_woken());
        drop(queues);
        unwanted
    }

    fn change<R>(
        &self,
        address: &Address,
        change: impl FnOnce(&mut Queue, Instant) -> R,
    ) -> (R, Woken) {
        let mut queues = lock(&self.queues);
        let now = Instant::now();
        let at = queues.iter().position(|(known, _)| known.meets(address)).unwrap_or_else(|| {
            let new = queues
                .last()
                .map_or_else(|| Queue::new(now), |(_, last)| last.for_other_server(now));
            queues.retain(|(_, queue)| queue.waiters() > 0 || now < queue.admitted_at() + KEPT_FOR);
            queues.push((address.clone(), new));
            queues.len() - 1
        });
        let queue = &mut queues[at].1;
        (change(queue, now), Woken(queue.take_woken()))
    }
}

/// Wakes requests when it is dropped. No mutex of a connection or a lock object may be held then.
#[derive(Default)]
pub(super) struct Woken(Vec<Weak<dyn ConnectionWaiter>>);

impl Drop for Woken {
    fn drop(&mut self) {
        for waiter in self.0.iter().filter_map(Weak::upgrade) {
            waiter.wake();
        }
    }
}

/// A request that needs a connection to one server. Dropping it passes on what it has not used, so
/// the rule of [`Woken`] applies.
pub(crate) struct QueueEntry {
    pool: Arc<IdleConnections>,
    address: Address,
    rank: Rank,
    wanted: Wanted,
    waiter: Weak<dyn ConnectionWaiter>,
    connection: Option<Arc<Connection>>,
    login: Option<PendingLogin>,
    has_queued: bool,
}

/// A request has to wait until it is woken, or until this time.
pub(crate) struct MustWait(pub(crate) Option<Instant>);

impl QueueEntry {
    pub(super) fn new(
        pool: &Arc<IdleConnections>,
        address: &Address,
        rank: Rank,
        wanted: Wanted,
        waiter: Weak<dyn ConnectionWaiter>,
    ) -> Self {
        let (pool, address) = (pool.clone(), address.clone());
        Self {
            pool,
            address,
            rank,
            wanted,
            waiter,
            connection: None,
            login: None,
            has_queued: false,
        }
    }

    /// Returns the entry, unless the request now has to go to another server. The requests behind
    /// it then probably have to go there too, so its admission counts as a refused login.
    pub(crate) fn if_for(mut self: Box<Self>, address: &Address) -> Option<Box<Self>> {
        if self.address.meets(address) {
            return Some(self);
        }
        self.login = None;
        None
    }

    /// Succeeds once the request has been given a connection, or may open one.
    pub(crate) fn poll(&mut self) -> Result<(), MustWait> {
        if self.connection.is_some() || self.login.is_some() {
            return Ok(());
        }
        let ask = |queue: &mut Queue, now| queue.ask(self.rank, self.wanted, &self.waiter, now);
        match self.pool.logins.change(&self.address, ask).0 {
            QueueAnswer::Reuse(connection) => self.connection = Some(connection),
            QueueAnswer::LogIn(admission) => {
                self.login = Some(PendingLogin {
                    logins: self.pool.logins.clone(),
                    address: self.address.clone(),
                    admission: Some(admission),
                    begun: Instant::now(),
                    outcome: None,
                    has_handshake: false,
                    has_queued: self.has_queued,
                });
            }
            QueueAnswer::Wait(until) => {
                self.has_queued = true;
                return Err(MustWait(until));
            }
        }
        Ok(())
    }

    /// Succeeds once the request may open a connection. It has found no use for one that it was
    /// given before, so that one is closed.
    pub(crate) fn poll_login(&mut self) -> Result<(), MustWait> {
        if let Some(unusable) = self.connection.take() {
            unusable.retire();
        }
        self.poll()
    }

    /// See [`LoginQueue::admit_urgent`].
    pub(crate) fn urge(&self) {
        self.pool.logins.change(&self.address, |queue, now| queue.admit_urgent(self.rank, now));
    }

    /// Takes the connection that the request has been given, if it is usable.
    pub(super) fn take_connection(
        &mut self,
        is_usable: impl Fn(&Connection) -> bool,
    ) -> Option<Arc<Connection>> {
        self.connection.take_if(|connection| is_usable(connection))
    }

    /// Takes the admission for a connection that is opened now.
    pub(super) fn take_login(&mut self) -> Option<PendingLogin> {
        let mut login = self.login.take()?;
        login.begun = Instant::now();
        Some(login)
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        if !self.pool.logins.generation.is_ours() {
            return;
        }
        if let Some(login) = &mut self.login {
            login.end(LoginOutcome::Unused);
        }
        let (unfetched, _) =
            self.pool.logins.change(&self.address, |queue, now| queue.leave(self.rank, now));
        if let Some(connection) = unfetched.or(self.connection.take()) {
            self.pool.put_of_lock(connection, LastUse::InVain);
        }
    }
}

/// A login that counts as unfinished. Dropping it reports a refusal, so the rule of [`Woken`]
/// applies.
pub(super) struct PendingLogin {
    logins: Arc<Logins>,
    address: Address,
    /// `None` once nothing is left to report.
    admission: Option<Admission>,
    begun: Instant,
    outcome: Option<LoginOutcome>,
    has_handshake: bool,
    /// Whether the request had to wait for its admission.
    pub(super) has_queued: bool,
}

impl PendingLogin {
    /// Returns the first outcome that the session has shown, and remembers it.
    pub(super) fn outcome_in(&mut self, session: &Session<Stream>) -> Option<LoginOutcome> {
        self.outcome = self.outcome.or_else(|| session.login_outcome(self.begun.elapsed()));
        self.outcome
    }

    /// Reports the round trip of the TCP handshake, once.
    pub(super) fn note_handshake(&mut self, stream: &Stream) -> Woken {
        let is_first = !std::mem::replace(&mut self.has_handshake, true);
        let Some(round_trip) = is_first.then(|| stream.handshake_round_trip()).flatten() else {
            return Woken::default();
        };
        self.logins.change(&self.address, |queue, now| queue.note_handshake(round_trip, now)).1
    }

    /// See [`LoginQueue::end_login`].
    pub(super) fn end(&mut self, outcome: LoginOutcome) -> Woken {
        let Some(login) = self.admission.take().filter(|_| self.logins.generation.is_ours()) else {
            return Woken::default();
        };
        self.logins.change(&self.address, |queue, now| queue.end_login(login, outcome, now)).1
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.end(LoginOutcome::Refused);
    }
}
