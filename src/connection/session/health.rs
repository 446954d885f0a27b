//! The health checks of a connection. One check serves all its locks: a message that has to come back.

use std::time::Instant;

use super::session::Session;
use crate::base::error::{Error, Status};
use crate::base::loss::LossReason;
use crate::protocol::{Due, HoldTimeouts, Names, wire};
use crate::redis::resp::Commands;
use crate::redis::server::{Lane, Priority};
use crate::redis::transport::Transport;

impl<T: Transport> Session<T> {
    /// Sends a health check, or ends the connection, if that is due.
    pub(super) fn watch_deadline(&mut self, now: Instant) {
        let Ok(stream) = &self.stream else { return };
        match self.checks.poll(stream.timeline.time(now), &stream.confirmation) {
            Some(Due::Check) => self.check(now),
            Some(Due::Loss) => self.abort_unconfirmed(),
            None => {}
        }
    }

    /// Ends the connection if it has answered a ping so late that a waiter may be about to reap it. This needs a session timeout:
    /// without one, health checks are too rare to tell a late pong from a ping that arrived late.
    pub(super) fn end_if_reapable(&mut self, now: Instant) {
        let Ok(stream) = &mut self.stream else { return };
        stream.confirmation.judge(stream.timeline.time(now));
        if stream.confirmation.is_reapable() && self.checks.timeouts().is_session() {
            self.abort_unconfirmed();
        }
    }

    fn abort_unconfirmed(&mut self) {
        let server = &self.server;
        let text = match self.checks.timeouts() {
            _ if self
                .stream
                .as_ref()
                .is_ok_and(|stream| stream.confirmation.has_dropped_pong()) =>
            {
                format!(
                    "{server} has refused the reply to a waiter, which may now disconnect this client"
                )
            }
            HoldTimeouts::Session { timeout, .. } => {
                let ms = timeout.as_millis();
                format!("{server} has not confirmed the lock within the session timeout of {ms} ms")
            }
            HoldTimeouts::Checks { .. } => {
                format!("{server} does not deliver messages: a health check failed")
            }
        };
        self.abort(LossReason::Unresponsive, &Error::new(Status::Unresponsive, text));
    }

    /// Sends a health check. A shared connection may have a channel for that. Otherwise the checks use the presence
    /// channel of each lock in turn, so that every slot of a cluster is checked from time to time.
    fn check(&mut self, now: Instant) {
        let Ok(stream) = &mut self.stream else { return };
        let (lane, mut commands, channel) = match stream
            .shared_id()
            .filter(|_| self.has_own_channel)
        {
            Some(id) => (Lane::Connection, Commands::default(), Names::library_connection_name(id)),
            None => {
                let Some(next) = self.channels.next_on_lock_channel(self.checked.as_ref()) else {
                    return;
                };
                self.checked = Some(next.names().clone());
                // Queue the check in that lock's lane. If the lock's leave overtook it, the check would never come back.
                (Lane::of(next.names()), Commands::of(next.names()), next.presence_channel())
            }
        };
        let number = stream.confirmation.check_sent(stream.timeline.time(now));
        commands.check_health(channel, &wire::write_health(number));
        stream.queue_in(lane, Priority::Vital, &mut commands, now, None);
    }

    /// Reads a message. Returns `true` if it is a health check.
    pub(super) fn read_check(&mut self, payload: &[u8], now: Instant) -> bool {
        let (Ok(stream), Some(number)) = (&mut self.stream, wire::read_health(payload)) else {
            return false;
        };
        stream.confirmation.check_returned(number, stream.timeline.time(now))
    }

    /// Forgets a check through this lock's channel, because the server does not serve the lock any more. The check may
    /// not come back, and says nothing about the other locks.
    pub(super) fn forget_check_by(&mut self, names: &Names) {
        if self.checked.as_ref().is_some_and(|last| last.channel() == names.channel()) {
            self.stream.iter_mut().for_each(|stream| stream.confirmation.forget_checks());
        }
    }
}
