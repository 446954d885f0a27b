//! What the locks ask of a session: to add an attempt, to verify its hold, and to end it.

use std::time::{Duration, Instant};

use super::channel::Stopped;
use super::events::AttemptId;
use super::membership::Membership;
use super::session::Session;
use super::usage::Usage;
use super::writer_signs::WriterSign;
use crate::base::error::{Error, Result, Status};
use crate::base::loss::LossReason;
use crate::protocol::{HoldTimeouts, Names, Phase, Stop, hold};
use crate::redis::server::RespStream;
use crate::redis::transport::Transport;

/// If the server takes longer to confirm a leave, the next lock uses another connection.
const SLOW_LEAVE: Duration = Duration::from_secs(1);

/// When a release asks the server whether the lock was held until now.
#[derive(Clone, Copy, Debug)]
pub enum Ask {
    /// Never. The caller does not need to know.
    Never,
    /// Only if the latest answer of the server is older than this.
    After(Duration),
    /// Always.
    Always,
}

impl<T: Transport> Session<T> {
    /// Adds a membership and lets it join. Fails without an effect if the connection has ended, if the server is
    /// slow to confirm the last leave, if it has refused a leave of this lock, or if a waiter for the last lock may still reap
    /// the connection.
    pub(crate) fn add(
        &mut self,
        mut membership: Box<Membership>,
        now: Instant,
        clock: impl Fn() -> Instant,
    ) -> Result<()> {
        // Skip the read if a shared connection owes replies: another thread reads them, and they do not concern a new lock.
        let is_read = self.is_shared() && self.owed_since().is_some();
        if !is_read || self.channels.get(membership.names()).is_some() {
            self.read(now, &clock);
        }
        let stream = self.stream.as_ref().map_err(Clone::clone)?;
        let is_slow = |since| now.saturating_duration_since(since) > SLOW_LEAVE;
        let is_late = stream.owed_since().is_some_and(is_slow);
        // Only an unshared connection is refused for being slow. A shared one has no replacement.
        if !self.is_shared() && (is_late || stream.confirmation.is_reapable()) {
            return Err(self.unresponsive());
        }
        if let Some(why) = self.leftovers.refusal_of(membership.names()).cloned() {
            // The server has refused this lock's last leave here, so the lock needs a new connection. Other holds stay on this
            // one.
            self.is_superseded = true;
            // End the connection now, if nothing else uses it. If it ended later, the new attempt could count its leftover member
            // and get no pong from it.
            self.end_if_superseded();
            return Err(why);
        }
        self.checks.set_timeouts(membership.timeouts());
        self.usage = membership.usage();
        if self.is_quiet() {
            self.release_waits_until = None;
        }
        if let Ok(stream) = &mut self.stream {
            stream.confirmation.mutate(membership.mutation());
            let reserved_for =
                (self.usage != Usage::Plain).then(|| membership.timeouts().reap_after());
            stream.beware_of_sentinels(&self.server, reserved_for);
        }
        membership.set_list_cache(self.list_cache.clone());
        self.channels.prepare(&mut membership);
        if let Some(id) = self.shared_id() {
            membership.move_to_shared_connection(id);
        }
        let names = membership.names().clone();
        self.change(&names, now, |channel, cx, _| channel.add(membership, cx));
        self.report_grants(now, clock);
        self.write(now);
        Ok(())
    }

    /// The phase of an attempt.
    pub(crate) fn phase_of(&self, names: &Names, attempt: AttemptId) -> Option<Phase> {
        self.channels.get(names)?.phase_of(attempt)
    }

    /// When the server last showed progress towards the first join of an attempt. Once the join is answered, replies to other
    /// commands do not count, because the attempt then waits for other members.
    pub(crate) fn progressed_at(&self, names: &Names, attempt: AttemptId) -> Option<Instant> {
        let joined = self.channels.get(names)?.joined(attempt);
        joined.or_else(|| self.stream.as_ref().ok().map(RespStream::stepped))
    }

    /// Whether the holder came through the line. The lock is then so busy that a ping is likely to arrive during the release.
    pub(crate) fn is_busy(&self, names: &Names) -> bool {
        self.channels
            .get(names)
            .and_then(|it| it.on_lock_channel())
            .is_some_and(Membership::has_ticket)
    }

    pub(crate) fn writer_sign(&self, names: &Names, now: Instant) -> Option<WriterSign> {
        self.channels.get(names)?.writer_sign(now)
    }

    /// Sends a health check for a held lock.
    pub(crate) fn verify(&mut self, names: &Names, now: Instant) {
        self.change(names, now, |channel, cx, _| channel.verify(cx));
        self.write(now);
    }

    /// Changes the hold of this attempt to these shorter timeouts.
    pub(crate) fn shorten(
        &mut self,
        names: &Names,
        attempt: AttemptId,
        timeouts: HoldTimeouts,
        now: Instant,
    ) {
        self.shortened = self.shortened.min(timeouts.certain_for());
        self.change(names, now, |channel, cx, _| {
            channel.tell_hold(attempt, hold::Input::Shorten(timeouts), cx);
        });
        self.write(now);
    }

    pub(crate) fn release(
        &mut self,
        names: &Names,
        attempt: AttemptId,
        ask: Ask,
        clock: impl Fn() -> Instant,
    ) -> Stopped {
        let limit = if let Ask::After(limit) = ask { limit } else { Duration::MAX };
        let (is_certain, now) = self.catch_up_now(limit, &clock);
        let asks = match ask {
            Ask::Never => false,
            Ask::After(_) => !is_certain,
            Ask::Always => true,
        };
        if asks && self.checks.guards_hold() {
            self.release_waits_until = Some(now + self.checks.timeouts().certain_for());
        }
        self.is_unreserving = self.usage != Usage::Plain;
        self.leave(names, attempt, (Stop::Release, asks), now, clock)
    }

    /// Ends a hold that is lost, or a return that is not wanted any more. The reservation stays until it expires.
    pub(crate) fn give_up_hold(&mut self, names: &Names, attempt: AttemptId, now: Instant) {
        let error = Error::new(Status::Lost, "a hold on the connection has ended");
        self.change(names, now, |channel, _, _| {
            channel.give_up_hold(attempt, (LossReason::Unresponsive, &error));
        });
        self.write(now);
    }

    /// Stops an attempt, unless it holds the lock.
    pub(crate) fn stop(
        &mut self,
        names: &Names,
        attempt: AttemptId,
        stop: Stop,
        clock: impl Fn() -> Instant,
    ) -> Stopped {
        // A grant, or the end of the connection, may have arrived already.
        let (_, now) = self.catch_up_now(Duration::MAX, &clock);
        self.leave(names, attempt, (stop, false), now, clock)
    }

    fn leave(
        &mut self,
        names: &Names,
        attempt: AttemptId,
        stop: (Stop, bool),
        now: Instant,
        clock: impl Fn() -> Instant,
    ) -> Stopped {
        let left = self.change(names, now, |channel, cx, ended| {
            // Once the join is on its way, other members may count this one and wait for its pong. So the connection has to stay
            // open.
            let may_be_counted =
                cx.stream.is_logged_in() || cx.stream.is_connected() && cx.stream.has_sent_all();
            (channel.stop(attempt, stop, cx, ended), may_be_counted)
        });
        let Some((stopped, may_be_counted)) = left else {
            return Stopped::Ended;
        };
        self.report_grants(now, clock);
        self.write(now);
        let is_unused = !self.is_shared() || self.channels.is_empty();
        if !may_be_counted && is_unused && stopped != Stopped::Ended {
            let error = Error::new(Status::Disconnected, "given up before the login was answered");
            self.abort(LossReason::Disconnected, &error);
        }
        stopped
    }
}
