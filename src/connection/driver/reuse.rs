//! A connection without locks has no health checks, so the next lock has to find out whether it still works.

use std::time::{Duration, Instant};

use super::{Connection, Core, Doubt};
use crate::base::error::{Error, Result, Status};
use crate::base::loss::LossReason;
use crate::base::mutex::lock;
use crate::connection::network_path::Staleness;
use crate::connection::pooled_blocking::PooledBlockingConnection;
use crate::redis::server::IdleBlockingConnection;
use crate::redis::transport::await_any;
use crate::runtime::uptime;

/// The shortest and the longest wait for the first reply on a reused connection, before it is checked for staleness. Within these
/// limits, the wait grows with the time that the login took.
const SHORTEST_WAIT: Duration = Duration::from_millis(200);
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// An attempt that gives up makes other idle connections suspect only if it has waited this much longer than a login takes.
const SUSPICIOUS: Duration = Duration::from_millis(20);

impl Connection {
    /// Prepares the connection for the next lock. Returns the uptime if the lock reuses an idle connection, and `None` if the
    /// connection is new or in use. Fails if it was idle for so long that it has probably been dropped.
    pub(super) fn begin_reuse(&self, core: &mut Core) -> Result<Option<Duration>> {
        let (session, now) = (&mut core.session, uptime());
        if !session.is_logged_in() {
            return Ok(None);
        }
        // A process that was frozen has neither read the answers to its last release, nor run the timer for `idle_timeout`.
        if session.owed_since().is_some() && self.confirmed.get() + SHORTEST_WAIT < now {
            session.catch_up(Duration::MAX, Instant::now);
        }
        let is_unused = session.has_no_locks() || !session.is_shared();
        let (Some(used), true) = (session.confirmed_at(), is_unused) else { return Ok(None) };
        let has_expired = !self.idle_timeout.is_zero() && used + self.idle_timeout <= now;
        if has_expired || lock(self.peer.path()).has_forgotten(used) {
            let text = format!("the connection to {} was unused for too long", core.server);
            return Err(Error::new(Status::Disconnected, text));
        }
        Ok(Some(now))
    }

    /// Hands an unused connection over to an observer. Waits for the replies to the last release about as long as the login took,
    /// because a new connection would cost that much too, but not beyond `until`.
    pub(in crate::connection) fn hand_over(
        &self,
        until: Instant,
    ) -> Option<PooledBlockingConnection> {
        let login_time = self.lock().login_time.filter(|_| self.takes_locks())?;
        self.begin_reuse(&mut self.lock()).ok()?;
        let until = until.min(Instant::now() + login_time + SUSPICIOUS);
        loop {
            self.catch_up(Duration::MAX);
            let mut core = self.lock();
            if let Some(stream) = core.session.take_stream() {
                self.update(&mut core);
                let blocking =
                    IdleBlockingConnection::of(self.address.clone(), stream, self.sockets.clone());
                let (login, since) = (core.login, uptime());
                return Some(PooledBlockingConnection { blocking, login, since, took: login_time });
            }
            let left = until.saturating_duration_since(Instant::now());
            if core.session.is_quiet() || left.is_zero() {
                return None;
            }
            drop(core);
            // Wait only briefly: the keep-alive thread may read the replies first, and then nothing would end this wait.
            await_any(&self.sockets, [false; 2], None, Some(left.min(Duration::from_millis(1))));
        }
    }

    /// Called when an attempt gives up. If its reused connection is still silent, the other connections that were idle then are
    /// not used again. Otherwise each short attempt could fail on another dropped connection.
    pub(super) fn suspect_path(&self, core: &Core) {
        let (Some(doubt), Some(login)) = (&core.doubt, core.login_time) else { return };
        let now = uptime();
        if doubt.asked + (login + SUSPICIOUS).min(SHORTEST_WAIT) <= now {
            lock(self.peer.path()).suspect(doubt.asked, now);
        }
    }

    /// Ends a reused connection that has proved stale, so that its acquires go on with another one. `now` has to be from before
    /// the latest read: if this thread was suspended since, unread replies would count as silence.
    pub(super) fn resolve_doubt(&self, core: &mut Core, now: Instant) {
        if core.session.why_ended().is_some_and(|error| error.status() == Status::Unresponsive) {
            self.suspect_path(core);
        }
        core.drop_answered_doubt();
        let Some(doubt) = core.doubt.as_mut().filter(|doubt| doubt.next_look <= now) else {
            return;
        };
        doubt.next_look = now + (now - doubt.silent_since) / 8;
        let read_at = uptime().saturating_sub(now.elapsed());
        let staleness = lock(self.peer.path()).judge(doubt.asked, read_at);
        match staleness {
            Staleness::Stale => {
                let text =
                    format!("the network has dropped an unused connection to {}", core.server);
                core.session
                    .abort(LossReason::Disconnected, &Error::new(Status::Disconnected, text));
            }
            Staleness::NeedsTrial => self.peer.clone().open_trial(),
            Staleness::Unknown => {}
        }
    }
}

impl Core {
    /// Begins to time the first reply on a connection that a lock has reused at the uptime `asked`.
    pub(super) fn begin_doubt(&mut self, asked: Duration, now: Instant) {
        self.drop_answered_doubt();
        if let (Some(silent_since), Some(login)) = (self.session.silent_since(), self.login_time) {
            let next_look = now + (SHORTEST_WAIT + login * 2).min(LONGEST_WAIT);
            self.doubt.get_or_insert(Doubt { asked, silent_since, next_look });
        }
    }

    pub(super) fn drop_answered_doubt(&mut self) {
        self.doubt.take_if(|doubt| self.session.silent_since() != Some(doubt.silent_since));
    }

    /// When [`Connection::resolve_doubt`] has to be called next.
    pub(super) fn next_look(&self) -> Option<Instant> {
        self.doubt.as_ref().map(|doubt| doubt.next_look)
    }
}
