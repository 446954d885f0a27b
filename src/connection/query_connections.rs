//! The blocking connections of a client's queries, between two uses. They have no timers of their
//! own, so their list closes them after `idle_timeout`.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::idle_connections::{Idle, IdleConnections};
use crate::base::error::Result;
use crate::base::mutex::lock;
use crate::base::options::ClientOptions;
use crate::protocol::Uptime;
use crate::redis::server::IdleBlockingConnection;
use crate::redis::transport::Address;
use crate::routing::Target;
use crate::runtime::{KeepAlive, Task, Timer, uptime};

pub(super) struct QueryConnection {
    pub(super) blocking: IdleBlockingConnection,
    /// The revision of the login that the connection has used.
    pub(super) login: u32,
    /// The uptime since which the connection is unused.
    pub(super) since: Uptime,
    /// How long the connection's latest query took. This estimates how long the next one takes.
    pub(super) took: Duration,
}

impl Idle for QueryConnection {
    fn address(&self) -> &Address {
        self.blocking.address()
    }

    fn close(self) {}
}

pub(super) struct QueryConnections {
    target: Arc<Target>,
    /// Zero for no limit.
    idle_timeout: Duration,
    idle: IdleConnections<QueryConnection>,
    timer: Mutex<Option<ClosingTimer>>,
}

/// Runs while there are connections that can expire.
struct ClosingTimer(Timer);

impl QueryConnections {
    pub(super) fn new(target: &Arc<Target>, options: &ClientOptions) -> Arc<Self> {
        Arc::new(Self {
            target: target.clone(),
            idle_timeout: options.idle_timeout,
            idle: IdleConnections::new(target, options.pool_size),
            timer: Mutex::default(),
        })
    }

    pub(super) fn take(&self, slot: Option<u16>) -> Option<QueryConnection> {
        // Do not rely on the timer to have closed them: it is late if the process was frozen.
        self.close_outdated();
        self.idle.take(slot)
    }

    pub(super) fn put(self: &Arc<Self>, connection: QueryConnection) {
        self.idle.put(connection);
        if self.next_expiry().is_some_and(|at| self.start_timer(at).is_err()) {
            self.close_all();
        }
    }

    pub(super) fn close_to(&self, address: &Address) {
        self.idle.close_if(|idle| idle.address() == address);
    }

    pub(super) fn close_all(&self) {
        if let Some(ClosingTimer(mut timer)) = lock(&self.timer).take() {
            timer.end();
        }
        self.idle.close_if(|_| true);
    }

    fn close_outdated(&self) {
        let (login, now) = (self.target.login().revision(), uptime());
        let has_expired = |since| !self.idle_timeout.is_zero() && since + self.idle_timeout <= now;
        self.idle.close_if(|idle| idle.login != login || has_expired(idle.since));
    }

    fn next_expiry(&self) -> Option<Instant> {
        let since = self.idle.of_oldest(|idle| idle.since)?;
        let left = (since + self.idle_timeout).saturating_duration_since(uptime());
        (!self.idle_timeout.is_zero()).then(|| Instant::now() + left)
    }

    fn start_timer(self: &Arc<Self>, at: Instant) -> Result<()> {
        let keep_alive = KeepAlive::get()?;
        let mut timer = lock(&self.timer);
        if timer.is_none() {
            let key = keep_alive.new_key();
            keep_alive.register(key, self.clone())?;
            timer.insert(ClosingTimer(Timer::new(&keep_alive, key))).0.set(Some(at));
        }
        Ok(())
    }
}

impl Task for QueryConnections {
    fn poll(&self) {
        self.close_outdated();
        let mut running = lock(&self.timer);
        let Some(ClosingTimer(mut timer)) = running.take() else { return };
        let Some(at) = self.next_expiry() else { return timer.end() };
        running.insert(ClosingTimer(timer)).0.set(Some(at));
    }

    fn abandon(&self, _why: &str) {
        self.close_all();
    }
}
