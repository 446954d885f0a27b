//! The timers of a session: for owed answers, for its locks, and for its deadline.

use std::time::{Duration, Instant};

use super::session::Session;
use super::usage::Usage;
use crate::base::loss::LossReason;
use crate::protocol::Mutant;
use crate::redis::server::{Priority, RespStream};
use crate::redis::transport::Transport;

/// How long a holder that returns waits for each step of the login at a node of a cluster.
const NODE_LOGIN: Duration = Duration::from_secs(1);

impl<T: Transport> Session<T> {
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        let Ok(stream) = &self.stream else {
            return self.in_grace.as_ref().map(|in_grace| in_grace.next_timer());
        };
        let owed = self.given_up_at(stream);
        let health =
            self.checks.next_timer(&stream.confirmation).map(|at| stream.timeline.instant(at));
        let (counts, leaves) = (stream.counting.next_timer(), self.leftovers.next_timer());
        [owed, self.channels.next_timer(), counts, leaves, health, self.unread]
            .into_iter()
            .flatten()
            .min()
    }

    /// When an owed answer is too late. `None` if the server owes none.
    fn given_up_at(&self, stream: &RespStream<T>) -> Option<Instant> {
        let since = stream.owed_since()?;
        let limit = if stream.is_connected() { self.answer_timeout } else { self.connect_limit };
        if self.is_replaceable(stream) {
            // Give up early on a cluster node that does not answer a returning holder's login. A frozen node still accepts
            // connections, while its replica may have taken over.
            let is_trying_node =
                self.usage == Usage::Returning && self.server.is_node() && !stream.is_logged_in();
            let limit = if is_trying_node { limit.min(NODE_LOGIN) } else { limit };
            let session = self.checks.timeouts().certain_for().min(self.shortened);
            return Some(since.max(stream.stepped()) + limit.min(session / 4));
        }
        if self.checks.guards_hold() {
            return None;
        }
        Some(since + limit).max(self.release_waits_until)
    }

    /// Whether a reservation depends on this connection, so that it has to be replaced early if it goes silent.
    fn is_replaceable(&self, stream: &RespStream<T>) -> bool {
        let is_at_stake = match self.usage {
            Usage::Plain => false,
            Usage::Reserving => self.checks.guards_hold() || self.is_unreserving,
            Usage::Returning => true,
        };
        is_at_stake && !stream.confirmation.mutation().is(Mutant::NeverReplace)
    }

    /// Runs the timers that are due. Most wait until everything is read, because the awaited reply may be in the socket. A
    /// holder's deadline does not wait, or a flood of messages could put it off.
    pub(super) fn fire_timers(&mut self, now: Instant, is_all_read: bool) {
        if let Some(mut in_grace) = self.in_grace.take_if(|in_grace| in_grace.poll(now)) {
            in_grace.close();
        }
        if is_all_read || self.checks.timeouts().is_session() {
            self.watch_deadline(now);
        }
        let (Ok(stream), true) = (&self.stream, is_all_read) else {
            return;
        };
        self.is_unreserving &= !stream.is_quiet();
        if self.given_up_at(stream).is_some_and(|at| now >= at) {
            return self.abort(LossReason::Unresponsive, &self.no_answer());
        }
        while let Some(names) = self.channels.take_due(now) {
            self.change(&names, now, |channel, cx, _| channel.fire_timers(cx));
        }
        self.end_if_superseded();
        let Ok(stream) = &mut self.stream else { return };
        self.leftovers.repeat(now, stream);
        if let Some((lane, mut counts)) = stream.counting.poll(now) {
            stream.queue_in(lane, Priority::Poll, &mut counts, now, None);
        }
    }
}
