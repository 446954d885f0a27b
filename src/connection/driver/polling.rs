//! The keep-alive thread serves a connection: which sockets and timers it waits for, and what it does then.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::{Connection, Core, PollingPause, ServedBy};
use crate::base::descriptors;
use crate::base::error::{Error, Result, Status};
use crate::base::loss::LossReason;
use crate::runtime::{Task, Timer};

impl Connection {
    /// Makes a new connection known to the keep-alive thread.
    pub(super) fn register(self: &Arc<Self>) -> Result<()> {
        // SAFETY: the connection keeps its sockets until `deregister` has removed them.
        unsafe { self.keep_alive.add_sockets(self.key, &self.sockets) }.map_err(|e| no_poll(&e))?;
        let registered = self.keep_alive.register(self.key, self.clone());
        registered.inspect_err(|error| self.abort(LossReason::Internal, error))
    }

    /// Tells the keep-alive thread which sockets and timers to wait for. A connection without locks is not polled, unless
    /// somebody waits for a reply on it. The next lock finds out whether such a connection is still open.
    pub(super) fn update(&self, core: &mut Core) {
        self.update_by(core, Timer::bring_forward);
    }

    fn update_by(&self, core: &mut Core, set_timer: fn(&mut Timer, Option<Instant>)) {
        if let Some(at) = core.session.confirmed_at() {
            self.confirmed.advance(at);
        }
        self.count(core);
        if !core.session.has_no_locks() {
            core.idle_since = None;
        }
        let idle = core.session.is_idle();
        if idle && core.retired {
            core.session.close();
        }
        if !core.session.is_open() {
            return self.deregister(core);
        }
        let ServedBy::KeepAlive(polled) = core.served_by else {
            // The calling thread calls this function again when it stops serving.
            return core.watch_caller();
        };
        let polls = !idle && core.polling_pause == PollingPause::No;
        let wanted = polls.then_some(core.session.wants_write());
        let armed = match wanted {
            Some(write) if polled != wanted => self.keep_alive.arm(self.key, &self.sockets, write),
            _ => Ok(()),
        };
        if let Err(error) = armed {
            core.session.abort(LossReason::Internal, &no_poll(&error));
            return self.deregister(core);
        }
        if !idle {
            core.served_by = ServedBy::KeepAlive(wanted);
        }
        let reads_at = match core.polling_pause {
            PollingPause::No => None,
            PollingPause::For(span) => core.session.owed_since().map(|since| since + span),
        };
        let next = reads_at.or_else(|| core.session.next_timer());
        let closes_at = if idle { self.idle_until(core) } else { None };
        let due = [next, closes_at, core.next_look()].into_iter().flatten().min();
        set_timer(&mut core.timer, due);
    }

    /// When an idle connection has to close because of `idle_timeout`.
    fn idle_until(&self, core: &mut Core) -> Option<Instant> {
        let since = *core.idle_since.get_or_insert_with(Instant::now);
        (!self.idle_timeout.is_zero()).then(|| since + self.idle_timeout)
    }

    /// Pauses polling for `span` around a lock's leave, so that the server's replies do not wake the keep-alive thread.
    pub(super) fn pause_polling(&self, core: &mut Core, span: Duration) {
        if let ServedBy::KeepAlive(Some(_)) = core.served_by
            && self.keep_alive.disarm(self.key, &self.sockets).is_ok()
        {
            core.served_by = ServedBy::KeepAlive(None);
        }
        if core.served_by == ServedBy::KeepAlive(None) {
            core.polling_pause = PollingPause::For(span);
        }
    }

    fn deregister(&self, core: &mut Core) {
        self.takes_locks.store(false, Ordering::Release);
        if std::mem::replace(&mut core.served_by, ServedBy::Nobody) != ServedBy::Nobody {
            self.keep_alive.remove_sockets(&self.sockets);
            if core.login_time.is_none()
                && core.learned == core.server.access.learned()
                && let Some(error) = core.session.why_ended()
                && let Some(router) = &core.server.access.router
            {
                router.login_failed(&self.address, error);
            }
        }
        match core.session.next_timer() {
            Some(end_of_grace) => core.timer.set(Some(end_of_grace)),
            None => core.timer.end(),
        }
    }
}

impl Task for Connection {
    fn poll(&self) {
        let Some(mut core) = self.lock_or_put_off() else { return };
        core.polling_pause = PollingPause::No;
        if let ServedBy::Caller(_) = core.served_by {
            let take_over_at = core.take_over_at;
            if take_over_at.is_none_or(|at| Instant::now() < at) {
                // The calling thread runs the session's timers itself. Wake up only to take over from it.
                return core.timer.set(take_over_at);
            }
            core.served_by = ServedBy::KeepAlive(None);
        }
        let now = core.now();
        core.session.process(now, Instant::now);
        self.resolve_doubt(&mut core, now);
        if core.session.is_idle() && self.idle_until(&mut core).is_some_and(|end| end <= now) {
            core.session.close();
        }
        self.update_by(&mut core, Timer::set);
    }

    fn abandon(&self, why: &str) {
        let mut core = self.lock();
        core.session.abort(LossReason::Internal, &Error::new(Status::Internal, why));
        self.update(&mut core);
    }
}

fn no_poll(error: &std::io::Error) -> Error {
    descriptors::failure(error, Status::Internal, "the connection cannot be polled")
}
